"""A deployment that its old broker has separated from another does not start in the other's schema."""

import sys

import pytest

import rota
from tests.integration.celery_apps.rig import CELERY, Shop, url_of
from tests.integration.programs import ROTA

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
PREFIX = {"broker_transport_options": {"global_keyprefix": "staging"}}
COMMANDS = {
    "sender": (sys.executable, "-c", "import shop; shop.echo.delay(1)"),
    "rota worker": (*ROTA, "worker", "shop:app"),
    "celery worker": (*CELERY, "worker", "-P", "solo"),
}


def send(folder, dsn, prefix, **parameters):
    options = {"global_keyprefix": prefix}
    with Shop.on_url(folder, dsn, broker_url=url_of(dsn, **parameters), broker_transport_options=options) as shop:
        shop.s("echo", prefix).delay()
        return shop


def test_a_key_prefix_needs_a_schema_that_no_other_prefix_uses(tmp_path, migrated_dsn):
    with pytest.raises(rota.SettingsError, match="global_keyprefix separates no deployments"):
        send(tmp_path, migrated_dsn, "live")
    shop = send(tmp_path, migrated_dsn, "live", schema="rota")
    with pytest.raises(rota.SettingsError, match="in use with global_keyprefix=live"):
        send(tmp_path, migrated_dsn, "staging", schema="rota")
    # Its programs have stopped, but it has left a task.
    shop.sql("UPDATE rota.celery_old_brokers SET seen_at = now() - interval '1 day' RETURNING 1")
    with pytest.raises(rota.SettingsError, match="in use with global_keyprefix=live"):
        send(tmp_path, migrated_dsn, "staging", schema="rota")
    assert len(shop.sql("DELETE FROM rota.open_jobs RETURNING 1")) == 1
    send(tmp_path, migrated_dsn, "staging", schema="rota")
    assert shop.sql("SELECT description FROM rota.celery_old_brokers") == [("global_keyprefix=staging",)]


@pytest.mark.ci
@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("conf", [PREFIX, {"broker_url": "redis://:s3cret@127.0.0.1:1/2"}], ids=["prefix", "database"])
def test_no_program_of_another_deployment_starts(tmp_path, migrated_dsn, command, conf):
    with Shop(tmp_path, migrated_dsn) as live:
        live.python("echo.delay('live')")
    with Shop(tmp_path, migrated_dsn, **conf) as staging:
        done = staging.run(*COMMANDS[command])
    assert done.status != 0 and "?schema=NAME" in done.err and "s3cret" not in done.err
    assert staging.sql("SELECT state, tries FROM rota.jobs") == [("queued", 0)]


@pytest.mark.ci
def test_two_services_of_one_old_broker_share_the_schema(tmp_path, migrated_dsn):
    for url in ("redis://:s3cret@127.0.0.1/0", "redis://audit:other@127.0.0.1:6379"):
        with Shop(tmp_path, migrated_dsn, broker_url=url) as shop:
            shop.python("echo.delay(1)")
    assert len(shop.sql("TABLE rota.jobs")) == 2
