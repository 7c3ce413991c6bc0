"""`rota://` as the broker and the result backend: what it names, and that no task goes elsewhere."""

import json
import pickle
import sys
from contextlib import ExitStack

import pytest
from kombu import Connection

import rota
from rota.contrib.celery.address import Address
from rota.contrib.celery.worker import housekeeping
from rota.contrib.celery.worker.node import Node
from rota.settings import Settings, load
from tests.integration import loaded
from tests.integration.celery_apps.rig import CELERY, Shop, outcome, url_of
from tests.integration.programs import ROTA, WAIT_S, run, running

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")


def test_the_url_is_the_only_setting(tmp_path, dsn):
    url = url_of(dsn, schema="shop", password="s3cret", application_name="tea")
    with Shop.on_url(tmp_path, dsn, broker_url=url, result_backend=url) as shop:
        shop.environ |= {"SHOP_CONF": json.dumps({"result_backend": url}), "CELERY_BROKER_URL": url, **loaded.FRESH}
        with pytest.raises(rota.SchemaError, match="rota migrate up --dsn URL"):
            shop.s("echo", 1).delay()
        assert shop.run(*ROTA, "migrate", "up").status == 0
        results = {priority: shop.s("echo", priority).apply_async(priority=priority) for priority in (3, 9, 0)}
        with shop.celery_worker("-c", "1", "-l", "debug") as worker:
            assert [outcome(result) for result in results.values()] == [3, 9, 0]
            inspect = shop.app.control.inspect(timeout=WAIT_S)
            replies = [inspect.stats(), inspect.conf(), inspect.conf(with_defaults=True), inspect.report()]
            assert all("application_name" not in str(reply) and "rota" in str(reply) for reply in replies)
            shown = worker.out + worker.err + str(replies) + repr(shop.app.connection()) + repr(shop.app.backend)
        report = shop.run(*CELERY, "report")
        assert report.status == 0 and "s3cret" not in report.out
        assert shop.events("echo") == ["9", "3", "0"]
        assert "?schema=shop" in shown and "s3cret" not in shown
        assert pickle.loads(pickle.dumps(results[3])).backend._broker.address.matches(shop.app.backend._broker.address)


def test_other_programs_get_the_alias_and_nothing_else(tmp_path):
    code = """
import sys, kombu.serialization as serialization, kombu.transport
assert "rota" in kombu.transport.TRANSPORT_ALIASES and "rota" not in sys.modules and "celery" not in sys.modules
assert "rota" not in str([*serialization.registry._encoders, *serialization.registry._decoders])
"""
    done = run([sys.executable, "-c", code], folder=tmp_path, environ=loaded.FRESH)
    assert done.status == 0, done.err


@pytest.mark.parametrize(
    ("url", "shown", "schema"),
    [
        ("rota://", "rota://", "own"),
        ("rota://?schema=eu", "rota://?schema=eu", "eu"),
        ("rota://me:s3cret@db/shop?sslmode=require", "rota://db/shop", "rota"),
        ("rota://me:s3cret@a:1,b:2/shop?priority_order=lowest_first", "rota://a:1,b:2/shop", "rota"),
        ("rota:///shop?password=s3cret&schema=eu", "rota://local socket/shop?schema=eu", "eu"),
    ],
)
def test_what_a_url_names(url, shown, schema):
    connection = Connection(url)
    assert (connection.as_uri(), connection.as_uri(include_password=True)) == (shown, url)
    given = load(flags={"dsn": url}, environ={"ROTA_DSN": "postgresql://own", "ROTA_SCHEMA": "own"})
    applied = connection.transport.broker.address.applied_to(Settings(dsn="postgresql://own", schema="own"))
    expected = (url if "shop" in url else "postgresql://own", schema)
    assert (given.dsn, given.schema) == (applied.dsn, applied.schema) == expected


@pytest.mark.parametrize(("name", "is_kept"), [("shop", True), ("other", False)])
def test_a_url_keeps_only_the_listener_of_its_own_database(name, is_kept):
    settings = Address("rota://pooler/shop", "rota").applied_to(Settings(listen_dsn=f"postgresql://db/{name}"))
    assert (settings.listen_dsn is not None) is is_kept


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("rota://me:s3cret@a/shop;rota://b/shop", "name the servers in one URL"),
        ("rota://me:s3cret@a/shop;redis://b", "one of several"),
        ("rota://me:s3cret@a/shop?schema=Tea-Shop", "schema in the rota:// URL"),
        ("rota://me:s3cret@a/shop?priority_order=up", "lowest_first or highest_first"),
        ("rota://me:s3cret@a/shop?verbose", "name=value"),
    ],
)
def test_an_invalid_url_is_refused(url, message):
    with pytest.raises(rota.SettingsError, match=message) as raised:
        Connection(url).connect()
    assert "s3cret" not in str(raised.value)


