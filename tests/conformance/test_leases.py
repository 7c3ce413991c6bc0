"""Renewing, finishing and releasing jobs: what each writes, and fencing."""

from collections.abc import Awaitable, Callable

import pytest

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.job import ENDED, Dedupe, Finish, NewJob, Outcome, Release, State, open_key, queued_key
from tests.conformance.endings import assert_ends_with
from tests.conformance.queues import HOLDER, LEASE_S, OTHER, UNKNOWN_ID, Queue, plain

Write = Callable[[Queue, Lease], Awaitable[bool]]


async def _renewed(queue: Queue, lease: Lease) -> bool:
    return lease.job_id in await queue.renew(lease, progress="late")


async def _finished(queue: Queue, lease: Lease) -> bool:
    return await queue.finish_one(lease, error="late") is not None


async def _retried(queue: Queue, lease: Lease) -> bool:
    return await queue.finish_one(lease, Outcome.RETRY, error="late") is not None


async def _released(queue: Queue, lease: Lease) -> bool:
    return await queue.release_one(lease, wait_s=1.0, reason="late") is not None


WRITES = [_renewed, _finished, _retried, _released]


# Fencing


@pytest.mark.parametrize("write", WRITES)
async def test_write_with_an_old_epoch_is_refused(queue: Queue, write: Write) -> None:
    job_id = await queue.add()
    old = await queue.claim_one(job_id)
    await queue.release_one(old)
    new = await queue.claim_one(job_id, holder=OTHER)
    before = await queue.rows()
    assert not await write(queue, old)
    assert not await write(queue, Lease(job_id, new.epoch + 1))
    assert await queue.rows() == before
    assert await write(queue, new)


@pytest.mark.parametrize("write", WRITES)
async def test_write_to_a_requeued_job_is_refused(queue: Queue, write: Write) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    await queue.finish_one(lease, Outcome.RETRY, wait_s=60.0)
    before = await queue.rows()
    assert not await write(queue, lease)
    assert await queue.rows() == before


@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.FAILED, Outcome.CANCELLED])
async def test_write_to_an_ended_job_is_refused(queue: Queue, write: Write, outcome: Outcome) -> None:
    lease = await queue.claim_one(await queue.add())
    await queue.finish_one(lease, outcome)
    before = await queue.rows()
    assert not await write(queue, lease)
    assert await queue.rows() == before


@pytest.mark.parametrize("write", WRITES)
async def test_write_to_a_swept_job_is_refused(queue: Queue, write: Write) -> None:
    lease = await queue.claim_one(await queue.add())
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    before = await queue.rows()
    assert not await write(queue, lease)
    assert await queue.rows() == before


@pytest.mark.parametrize("write", WRITES)
async def test_write_to_an_unknown_or_queued_job_is_refused(queue: Queue, write: Write) -> None:
    job_id = await queue.add()
    assert not await write(queue, Lease(UNKNOWN_ID, 1))
    assert not await write(queue, Lease(job_id, 0))
    assert not await write(queue, Lease(job_id, 1))


async def test_stale_lease_does_not_affect_others_in_the_call(queue: Queue) -> None:
    ids = [await queue.add() for _ in range(6)]
    leases = [job.lease for job in await queue.claim()]
    await queue.release_one(leases[1], wait_s=60.0)
    await queue.finish_one(leases[4])
    assert set(await queue.renew(*leases)) == {ids[0], ids[2], ids[3], ids[5]}
    finished = await queue.finish(*(Finish(lease, Outcome.DONE) for lease in leases[:3]))
    assert finished == {ids[0]: State.DONE, ids[2]: State.DONE}
    released = await queue.release(*(Release(lease) for lease in leases[3:]))
    assert released == {ids[3]: State.QUEUED, ids[5]: State.QUEUED}


# Renew


async def test_renew_counts_the_lease_from_now(queue: Queue) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    started = queue.now
    queue.advance(100)
    assert await queue.renew(lease, lease_s=50.0, progress={"done": 1}) == {job_id: False}
    row = await queue.row(job_id)
    assert (row.lease_until, row.heartbeat_at, row.started_at) == (queue.at(50), queue.now, started)
    assert (plain(row.progress), row.state, row.tries, row.leased_by) == ('{"done": 1}', State.LEASED, 1, HOLDER)
    queue.advance(49)
    await queue.renew(lease, progress=None)
    assert plain((await queue.row(job_id)).progress) == '{"done": 1}'


async def test_expired_lease_is_not_renewed(queue: Queue) -> None:
    """Another worker may already have started the job."""
    first, second = await queue.add(), await queue.add()
    leases = [job.lease for job in await queue.claim()]
    queue.advance(LEASE_S - 0.001)
    assert await queue.renew(leases[0]) == {first: False}
    queue.advance(0.001)
    assert await queue.renew(*leases) == {first: False}
    assert (await queue.row(second)).lease_until == queue.now


