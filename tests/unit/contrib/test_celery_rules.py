"""The pure rules of the Celery adapter: the outcome of a delivery, ignored options and the order of queues."""

from itertools import combinations
from random import Random
from uuid import uuid4

import pytest
from celery import Celery

from rota.contrib.celery import passwords
from rota.contrib.celery.address import Options, read
from rota.contrib.celery.consumer.ending import UNSEEN, decide
from rota.contrib.celery.consumer.protocol import Ended
from rota.contrib.celery.old_broker import OldBroker
from rota.contrib.celery.settings import ignored_by_celery_worker, not_honoured, queue_order
from rota.contrib.celery.worker import outcomes
from rota.model.lease import Lease
from rota.queue.declarations.kind_settings import KindSettings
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


@pytest.mark.parametrize(("url", "is_asked"), [("rota://db/shop", True), ("rota://db/shop?schema=eu", False)])
def test_a_key_prefix_asks_for_a_schema_only_if_it_is_missing(url, is_asked):
    reason = reasons(url, global_keyprefix="eu")
    assert ("Remove it" in reason, "?schema=" in reason) == (True, is_asked)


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
        ("redis://a", "rota://db/shop", False),
        ("redis://a", "postgresql://me:s3cret@db/shop", False),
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
    assert one.differs_from(other.with_port().description) is other.differs_from(one.with_port().description) is differ
    assert differ or not (one.differs_from(other.description) or other.differs_from(one.description))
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


@pytest.mark.parametrize(
    "backend",
    [
        "rota://db/shop?password=s3cret",
        "rota://me:other@db/shop?sslpassword=s3cret",
        "rota://me:s3cret?@db/shop",
        "rota://shop:shop@db/shop",
        "rota://me:s3cret@db/shop",
        "rota.contrib.celery:Backend",
        None,
    ],
)
def test_the_warning_about_celery_report_agrees_with_the_report(backend):
    celery = celery_with(broker_url="rota://me:s3cret@db/shop?sslpassword=s3cret", result_backend=backend)
    assert passwords.is_reported(backend) == ("s3cret" in celery.bugreport())
