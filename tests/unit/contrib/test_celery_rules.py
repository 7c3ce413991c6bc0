"""The pure rules of the Celery adapter: the outcome of a delivery, ignored options and the order of queues."""

from itertools import combinations
from random import Random
from uuid import uuid4

import pytest
from celery import Celery

from rota.contrib.celery import outcomes
from rota.contrib.celery.address import Options
from rota.contrib.celery.consumer.ending import UNSEEN, decide
from rota.contrib.celery.consumer.protocol import Ended
from rota.contrib.celery.settings import ignored_by_celery_worker, queue_order
from rota.model.lease import Lease
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import ClaimedJob
from rota.settings import Settings
from rota.worker.children.child_messages import RunEnded
from rota.worker.completions.transitions import report_of, settle_child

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