async def test_renew_reports_cancellation_requests(queue: Queue) -> None:
    first, second = await queue.add(), await queue.add()
    leases = [job.lease for job in await queue.claim()]
    await queue.cancel(second)
    assert await queue.renew(*leases) == {first: False, second: True}


async def test_empty_calls_return_nothing(queue: Queue) -> None:
    assert await queue.renew() == {}
    assert await queue.finish() == {}
    assert await queue.release() == {}


# Finish


@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.FAILED, Outcome.CANCELLED])
async def test_finish_ends_a_job(queue: Queue, outcome: Outcome) -> None:
    job_id = await queue.add(payload='{"n": 1}', tenant="org")
    lease = await queue.claim_one(job_id)
    await queue.renew(lease, progress=50)
    queue.advance(5)
    result = '{"rows": [1, 2]}' if outcome is Outcome.DONE else None
    assert await queue.finish_one(lease, outcome, error="why", result=result) == State(outcome)
    row = await queue.row(job_id)
    assert (row.state, row.finished_at, row.last_error) == (State(outcome), queue.now, "why")
    assert (plain(row.result), plain(row.progress), plain(row.payload)) == (result, "50", '{"n": 1}')
    assert (row.lease_until, row.leased_by, row.lease_epoch, row.tries) == (None, HOLDER, 1, 1)
    assert (row.tenant, row.cancel_asked_at, row.started_at) == ("org", None, queue.at(-5))


