"""The sweep: what happens to a job whose lease expires, or whose worker does not respond to a cancellation."""

import pytest

from rota.model.lease import Lease
from rota.queue.job import NewJob, Outcome, State, Swept, open_key, queued_key
from tests.conformance.endings import assert_ends_with
from tests.conformance.queues import HOLDER, LEASE_S, OTHER, Queue, claim_request

GRACE_S = 30.0


async def test_expired_lease_requeues_the_job_and_counts_the_try(queue: Queue) -> None:
    job_id = await queue.add()
    due = (await queue.row(job_id)).run_after
    lease = await queue.claim_one(job_id)
    queue.advance(LEASE_S)
    assert await queue.sweep() == []
    queue.advance(0.001)
    assert await queue.sweep() == [Swept(Lease(job_id, 1), "work", HOLDER, State.QUEUED, 1)]
    row = await queue.row(job_id)
    assert (row.state, row.tries, row.run_after, row.lease_epoch) == (State.QUEUED, 1, due, 1)
    assert (row.lease_until, row.leased_by, row.finished_at) == (None, HOLDER, None)
    assert row.last_error == f"The lease ran out: {HOLDER} wrote nothing in time"
    assert await queue.sweep() == []
    assert await queue.finish_one(lease) is None
    assert (await queue.claim_one(job_id, holder=OTHER)).epoch == 2


async def test_a_renewed_lease_is_not_swept(queue: Queue) -> None:
    lost, kept = await queue.add(), await queue.add()
    leases = [job.lease for job in await queue.claim()]
    queue.advance(LEASE_S - 1)
    await queue.renew(leases[1])
    queue.advance(2)
    assert [swept.lease.job_id for swept in await queue.sweep()] == [lost]
    assert await queue.states([lost, kept]) == [State.QUEUED, State.LEASED]


@pytest.mark.parametrize(("own", "of_kind", "tries"), [(None, 3, 3), (2, 3, 2), (5, 3, 5), (1, 3, 1)])
async def test_job_fails_when_the_lease_of_its_last_try_expires(
    queue: Queue, own: int | None, of_kind: int, tries: int
) -> None:
    job_id = await queue.add(max_tries=own)
    started = 0
    while await queue.claim(max_tries=of_kind):
        started += 1
        queue.advance(LEASE_S + 1)
        (swept,) = await queue.sweep()
    assert started == tries
    assert (swept.state, swept.tries, swept.lease) == (State.FAILED, tries, Lease(job_id, tries))
    row = await queue.row(job_id)
    assert (row.state, row.last_error, row.tries) == (State.FAILED, "The lease ran out on the last try", tries)
    assert (row.finished_at, row.lease_until) == (queue.now, None)


async def test_cancelled_job_ends_when_its_lease_expires(queue: Queue) -> None:
    """The request does not change the lease. The job ends with the lease or the grace period, whichever is first."""
    job_id = await queue.add()
    await queue.claim_one(job_id)
    until = (await queue.row(job_id)).lease_until
    queue.advance(LEASE_S - 1)
    await queue.cancel(job_id, reason="Not wanted")
    assert (await queue.row(job_id)).lease_until == until
    queue.advance(2)
    (swept,) = await queue.sweep(grace_s=GRACE_S)
    assert swept.state is State.CANCELLED
    row = await queue.row(job_id)
    assert (row.state, row.last_error, row.tries, row.finished_at) == (State.CANCELLED, "Not wanted", 1, queue.now)


async def test_unacknowledged_cancel_ends_after_the_grace_period(queue: Queue) -> None:
    job_id, other = await queue.add(), await queue.add()
    lease, _ = [job.lease for job in await queue.claim()]
    await queue.cancel(job_id)
    queue.advance(GRACE_S)
    assert await queue.sweep(grace_s=GRACE_S) == []
    await queue.renew(lease)
    queue.advance(0.001)
    (swept,) = await queue.sweep(grace_s=GRACE_S)
    assert (swept.lease, swept.state) == (lease, State.CANCELLED)
    assert await queue.states([job_id, other]) == [State.CANCELLED, State.LEASED]
    assert await queue.finish_one(lease) is None


