"""The pure rules of the Celery adapter: the outcome of a delivery, ignored options and the order of queues."""

from itertools import combinations
from random import Random
from types import SimpleNamespace
from uuid import uuid4

import pytest
from celery import Celery

from rota import Depends
from rota.contrib.celery import passwords
from rota.contrib.celery.address import Options, read
from rota.contrib.celery.consumer.ending import UNSEEN, decide
from rota.contrib.celery.consumer.protocol import Ended
from rota.contrib.celery.messages import plain_name, queue_name, stem_of
from rota.contrib.celery.messaging.adoption import destination
from rota.contrib.celery.messaging.bindings import Binding
from rota.contrib.celery.old_broker import OldBroker
from rota.contrib.celery.settings import check_tasks, ignored_by_celery_worker, not_honoured, queue_order
from rota.contrib.celery.worker import outcomes
from rota.errors import SettingsError
from rota.model.lease import Lease
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.declarations.queues import is_queue_name
from rota.queue.job import ClaimedJob
from rota.settings import Settings
from rota.worker.children.child_messages import RunEnded
from rota.worker.completions.transitions import report_of, settle_child

TRANSPORT = "rota.contrib.celery:Transport"
JOB = ClaimedJob(Lease(uuid4(), 1), "task", None, '{"args": [1]}', 0, 1, 3, 0.0, 0.0, None, None, None)
RAISED = report_of(outcomes.of_state("FAILURE", ValueError(), []))
INTERNAL, LOST = RunEnded(error="internal", final=True), RunEnded(error="lost")


def verdict(ended, *facts):
    report = decide(
        JOB, ended, allowed="refused" not in facts, stopped="stopped" in facts, shutting_down="shutdown" in facts
    )
    if isinstance(report, str):
        return report
    write = settle_child(JOB, kind=KindSettings("task"), ended=report, random=Random(0))
    return write.outcome.name, write.payload or write.error or write.result


@pytest.mark.parametrize(
    ("ended", "facts", "expected"),
    [
        (Ended(handled=True, succeeded=True, result="1"), ["shutdown", "stopped"], ("DONE", "1")),
        (Ended(succeeded=True, internal_error=INTERNAL), [], ("FAILED", "internal")),
        (Ended(succeeded=True, revoked=True), [], ("CANCELLED", "Revoked")),
        (Ended(error=RAISED), ["shutdown"], ("FAILED", "ValueError")),
        (Ended(error=RAISED, requeue=False), [], ("FAILED", "ValueError")),
        (Ended(error=RAISED, requeue=True), [], ("RETRY", JOB.payload)),
        (Ended(lost=LOST), [], ("RETRY", "lost")),
        (Ended(lost=LOST), ["shutdown"], "interrupted"),
        (Ended(lost=LOST), ["shutdown", "refused"], "unstarted"),
        (Ended(lost=LOST, error=RAISED), ["shutdown"], ("FAILED", "ValueError")),
        (Ended(handled=True), ["refused"], ("CANCELLED", UNSEEN)),
        (Ended(handled=True, requeue=True), ["refused"], "unstarted"),
        (Ended(handled=True, requeue=False), ["refused"], ("FAILED", "Celery has rejected the message")),
        (Ended(started=False), [], "unstarted"),
        (Ended(), [], "interrupted"),
        (Ended(), ["stopped", "shutdown"], "stopped"),
        (None, [], "abandoned"),
        (None, ["refused"], "unstarted"),
        (None, ["shutdown"], "interrupted"),
    ],
)
def test_the_outcome_follows_from_the_facts(ended, facts, expected):
    assert verdict(ended, *facts) == expected


def test_only_an_observed_success_without_an_error_is_done():
    facts = {"error": RAISED, "internal_error": INTERNAL, "started": False}
    facts |= dict.fromkeys(("succeeded", "handled", "revoked", "requeue"), True)
    cases = [dict(some) for size in range(len(facts) + 1) for some in combinations(facts.items(), size)]
    done = [set(case) for case in cases if verdict(Ended(**case))[0] == "DONE"]
    assert done == [{"succeeded"}, {"succeeded", "handled"}]