async def test_a_job_that_is_done_keeps_the_error_of_an_earlier_try(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.finish_one(await queue.claim_one(job_id), Outcome.RETRY, error="first try")
    await queue.finish_one(await queue.claim_one(job_id), Outcome.DONE)
    assert (await queue.row(job_id)).last_error == "first try"


async def test_retry_waits_and_counts_the_try(queue: Queue) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    assert await queue.finish_one(lease, Outcome.RETRY, error="no luck", wait_s=30.0) is State.QUEUED
    row = await queue.row(job_id)
    assert (row.state, row.run_after, row.tries, row.last_error) == (State.QUEUED, queue.at(30), 1, "no luck")
    assert (row.lease_until, row.leased_by, row.lease_epoch, row.finished_at) == (None, HOLDER, 1, None)
    queue.advance(29.999)
    assert await queue.claim() == []
    queue.advance(0.001)
    (job,) = await queue.claim()
    assert (job.tries, job.lease.epoch) == (2, 2)


async def test_release_stores_the_last_progress(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.release_one(await queue.claim_one(job_id), progress="7")
    (job,) = await queue.claim()
    assert job.progress == "7"
    await queue.release_one(job.lease)
    assert (await queue.row(job_id)).progress == "7"
    lease = await queue.claim_one(job_id)
    await queue.cancel(job_id)
    await queue.release_one(lease, progress="8")
    row = await queue.row(job_id)
    assert (row.state, row.progress) == (State.CANCELLED, "8")


async def test_write_after_expiry_is_accepted_until_the_job_is_swept(queue: Queue) -> None:
    done, back = await queue.add(), await queue.add()
    leases = [job.lease for job in await queue.claim()]
    queue.advance(10 * LEASE_S)
    assert await queue.finish_one(leases[0]) is State.DONE
    assert await queue.release_one(leases[1]) is State.QUEUED
    assert await queue.states([done, back]) == [State.DONE, State.QUEUED]


# Release


async def test_release_counts_no_try_and_keeps_the_queue_position(queue: Queue) -> None:
    first = await queue.add()
    await queue.add()
    due = (await queue.row(first)).run_after
    queue.advance(60)
    for epoch in (1, 2, 3):
        lease = await queue.claim_one(first)
        assert lease.epoch == epoch
        assert await queue.release_one(lease) is State.QUEUED
    row = await queue.row(first)
    assert (row.run_after, row.tries, row.last_error, row.lease_until) == (due, 0, None, None)


async def test_release_may_set_a_delay_and_a_reason(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.finish_one(await queue.claim_one(job_id), Outcome.RETRY)
    lease = await queue.claim_one(job_id)
    assert await queue.release_one(lease, wait_s=12.5, reason="no licence here") is State.QUEUED
    row = await queue.row(job_id)
    assert (row.run_after, row.tries, row.last_error) == (queue.at(12.5), 1, "no licence here")


async def test_released_runs_do_not_count_as_tries(queue: Queue) -> None:
    job_id = await queue.add()
    for number in (1, 2, 3):
        for _ in range(3):
            await queue.release_one(await queue.claim_one(job_id))
        (job,) = await queue.claim()
        assert (job.tries, job.max_tries) == (number, 3)
        await queue.finish_one(job.lease, Outcome.RETRY)


# Jobs whose cancellation was requested


@pytest.mark.parametrize(
    ("end", "expected"),
    [
        (lambda queue, lease: queue.finish_one(lease, Outcome.RETRY, error="stopped"), State.CANCELLED),
        (lambda queue, lease: queue.release_one(lease, reason="stopped"), State.CANCELLED),
        (lambda queue, lease: queue.finish_one(lease, Outcome.DONE, error="stopped"), State.DONE),
        (lambda queue, lease: queue.finish_one(lease, Outcome.FAILED, error="stopped"), State.FAILED),
        (lambda queue, lease: queue.finish_one(lease, Outcome.CANCELLED, error="stopped"), State.CANCELLED),
    ],
    ids=["retry", "release", "done", "failed", "cancelled"],
)
async def test_cancelled_job_is_never_requeued(
    queue: Queue, end: Callable[[Queue, Lease], Awaitable[State]], expected: State
) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    await queue.cancel(job_id)
    assert await end(queue, lease) is expected
    row = await queue.row(job_id)
    assert (row.state, row.finished_at, row.last_error) == (expected, queue.now, "stopped")


async def test_cancel_reason_is_kept_unless_another_is_given(queue: Queue) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    await queue.cancel(job_id, reason="The customer left")
    assert await queue.release_one(lease) is State.CANCELLED
    row = await queue.row(job_id)
    assert (row.last_error, row.tries) == ("The customer left", 0)


# Jobs with a queued duplicate


async def _with_duplicate(queue: Queue, key: Dedupe) -> tuple[Lease, JobId]:
    lease = await queue.claim_one(await queue.add(dedupe=key))
    return lease, await queue.add(dedupe=key)


async def test_retry_with_a_queued_duplicate_ends_with_it(queue: Queue) -> None:
    lease, duplicate = await _with_duplicate(queue, queued_key("a"))
    assert await queue.finish_one(lease, Outcome.RETRY, error="no", wait_s=9.0, keyed=True) is State.QUEUED
    await assert_ends_with(queue, lease.job_id, duplicate)
    row = await queue.row(lease.job_id)
    assert (row.state, row.finished_at, row.last_error, row.tries, row.result) == (State.DONE, queue.now, "no", 1, None)


async def test_release_with_a_queued_duplicate_ends_with_it(queue: Queue) -> None:
    lease, duplicate = await _with_duplicate(queue, queued_key("a"))
    assert await queue.release_one(lease, wait_s=9.0, reason="busy", keyed=True) is State.QUEUED
    await assert_ends_with(queue, lease.job_id, duplicate)
    row = await queue.row(lease.job_id)
    assert (row.state, row.last_error, row.tries) == (State.DONE, "busy", 0)


@pytest.mark.parametrize("outcome", [Outcome.DONE, Outcome.FAILED, Outcome.CANCELLED])
async def test_final_outcomes_ignore_duplicates(queue: Queue, outcome: Outcome) -> None:
    lease, duplicate = await _with_duplicate(queue, queued_key("a"))
    assert await queue.finish_one(lease, outcome, keyed=True) == State(outcome)
    assert await queue.states([duplicate]) == [State.QUEUED]


async def test_key_in_another_scope_does_not_prevent_a_requeue(queue: Queue) -> None:
    lease = await queue.claim_one(await queue.add(dedupe=open_key("a")))
    await queue.add(dedupe=queued_key("a"))
    assert await queue.finish_one(lease, Outcome.RETRY) is State.QUEUED


async def test_many_completions_in_one_call(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work") for _ in range(300)])
    leases = [job.lease for job in await queue.claim(free=300)]
    outcomes = list(Outcome)
    states = await queue.finish(
        *(Finish(lease, outcomes[number % 4], error=str(number)) for number, lease in enumerate(leases))
    )
    assert len(states) == 300
    assert sum(state in ENDED for state in states.values()) == 225
    rows = {row.id: row for row in await queue.rows()}
    for number, lease in enumerate(leases):
        row = rows[lease.job_id]
        assert (row.state, row.last_error) == (states[lease.job_id], str(number))


@pytest.mark.parametrize("write", ["end", "retry", "back"])
@pytest.mark.parametrize("stored", [None, {"page": 3}])
async def test_completion_stores_the_last_progress(queue: Queue, write: str, stored: dict[str, int] | None) -> None:
    """Progress since the last heartbeat is stored. If there is none, the stored progress is kept."""
    job_id = await queue.add()
    for progress, expected in ((None, stored), ({"page": 9}, {"page": 9})):
        lease = await queue.claim_one(job_id)
        await queue.renew(lease, progress=stored)
        text = None if progress is None else '{"page": 9}'
        if write == "end" and progress is not None:
            await queue.finish_one(lease, progress=text)
        elif write == "retry":
            await queue.finish_one(lease, Outcome.RETRY, progress=text)
        else:
            await queue.release_one(lease, progress=text)
        row = await queue.row(job_id)
        assert (None if row.progress is None else plain(row.progress)) == (
            None if expected is None else f'{{"page": {expected["page"]}}}'
        )