@pytest.mark.ci
def test_two_urls_are_two_brokers_and_results_may_have_a_third(tmp_path, migrated_dsn):
    urls = {name: url_of(migrated_dsn, schema=name, priority_order="lowest_first") for name in ("rota", "eu")}
    assert run([*ROTA, "migrate", "up", "--dsn", urls["eu"]], folder=tmp_path).status == 0
    with Shop.on_url(tmp_path, migrated_dsn, broker_url=urls["rota"], result_backend=urls["eu"]) as shop:
        shop.s("echo", 1).apply_async(priority=4)
        with shop.app.connection_for_write(urls["eu"]) as other:
            shop.app.send_task("show", connection=other)
        assert shop.sql("SELECT kind, priority FROM rota.jobs") == [("echo", -4)]
        assert shop.sql("SELECT kind FROM eu.jobs") == [("show",)]
        shop.app.backend.mark_as_done("old", 1)
        assert len(shop.sql("UPDATE eu.celery_values SET expires_at = now() RETURNING key")) == 1
        housekeeping.prune(Node(shop.app, shop.app.connection().transport.broker, "node", 1))
        assert shop.sql("TABLE eu.celery_values") == []


@pytest.mark.ci
def test_an_option_that_sends_to_another_database_is_refused(tmp_path, migrated_dsn):
    code = "\nimport rota\njobs = rota.App(dsn=os.environ['OWN'])"
    with Shop.on_url(tmp_path, migrated_dsn, code, broker_transport_options={"app": "shop:jobs"}) as shop:
        shop.environ["OWN"] = migrated_dsn
        shop.python("echo.delay(1)")
        shop.environ["OWN"] = "postgresql://127.0.0.1:1/other"
        assert "use the bare URL rota://" in shop.run(sys.executable, "-c", "import shop; shop.echo.delay(2)").err
        assert len(shop.sql("TABLE rota.jobs")) == 1


@pytest.mark.ci
def test_an_outage_does_not_fail_over_to_the_old_broker(tmp_path, migrated_dsn, dsn, psql):
    name = psql(migrated_dsn, "SELECT current_database()")
    send = "echo.apply_async([7], retry_policy={'max_retries': None, 'interval_max': 0.2})"
    old = "memory://a;memory://b"  # It would accept every task.
    with Shop(tmp_path, migrated_dsn, broker_url=old) as shop, ExitStack() as stack:
        psql(dsn, f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
        sender, worker = (
            stack.enter_context(running(command, folder=tmp_path, environ=shop.environ, name=name))
            for name, command in {
                "sender": [sys.executable, "-c", f"from shop import *\n{send}"],
                "worker": [*CELERY, "worker", "-P", "solo"],
            }.items()
        )
        worker.says("Cannot connect to rota://", count=2)
        psql(dsn, f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")
        assert sender.status() == 0
        shop.saw("echo", "7")


def test_the_length_of_a_queue(tmp_path, migrated_dsn):
    with Shop.on_url(tmp_path, migrated_dsn) as shop:
        for options in ({}, {"priority": 5}, {"countdown": 3600}, {"queue": "mail"}):
            shop.s("echo", 1).apply_async(**options)
        channel = shop.app.broker_connection().channel()
        assert channel.client.llen("celery") == channel.queue_declare("celery", passive=True).message_count == 2
        # The Prometheus exporter reads the length only from the transports that it knows.
        shop.environ["CELERY_BROKER_URL"] = url_of(migrated_dsn, report_as="redis")
        code = "n = app.connection().channel().client.llen('mail'); print(app.connection().info()['transport'], n)"
        assert shop.python(code).out == "redis 1\n"


@pytest.mark.ci
def test_task_protocol_1_is_not_taken_for_a_plain_message(tmp_path, migrated_dsn):
    with Shop.on_url(tmp_path, migrated_dsn) as shop:
        shop.environ["SHOP_CONF"] = json.dumps(json.loads(shop.environ["SHOP_CONF"]) | {"task_protocol": 1})
        assert "task_protocol" in shop.run(sys.executable, "-c", "import shop; shop.echo.delay(1)").err
        assert shop.sql("TABLE rota.jobs") == []