def celery_with(**conf):
    return Celery(set_as_current=False, fixups=[], changes=conf)


def ignored(rotas, **conf):
    return [name for name, _ in ignored_by_celery_worker(celery_with(**conf), Options(), rotas)]


def test_celery_worker_names_only_what_it_ignores():
    assert not ignored(Settings(max_tries=5), worker_prefetch_multiplier=1, broker_connection_retry_on_startup=True)
    options = {"queue_order_strategy": "shop:Cycle", "transactional": False}
    assert ignored(Settings(concurrency=3), broker_heartbeat=5, broker_transport_options=options) == [
        "broker_heartbeat",
        "broker_transport_options['queue_order_strategy']",
        "concurrency",
    ]


def test_the_settings_that_the_chart_applies_are_not_ignored(monkeypatch):
    monkeypatch.setenv("_ROTA_CHART", "1")
    assert ignored(Settings(concurrency=3, queue=("mail",), prefetch=False)) == ["prefetch"]


@pytest.mark.parametrize(("strategy", "expected"), [("priority", "ba"), ("sorted", "ab"), ("round_robin", None)])
def test_queue_order_strategies(strategy, expected):
    order = queue_order(celery_with(broker_transport_options={"queue_order_strategy": strategy}))
    assert (order and "".join(order("ba"))) == expected


def reasons(url, **options):
    celery = celery_with(broker_url=url, broker_transport=TRANSPORT, broker_transport_options=options)
    return " ".join(reason for _, reason in ignored_by_celery_worker(celery, read(url, options)[1], Settings()))


@pytest.mark.parametrize(
    ("url", "options", "is_asked"),
    [
        ("rota://", {}, True),
        ("amqp://old", {}, True),
        ("rota://?priority_order=lowest_first", {}, False),
        ("rota://", {"priority_order": "lowest_first"}, False),
        ("redis://old", {}, False),
    ],
)
def test_priority_steps_asks_for_the_order_only_if_it_is_missing(url, options, is_asked):
    reason = reasons(url, priority_steps=[0, 9], **options)
    assert ("Remove it" in reason, "priority_order" in reason) == (True, is_asked)
    assert reasons(url, **options) == ""


def test_the_other_warnings_name_what_ends_them():
    assert "round_robin, priority, sorted" in reasons("rota://", queue_order_strategy="fifo")
    assert "rota:// URL" in reasons("redis://old/2") and "rota:// URL" in reasons("sqs://")
    conf = {"broker_read_url": "rota://", "broker_heartbeat": 5, "broker_connection_max_retries": 3}
    found = dict(not_honoured(celery_with(broker_url="rota://", **conf), Options()))
    assert "broker_read_url" not in found
    assert "Remove it" in found["broker_heartbeat"] and "Run celery worker" in found["broker_connection_max_retries"]


@pytest.mark.parametrize(
    ("one", "other", "differ"),
    [
        ("redis://:s3cret@a/0", "rediss://me:other@a:6379?socket_timeout=1", False),
        ("amqp://me:s3cret@a//", "pyamqp://a:5672/%2f", False),
        ("redis://[::1]", "redis://[::1]:6379/", False),
        ("rota://db/shop", "postgresql://me:s3cret@db/shop", False),
        ("redis://a/1", "redis://a/2", True),
        ("redis://a", "redis://a:6380", True),
        ("redis://a", "amqp://a", True),
        ("redis://:s3cret/x@a?password=x@s3cret", "redis://:s3cret?x@b", True),
        ("sqs://key:s3cret/x@a", "sqs://key:s3cret/x@b", True),
        ("gcpubsub://projects/live", "gcpubsub://projects/staging", True),
    ],
)
def test_old_brokers_differ_by_their_place_and_not_by_its_spelling(one, other, differ):
    one, other = OldBroker.of(one, {}), OldBroker.of(other, {})
    assert (one.spellings[-1] not in other.spellings) is (other.spellings[-1] not in one.spellings) is differ
    assert "s3cret" not in one.description + other.description


