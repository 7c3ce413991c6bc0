"""How order keys, key limits, deadlines and queues without a worker are described."""

import pytest

from rota.queue.job import State
from rota.queue.monitor.conditions import (
    BlockedKey,
    UnservedQueue,
    deadline_of,
    describe_skip,
    describe_use,
    examine_conditions,
    key_blockers,
    limit_of,
)
from rota.queue.monitor.facts import Facts, KeyUse
from rota.queue.monitor.health import Level
from tests.unit.queue.monitor.test_explain import ID, NOW, at, job

ORDERED = job(key_stage="order", order_key="cart:1")
LIMITED = job(key_stage="limit", limit_key="shop:7", key_concurrency=3)


def blocker(row, *uses):
    (found,) = key_blockers(Facts(row, key_uses=uses))
    return found


def test_a_job_without_a_key_has_no_limit_and_no_blocker():
    assert limit_of(job()) is None
    assert list(key_blockers(Facts(job()))) == []


def test_an_ordered_job_refers_to_the_first_job_of_its_key():
    found = blocker(ORDERED, KeyUse(7, "leased", None), KeyUse(8, "failed", None))
    assert (found.code, found.details, found.opens) == ("order_key", ["Job 7 is running."], "rota jobs why 7")
    alone = blocker(ORDERED)
    assert (alone.code, alone.details, alone.opens) == ("order_key", [], None)


@pytest.mark.parametrize(("may_retry", "remedies"), [(True, ["job", "retry", "skip"]), (False, ["job", "skip"])])
def test_a_failed_job_blocks_its_order_key_until_it_is_retried_or_skipped(may_retry, remedies):
    found = blocker(ORDERED, KeyUse(7, "failed", None, may_retry))
    assert found.words == "Its order key cart:1 is blocked, because job 7 has failed."
    assert [remedy.name for remedy in found.opens.remedies] == remedies
    assert ("rota jobs retry 7" in found.opens) is may_retry


def test_a_job_counts_as_a_holder_of_its_own_key_only_while_it_holds_the_key_back():
    found = blocker(LIMITED, KeyUse(ID, "queued", None))
    assert found.words == "It waits for the limit of its key shop:7 (3 at once)."
    assert (found.details, found.opens) == (["No other job holds the key."], None)
    assert blocker(LIMITED, KeyUse(ID, "backoff", at(9))).details == [f"Job {ID} holds the key back for another 9 s."]


@pytest.mark.parametrize(
    ("states", "advice"),
    [
        (["leased"], "To raise it: rota keys limit shop:7 --concurrency N"),
        (["leased", "rate"], "To raise it: rota keys limit shop:7 --rate N/TIME"),
        (["rate", "ahead"], "rota jobs why 2"),
        (["ahead", "queued", "queued"], "rota jobs why 2"),
        (["queued", "backoff"], "To end the hold early, call app.hold_key('shop:7', for_s=0)."),
    ],
)
def test_the_advice_for_a_key_limit_depends_on_what_holds_the_key(states, advice):
    uses = [KeyUse(number, state, None) for number, state in enumerate(states, 1)]
    assert blocker(LIMITED, *uses).opens == advice


@pytest.mark.parametrize(
    ("use", "words"),
    [
        (KeyUse(None, "backoff", at(30)), "The application holds the key back for another 30 s."),
        (KeyUse(7, "stopping", at(30)), "Job 7 was cancelled, and may still run for 30 s."),
        (KeyUse(None, "rate", at(-30)), "The rate is used up. The next job can start in 0 s."),
    ],
)
def test_a_hold_shows_the_time_that_remains(use, words):
    assert describe_use(use, NOW) == words


def test_a_deadline_matters_only_until_the_job_has_started():
    assert deadline_of(job()) is None
    assert deadline_of(job(expires_at=at(1), started_at=at(-1))) is None
    assert deadline_of(job(expires_at=at(1))).words == "It expires unless it starts by 2026-12-01 12:00:01 UTC, in 1 s."
    assert deadline_of(job(expires_at=at(0))).words.startswith("Its deadline has passed")


@pytest.mark.parametrize(("waiting", "jobs"), [(1, "1 job"), (9999, "9,999 jobs"), (10_000, "10,000 or more jobs")])
def test_a_blocked_key_is_a_problem_with_the_number_of_its_jobs(waiting, jobs):
    (check,) = examine_conditions([BlockedKey("cart:1", 7, waiting, total=1, may_retry=True)], [])
    assert (check.level, check.words) == (Level.PROBLEM, f"a failed job blocks {jobs} of the order key cart:1")


def test_an_unserved_queue_names_five_of_its_tasks():
    (check,) = examine_conditions([], [UnservedQueue("mail", "fedcba", 600, total=1)])
    assert check.words == "no live worker runs a, b, c, d, e in the queue mail; a job has waited 10 min"
    assert check.advice == "Start one: rota worker --queue mail"


def test_the_keys_and_queues_that_are_not_named_are_counted():
    checks = list(examine_conditions([BlockedKey("k", 7, 1, 2, True)], [UnservedQueue("q", ["a"], 1, total=3)]))
    assert [check.words for check in checks[1::2]] == [
        "2 order keys are blocked in all",
        "3 queues lack a worker in all",
    ]


@pytest.mark.parametrize(
    ("state", "order_key", "skipped", "words"),
    [
        (State.FAILED, "k", True, "was skipped:"),
        (State.FAILED, None, False, "has no order key"),
        (State.FAILED, "k", False, "has already been skipped"),
        (State.DONE, "k", False, "is done, and does not block"),
        (State.QUEUED, "k", False, "has not failed"),
    ],
)
def test_a_skip_reports_why_it_changed_nothing(state, order_key, skipped, words):
    assert describe_skip(job(state=state, order_key=order_key), skipped=skipped).startswith(words)