async def test_swept_job_with_a_queued_duplicate_ends_with_it(queue: Queue) -> None:
    job_id = await queue.add(dedupe=queued_key("a"))
    await queue.claim_one(job_id)
    duplicate = await queue.add(dedupe=queued_key("a"))
    queue.advance(LEASE_S + 1)
    (swept,) = await queue.sweep()
    assert (swept.lease.job_id, swept.state) == (job_id, State.QUEUED)
    await assert_ends_with(queue, job_id, duplicate)
    assert ((await queue.row(job_id)).last_error or "").startswith("The lease ran out: here:1:aa wrote nothing")


async def test_cancel_takes_precedence_over_last_try_and_last_try_over_duplicate(queue: Queue) -> None:
    cancelled = await queue.add(dedupe=queued_key("a"), max_tries=1)
    failed = await queue.add(dedupe=queued_key("b"), max_tries=1)
    await queue.claim_one(cancelled)
    await queue.claim_one(failed, holder=OTHER)
    await queue.add(dedupe=queued_key("a"))
    await queue.add(dedupe=queued_key("b"))
    await queue.cancel(cancelled)
    queue.advance(LEASE_S + 1)
    assert {swept.lease.job_id: swept.state for swept in await queue.sweep()} == {
        cancelled: State.CANCELLED,
        failed: State.FAILED,
    }


async def test_swept_job_keeps_its_open_key(queue: Queue) -> None:
    job_id = await queue.add(dedupe=open_key("a"))
    await queue.claim_one(job_id)
    queue.advance(LEASE_S + 1)
    (swept,) = await queue.sweep()
    assert swept.state is State.QUEUED
    assert (await queue.enqueue(NewJob("work", dedupe=open_key("a")))).id == job_id


async def test_limit_takes_the_earliest_expiries_first(queue: Queue) -> None:
    early, late = await queue.add("early"), await queue.add("late")
    await queue.claim(claim_request("late", lease_s=20.0), claim_request("early", lease_s=10.0))
    queue.advance(60)
    assert [swept.lease.job_id for swept in await queue.sweep(limit=1)] == [early]
    assert [swept.lease.job_id for swept in await queue.sweep(limit=1)] == [late]


async def test_one_sweep_requeues_fails_and_cancels(queue: Queue) -> None:
    ids = [await queue.add(max_tries=1 if number % 3 == 0 else None) for number in range(9)]
    for job_id in ids:
        await queue.claim_one(job_id, holder=f"web:{job_id}")
    await queue.cancel(ids[0], ids[1])
    queue.advance(LEASE_S + 1)
    swept = await queue.sweep()
    assert [each.lease.job_id for each in swept] == ids
    expected = [State.FAILED if number % 3 == 0 else State.QUEUED for number in range(9)]
    expected[:2] = [State.CANCELLED, State.CANCELLED]
    assert [each.state for each in swept] == expected == await queue.states(ids)


async def test_swept_job_can_be_claimed_at_once(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work") for _ in range(5)])
    await queue.claim(holder=OTHER)
    queue.advance(LEASE_S + 1)
    await queue.sweep()
    assert len(await queue.claim()) == 5


async def test_disowned_claim_counts_no_try(queue: Queue) -> None:
    known = await queue.add()
    lease = await queue.claim_one(known)
    lost = await queue.add(max_tries=1)
    lost_lease = await queue.claim_one(lost)
    others = await queue.add()
    await queue.claim_one(others, holder=OTHER)
    assert await queue.disown(known) == 1
    assert await queue.states([known, lost, others]) == [State.LEASED] * 3
    assert await queue.renew(lease, lost_lease) == {known: False}
    assert await queue.sweep() == [Swept(lost_lease, "work", HOLDER, State.QUEUED, 0)]
    assert (await queue.row(lost)).tries == 0


async def test_late_disown_leaves_newer_leases_alone(queue: Queue) -> None:
    requested_at = queue.now
    queue.advance(1)
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    assert await queue.disown(before=requested_at) == 0
    assert await queue.renew(lease) == {job_id: False}


async def test_repeated_disown_subtracts_only_one_try(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.finish_one(await queue.claim_one(job_id), Outcome.RETRY)
    await queue.claim_one(job_id)
    assert [await queue.disown(), await queue.disown()] == [1, 0]
    assert (await queue.row(job_id)).tries == 1


async def test_released_last_try_does_not_count(queue: Queue) -> None:
    job_id = await queue.add(max_tries=1)
    await queue.release_one(await queue.claim_one(job_id))
    lease = await queue.claim_one(job_id)
    assert await queue.finish_one(lease, Outcome.DONE) is State.DONE