@pytest.mark.parametrize(
    "url",
    [
        "rota://me:s3cret@db/shop",
        "rota://me:x'?s3cret@db/shop?schema=eu",
        "rota://db/shop?password=s3cret&sslmode=require",
        "postgresql+psycopg://db/shop?sslpassword=s3cret",
    ],
)
def test_a_report_loses_the_secrets_of_its_urls_and_nothing_else(url):
    def report(url):
        return {"ok": f"""results:{url}\nROTA: {{"dsn": "{url}"}}""", "urls": [url, "rota://db?schema=eu", 1]}

    assert passwords.hidden(report(url)) == report(url.partition("://")[0] + "://db/shop")


@pytest.mark.parametrize("source", ["setting", "prefixed setting", "environment"])
@pytest.mark.parametrize(
    "url",
    [
        "rota://db/shop?password=s3cret&schema=eu",
        "rota://me@a:1,b:2/shop?password=s3cret%3B%2C&options=-c%20x%3D1",
        "rota://me:other@db/shop?sslpassword=s3cret",
        "rota://me:s3cret?#@db/shop",
        "rota://me:s3cret@db/shop",
    ],
)
def test_celery_report_has_no_secret_and_the_urls_keep_their_meaning(monkeypatch, source, url):
    conf = {"broker_url": url, "result_backend": url}
    prefixed = {f"CELERY_{name.upper()}": value for name, value in conf.items()}
    celery = Celery(set_as_current=False, fixups=[])
    if source == "environment":
        for name, value in prefixed.items():
            monkeypatch.setenv(name, value)
    elif source == "setting":
        celery.config_from_object(conf)
    else:
        of_rota = {"ROTA_DSN": "host=db password=s3cret", "ROTA": {"dsn": url}}
        celery.config_from_object(SimpleNamespace(**prefixed, **of_rota), namespace="CELERY")
    report = celery.bugreport()
    assert "transport:rota" in report and "s3cret" not in report
    address = read(url, {})[0]
    assert celery.backend._broker.address.matches(address) and celery.connection().transport.broker.address == address


def test_a_backend_whose_secret_cannot_be_hidden_is_refused():
    celery = celery_with(broker_url="rota://", result_backend="rota://db/shop?sslpassword=s3cret")
    with pytest.raises(SettingsError, match="service file"):
        _ = celery.backend


def test_each_queue_has_a_valid_name_of_its_own():
    kept = ["mail", "t-ab3x", "all_", "__", "celery@host.dq2", "x" * 100]
    changed = ["Mail", "MAIL", "t-aB3x", "t-Ab3X", "all", "東京", "大阪", "a b", "a,b", "x" * 101, "X" * 101, "\ud800"]
    names = list(map(queue_name, kept + changed))
    assert names[: len(kept)] == kept and len(set(names)) == len(names)
    assert all(is_queue_name(name) and queue_name(name) == name for name in names)
    assert (queue_name("Mail"), stem_of(queue_name("Mail")), stem_of("mail")) == ("mail--07ed6ccf6bf6", "mail", None)


@pytest.mark.parametrize(
    ("route", "bound", "is_adopted"),
    [
        (("", "Mail"), ["mail"], True),
        (("", "MAIL"), [], False),
        (("", "mail"), [], False),
        (("", "elsewhere"), ["Mail"], True),
        (("", "elsewhere"), ["Mail", "mail"], False),
        (("events", "Mail"), ["Mail", "mail"], True),
        (("events", "MAIL"), ["Mail", "MAIL"], False),
        (("events", "mail"), ["Mail", "mail"], False),
    ],
)
def test_a_job_under_a_plain_name_follows_its_route(route, bound, is_adopted):
    bindings, own = [Binding("events", name, name, "direct") for name in bound], queue_name("Mail")
    assert destination(plain_name("Mail"), route, [own], bindings) == (own if is_adopted else None)


def test_a_celery_task_cannot_have_dependencies():
    celery = Celery(set_as_current=False)
    check_tasks(celery)

    @celery.task(name="charge", bind=True, autoretry_for=(OSError,), shared=False)
    def charge(self, order, db=Depends(dict)): ...

    with pytest.raises(SettingsError, match=r"'charge' has rota.Depends on parameter 'db'"):
        check_tasks(celery)
