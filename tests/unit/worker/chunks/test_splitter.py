"""Which calls a chunk gets, and what each costs its jobs."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

import rota
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.job import Finish, Outcome, Release
from rota.queue.limits import Chunking
from rota.worker.chunks.splitter import BACKOFF_S_MIN, Splitter
from rota.worker.completions.transitions import report_of
from tests.unit.worker.completions.test_transitions import claimed

KIND = KindSettings("work", retry=rota.Fixed(30.0), chunking=Chunking(8, 0.0))
ERROR = report_of(ValueError("bad"))


def chunk(size):
    return [claimed(number=number) for number in range(2, size + 2)]


def position(job_or_write):
    return job_or_write.lease.job_id.int - 2


def run(jobs, bad, *, report=ERROR, kind=KIND, seed=0):
    """Returns the calls, and the completion of each job. A call fails if it has a bad item."""
    splitter, calls, writes = Splitter(jobs, kind=kind, random=Random(seed)), [], []
    while called := splitter.next_call():
        calls.append([position(job) for job in called])
        if bad.isdisjoint(calls[-1]):
            splitter.returned()
            writes += [Finish(job.lease, Outcome.DONE) for job in called]
        else:
            writes += splitter.ended(report)
    assert not splitter
    assert sorted(map(position, writes)) == sorted(map(position, jobs))
    return calls, {position(write): write for write in writes}


def test_one_bad_item_is_found_by_halving():
    calls, writes = run(chunk(8), {2})
    assert calls == [[0, 1, 2, 3, 4, 5, 6, 7], [0, 1, 2, 3], [4, 5, 6, 7], [0, 1], [2, 3], [2], [3]]
    assert {index for index, write in writes.items() if write.outcome is not Outcome.DONE} == {2}
    assert (writes[2].outcome, writes[2].wait_s) == (Outcome.RETRY, 30.0)


def test_splitting_continues_if_the_job_with_most_tries_left_succeeds_alone():
    jobs = chunk(8)
    jobs[5] = structs.replace(jobs[5], max_tries=9)
    calls, writes = run(jobs, {0, 7})
    assert calls[3] == [5]
    assert Counter(write.outcome for write in writes.values()) == {Outcome.DONE: 6, Outcome.RETRY: 2}


def test_the_probe_is_not_always_the_same_job():
    assert len({run(chunk(8), set(range(8)), seed=seed)[0][3][0] for seed in range(10)}) > 1


@pytest.mark.parametrize(
    ("retry", "error", "wait_s"),
    [
        (rota.Fixed(30), ValueError(), 30),
        (rota.Fixed(0), ValueError(), BACKOFF_S_MIN),
        (rota.Fixed(30), rota.Retry(after_s=90), 90),
        (rota.Fixed(30), rota.Fail(), 30),
    ],
)
def test_an_outage_costs_one_try_and_the_others_back_off(retry, error, wait_s):
    calls, writes = run(chunk(8), set(range(8)), report=report_of(error), kind=replace(KIND, retry=retry))
    assert [len(call) for call in calls] == [8, 4, 4, 1]
    assert isinstance(writes.pop(calls[3][0]), Finish)
    assert sorted((write.chunk_max, write.wait_s) for write in writes.values()) == [(3, wait_s)] * 3 + [(4, wait_s)] * 4


def test_the_backoff_grows_as_the_chunks_shrink():
    kind = replace(KIND, retry=rota.Exponential(10, jitter=0), chunking=Chunking(64, 0.0))
    waits = []
    for size in 64, 32, 16:
        _, writes = run(chunk(size), set(range(size)), kind=kind)
        waits.append(min(write.wait_s for write in writes.values() if isinstance(write, Release)))
    assert waits == [10, 20, 40]


@pytest.mark.parametrize(("outcome", "chunk_max"), [(rota.Snooze(5), 3), (rota.GiveBack(), 3), (rota.Yield(), None)])
def test_a_postponement_applies_to_all_jobs(outcome, chunk_max):
    calls, writes = run(chunk(5), {0}, report=report_of(outcome))
    assert len(calls) == 1
    assert {(type(write), write.chunk_max) for write in writes.values()} == {(Release, chunk_max)}
    assert run(chunk(1), {0}, report=report_of(outcome))[1][0].chunk_max is None


def test_a_stopped_call_is_repeated_for_the_jobs_that_are_left():
    jobs = chunk(3)
    splitter = Splitter(jobs, kind=KIND, random=Random(0))
    splitter.next_call()
    splitter.remove([jobs[1].id])
    assert splitter.next_call() == (jobs[0], jobs[2])
    assert [write.chunk_max for write in splitter.release()] == [None, None]
    assert not splitter


def test_released_halves_continue_the_split_with_their_next_claims():
    splitter = Splitter(chunk(5), kind=KIND, random=Random(0))
    splitter.next_call()
    splitter.ended(ERROR)
    current = splitter.next_call()
    assert [(position(write), write.chunk_max) for write in splitter.release(except_current=True)] == [(3, 2), (4, 2)]
    assert splitter.next_call() == current


@given(st.integers(1, 40), st.sets(st.integers(0, 39)), st.integers())
def test_only_a_bad_item_uses_a_try_and_every_claim_gets_closer(size, bad, seed):
    calls, writes = run(chunk(size), bad, seed=seed)
    assert len(calls) < 3 * size
    for index, write in writes.items():
        if isinstance(write, Release):
            assert write.chunk_max < size
        else:
            assert (write.outcome is Outcome.RETRY) == (index in bad)
