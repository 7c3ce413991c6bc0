"""A job with an unknown argument waits for a newer worker, for a time that the store measures."""

import pytest

from rota.model.lease import Lease
from rota.queue.history.tries import EndReason
from rota.queue.job import Outcome, Release, State
from rota.queue.unknown_arguments import WAIT_S
from tests.conformance.queues import LEASE_S, Queue

REASON = "Task work() has no parameter 'new'."


def unknown(lease):
    return Release(lease, wait_s=1.0, reason=REASON, unstart_s=0.0, end_reason=EndReason.UNKNOWN_ARGUMENT)


async def refuse(queue, job_id):
    """Claims and releases a job as an old worker does, and returns its state."""
    return (await queue.release(unknown(await queue.claim_one(job_id))))[job_id]


async def test_a_job_waits_without_a_try_and_fails_when_the_time_since_the_first_refusal_is_over(queue: Queue):
    job_id = await queue.add(max_tries=1)
    queue.advance(2 * WAIT_S)
    for seconds in (WAIT_S / 2, WAIT_S / 2 - 1, 1):
        assert await refuse(queue, job_id) is State.QUEUED
        row = await queue.row(job_id)
        assert (row.tries, row.started_at, row.last_error) == (0, None, REASON)
        assert queue.now < row.run_after <= queue.at(min(seconds, 8))
        queue.advance(seconds)
    assert await queue.tries(job_id) == []

    assert await refuse(queue, job_id) is State.FAILED
    (last,) = await queue.tries(job_id)
    assert (last.error_class, last.error) == ("InvalidPayload", REASON)

    await queue.retry(job_id)
    assert await refuse(queue, job_id) is State.QUEUED


async def test_each_job_of_one_release_has_its_own_time(queue: Queue):
    early = await queue.add()
    await refuse(queue, early)
    late, other = await queue.add(), await queue.add()
    queue.advance(WAIT_S)
    leases = {job.id: job.lease for job in await queue.claim(free=3)}
    states = await queue.release(unknown(leases[early]), unknown(leases[late]), Release(leases[other]))
    assert states == {early: State.FAILED, late: State.QUEUED, other: State.QUEUED}


@pytest.mark.parametrize("end", ["retry", "crash", "unstarted"])
async def test_only_a_run_that_has_started_ends_the_wait(queue: Queue, end):
    job_id = await queue.add()
    await refuse(queue, job_id)
    queue.advance(WAIT_S)
    lease = await queue.claim_one(job_id)
    if end == "retry":
        await queue.finish_one(lease, Outcome.RETRY)
    elif end == "crash":
        queue.advance(LEASE_S + 1)
        await queue.sweep()
    else:
        await queue.release_one(lease, unstart_s=0.0)
    assert await refuse(queue, job_id) is (State.FAILED if end == "unstarted" else State.QUEUED)


async def test_a_lost_lease_does_not_start_the_wait(queue: Queue):
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    assert await queue.release(unknown(Lease(job_id, lease.epoch - 1))) == {}
    await queue.release_one(lease, unstart_s=0.0)
    assert await queue.release(unknown(lease)) == {}
    queue.advance(WAIT_S)
    assert await refuse(queue, job_id) is State.QUEUED
