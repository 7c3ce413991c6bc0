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
from rota.worker.children.child_messages import RunEnded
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
        (rota.Fixed(3), ValueError(), 3),
        (rota.Fixed(0), ValueError(), BACKOFF_S_MIN),
        (rota.Fixed(3600), ValueError(), 5),
        (rota.Fixed(30), rota.Retry(after_s=2), 2),
        (rota.Fixed(3), rota.Retry(after_s=90), 5),
        (rota.Fixed(3), rota.Retry(after_s=0), BACKOFF_S_MIN),
    ],
)
def test_an_outage_costs_one_try_and_the_others_back_off(retry, error, wait_s):
    calls, writes = run(chunk(8), set(range(8)), report=report_of(error), kind=replace(KIND, retry=retry))
    assert [len(call) for call in calls] == [8, 4, 4, 1]
    assert isinstance(writes.pop(calls[3][0]), Finish)
    assert sorted((write.chunk_max, write.wait_s) for write in writes.values()) == [(3, wait_s)] * 3 + [(4, wait_s)] * 4


@pytest.mark.parametrize(
    ("retry", "waits"), [(rota.Exponential(2, jitter=0), [2, 4, 8]), (rota.Fixed(3600), [5, 10, 20])]
)
def test_the_backoff_grows_as_the_chunks_shrink(retry, waits):
    def wait_s(size, claims):
        jobs = [structs.replace(job, lease=type(job.lease)(job.id, claims)) for job in chunk(size)]
        _, writes = run(jobs, set(range(size)), kind=replace(KIND, retry=retry, chunking=Chunking(64, 0.0)))
        return min(write.wait_s for write in writes.values() if isinstance(write, Release))

    assert [wait_s(64, claims=1), wait_s(32, claims=2), wait_s(16, claims=3)] == waits
    assert wait_s(4, claims=1) == wait_s(64, claims=9) == waits[0]


@pytest.mark.parametrize(
    ("error", "rules"),
    [
        (rota.Fail(), {}),
        (rota.Cancelled(), {}),
        (rota.Again(), {}),
        (rota.StepError("final"), {}),
        (ValueError(), {"fail_on": (ValueError,)}),
        (ValueError(), {"retry_on": (KeyError,)}),
    ],
)
def test_a_probe_that_ends_for_good_shows_no_outage(error, rules):
    for seed in range(5):
        _, writes = run(chunk(8), {1, 2, 3, 5, 6, 7}, report=report_of(error), kind=replace(KIND, **rules), seed=seed)
        assert [index for index in range(8) if writes[index] == Finish(writes[index].lease, Outcome.DONE)] == [0, 4]


def test_a_probe_on_its_last_try_shows_an_outage():
    calls, _ = run([structs.replace(job, max_tries=1) for job in chunk(8)], set(range(8)))
    assert len(calls) == 4


def test_only_a_job_that_is_alone_is_snoozed():
    snooze = report_of(rota.Snooze(600))
    _, writes = run(chunk(8), {2}, report=snooze)
    assert {index: write.wait_s for index, write in writes.items() if isinstance(write, Release)} == {2: 600}
    _, writes = run(chunk(8), set(range(8)), report=snooze)
    assert sorted(write.wait_s for write in writes.values()) == [5] * 7 + [600]


def regrouped(users):
    jobs = [structs.replace(job, trace=f'\n{{"user":"{user}"}}') for job, user in zip(chunk(99), users, strict=False)]
    splitter = Splitter(jobs, kind=KIND, random=Random(0))
    splitter.next_call()
    assert splitter.ended(RunEnded(regroups=True, regroup_key="user")) == []
    return jobs, splitter


def test_each_group_with_the_same_metadata_is_split_as_a_chunk_of_its_own():
    jobs, splitter = regrouped("aabcbdd")
    splitter.remove([jobs[3].id])
    calls = []
    while splitter:
        calls.append([position(job) for job in splitter.next_call()])
        assert all(isinstance(write, Finish) for write in splitter.ended(ERROR))
    assert calls == [[0, 1], [0], [1], [2, 4], [2], [4], [5, 6], [5], [6]]


def test_released_groups_come_back_in_smaller_chunks():
    _, splitter = regrouped("aab")
    writes = sorted((position(write), write.chunk_max, write.wait_s, write.reason) for write in splitter.release())
    assert writes == [(0, 2, None, None), (1, 2, None, None), (2, 1, None, None)]
    assert not splitter


@pytest.mark.parametrize(("outcome", "chunk_max"), [(rota.GiveBack(after_s=600), 3), (rota.Yield(), None)])
def test_a_postponement_applies_to_all_jobs(outcome, chunk_max):
    calls, writes = run(chunk(5), {0}, report=report_of(outcome))
    assert len(calls) == 1
    assert {(type(write), write.chunk_max) for write in writes.values()} == {(Release, chunk_max)}
    assert (writes[0].wait_s or 0) <= 5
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
