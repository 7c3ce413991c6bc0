"""Which job the sweep blames for a crash, and what becomes of an interrupted at-most-once job."""

import pytest

from rota.queue.crashes import NOT_REPEATED
from rota.queue.history.tries import TryEnd
from rota.queue.job import Outcome, State, queued_key
from tests.conformance.queues import LEASE_S, Queue
from tests.reference.leases import CRASHES_MAX, SOLO_CRASHES_MAX


async def crash(queue: Queue, **options) -> list[State]:
    queue.advance(LEASE_S + 1)
    return [swept.state for swept in await queue.sweep(**options)]


async def test_a_crash_fails_the_last_try_of_a_job_that_ran_alone(queue: Queue) -> None:
    await queue.claim_one(await queue.add(max_tries=1))
    assert await crash(queue) == [State.FAILED]


async def test_a_crash_counts_as_solo_only_in_the_run_that_was_solo(queue: Queue) -> None:
    await queue.add(max_tries=9)
    counts = []
    (job,) = await queue.claim()
    for solo in (False, True, False, True):
        if solo:
            assert await queue.call("record_start", job.lease, solo=True)
        await crash(queue)
        (job,) = await queue.claim()
        counts.append((job.crashes, job.solo_crashes))
    assert counts == [(1, None), (2, 1), (3, 1), (4, 2)]


async def test_a_shared_crash_fails_no_job_even_if_the_leases_expire_apart(queue: Queue) -> None:
    for lease_s in (LEASE_S, 2 * LEASE_S):
        await queue.claim_one(await queue.add(max_tries=1), lease_s=lease_s)
    assert await crash(queue) == await crash(queue) == [State.QUEUED]
    assert [(job.tries, job.crashes, job.solo_crashes) for job in await queue.claim()] == [(1, 1, None)] * 2


async def test_a_shared_crash_fails_the_only_try_of_a_strict_kind(queue: Queue) -> None:
    ids = [await queue.add(max_tries=2)]
    await queue.claim()
    await crash(queue)
    ids += [await queue.add(max_tries=1), await queue.add(max_tries=1, dedupe=queued_key("key"))]
    await crash(queue, strict={job.kind for job in await queue.claim()})
    assert await queue.states(ids) == [State.QUEUED, State.FAILED, State.FAILED]


@pytest.mark.parametrize(
    ("solo", "runs", "neighbour"), [(True, SOLO_CRASHES_MAX, State.QUEUED), (False, CRASHES_MAX, State.FAILED)]
)
async def test_the_number_of_crashes_is_bounded(queue: Queue, solo: bool, runs: int, neighbour: State) -> None:
    ids = [await queue.add(max_tries=1) for _ in range(2)]
    for _ in range(runs):
        culprit, _ = await queue.claim()
        assert await queue.call("record_start", culprit.lease, solo=solo)
        await crash(queue)
    assert await queue.states(ids) == [State.FAILED, neighbour]


@pytest.mark.parametrize(("how", "crashes"), [(TryEnd.SNOOZED, None), (TryEnd.GIVEN_BACK, 1)])
async def test_a_handler_that_pauses_is_cleared(queue: Queue, how: TryEnd, crashes: int | None) -> None:
    job_id = await queue.add()
    await queue.claim()
    await crash(queue)
    await queue.release_one(await queue.claim_one(job_id), how=how)
    assert [job.crashes for job in await queue.claim()] == [crashes]


@pytest.mark.parametrize("path", ["release", "retry", "sweep", "disown"])
async def test_a_job_that_has_started_at_most_once_is_never_requeued(queue: Queue, path: str) -> None:
    job_id = await queue.add(max_tries=5, dedupe=queued_key("key"))
    lease = await queue.claim_one(job_id)
    await queue.add(dedupe=queued_key("key"))
    assert await queue.call("record_start", lease, once=True)
    if path == "release":
        await queue.release_one(lease, keyed=True)
    elif path == "retry":
        await queue.finish_one(lease, Outcome.RETRY, keyed=True)
    elif path == "disown":
        await queue.disown()
    await crash(queue, takes=["other"] if path == "disown" else None)
    row = await queue.row(job_id)
    assert (row.state, row.tries, row.max_tries, row.last_error) == (State.FAILED, 1, 1, NOT_REPEATED)
    assert [one.error_class for one in await queue.tries(job_id)] == ["Interrupted"]


@pytest.mark.parametrize("once", [True, False])
async def test_a_redelivery_adds_a_try_and_allows_one_more_start(queue: Queue, once: bool) -> None:
    job_id = await queue.add(max_tries=1)
    for number in (1, 2):
        lease = await queue.claim_one(job_id)
        assert await queue.call("record_start", lease, once=once)
        assert await queue.finish_one(lease, Outcome.RETRY, payload=f"[{number}]") is State.QUEUED
    assert await queue.call("record_start", await queue.claim_one(job_id), once=once)
    await crash(queue)
    row = await queue.row(job_id)
    assert (row.state, row.tries, row.max_tries, row.payload) == (State.FAILED, 3, 3, "[2]")
    assert (row.last_error == NOT_REPEATED) is once


async def test_a_start_can_be_withdrawn_and_is_fenced(queue: Queue) -> None:
    job_id = await queue.add()
    first = await queue.claim_one(job_id)
    assert await queue.call("record_start", first, once=True)
    assert await queue.release_one(first, unstart_s=0.0) is State.QUEUED
    second = await queue.claim_one(job_id)
    assert not await queue.call("record_start", first, once=True)
    assert await queue.call("record_start", second, once=True)
