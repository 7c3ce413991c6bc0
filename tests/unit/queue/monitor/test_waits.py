"""Which jobs are waiting, and how the events that they wait for are described."""

import pytest

from rota.queue.job import State
from rota.queue.monitor.waits import (
    WaitCounts,
    Waiting,
    WaitType,
    awaited_key,
    describe_wait,
    describe_waits,
    due_at,
    is_deferred,
    similar_name,
)
from rota.queue.steps import NEVER
from tests.unit.queue.monitor.test_explain import NOW, at, job


def test_only_a_queued_job_that_is_not_due_is_deferred():
    assert is_deferred(job(run_after=at(1)))
    assert not is_deferred(job(run_after=at(0)))
    assert not is_deferred(job(run_after=at(1), state=State.CANCELLED))


def test_a_job_that_waits_without_a_timeout_has_no_due_time():
    assert due_at(job(run_after=NEVER)) is None
    assert due_at(job(run_after=at(5))) == at(5)


@pytest.mark.parametrize(
    ("stage", "words"),
    [("order", "the earlier jobs of its order key"), ("limit", "the limit of its key"), (None, None)],
)
def test_a_parked_job_names_the_key_that_it_waits_for(stage, words):
    assert awaited_key(job(key_stage=stage)) == words


@pytest.mark.parametrize(
    ("wait", "words"),
    [
        (Waiting(WaitType.SIGNAL, "ok"), "signal ok"),
        (Waiting(WaitType.SIGNAL, None, due_at=at(5)), "a signal"),
        (Waiting(WaitType.MESSAGE, "ok", due_at=at(7200)), "message ok (times out in 2 h)"),
        (Waiting(WaitType.SLEEP, "nap"), "the end of sleep nap"),
        (Waiting(WaitType.SLEEP, "nap", due_at=at(-5)), "the end of sleep nap (in 0 s)"),
        (Waiting(WaitType.RETRY, "pay", due_at=at(5)), "the next try of step pay (in 5 s)"),
        (Waiting(WaitType.JOIN, "all", jobs=1, jobs_open=1), "1 job of join all"),
        (Waiting(WaitType.JOIN, "all", jobs=2000, jobs_open=1), "1 of 2,000 jobs of join all"),
        (Waiting(WaitType.AFTER, jobs=2, jobs_open=2), "2 earlier jobs"),
    ],
)
def test_a_wait_is_described_with_its_time_or_its_jobs(wait, words):
    assert describe_wait(wait, NOW) == words


@pytest.mark.parametrize(
    ("names", "words"), [("", "a signal or another job"), ("a", "signal a"), ("ab", "signal a and 1 more")]
)
def test_the_first_wait_is_named_and_the_others_are_counted(names, words):
    assert describe_waits([Waiting(WaitType.SIGNAL, name) for name in names], NOW) == words


def test_counts_have_a_fixed_order_and_admit_that_they_are_incomplete():
    jobs = {WaitType.JOIN: 2, WaitType.SIGNAL: 1000}
    assert str(WaitCounts(jobs)) == "1,000 for a signal, 2 for a join"
    assert str(WaitCounts(jobs, exact=False)) == "at least 1,000 for a signal, 2 for a join"


@pytest.mark.parametrize(
    ("name", "others", "similar"),
    [
        ("approval", ["shipped", "aproval"], "aproval"),
        ("approval", ["APPROVAL"], "APPROVAL"),
        ("approval", ["approval", "shipped"], None),
        ("part-1", ["part-2"], None),
    ],
)
def test_a_name_is_similar_if_it_differs_slightly_and_not_only_in_digits(name, others, similar):
    assert similar_name(name, others) == similar
