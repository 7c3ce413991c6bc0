"""Cancellation: a queued job ends at once, and the worker of a running job is asked to stop it."""

from rota.queue.job import NewJob, State, open_key, queued_key
from tests.conformance.queues import HOLDER, LEASE_S, OTHER, UNKNOWN_ID, Queue


async def test_a_queued_job_is_cancelled_at_once(queue: Queue) -> None:
    job_id = await queue.add(payload='{"n": 1}', run_after=queue.at(3600))
    assert await queue.cancel(job_id, reason="Not wanted") == {job_id: State.CANCELLED}
    row = await queue.row(job_id)
    assert (row.state, row.last_error, row.finished_at) == (State.CANCELLED, "Not wanted", queue.now)
    assert (row.payload, row.tries, row.lease_epoch, row.cancel_asked_at) == ('{"n": 1}', 0, 0, None)
    queue.advance(7200)
    assert await queue.claim() == []


async def test_cancelling_a_running_job_marks_it_and_keeps_its_lease(queue: Queue) -> None:
    job_id = await queue.add()
    lease = await queue.claim_one(job_id)
    queue.advance(10)
    assert await queue.cancel(job_id, reason="Not wanted") == {job_id: State.LEASED}
    row = await queue.row(job_id)
    assert (row.state, row.cancel_asked_at, row.last_error) == (State.LEASED, queue.now, "Not wanted")
    assert (row.lease_until, row.heartbeat_at) == (queue.at(LEASE_S - 10), queue.at(-10))
    assert await queue.renew(lease) == {job_id: True}


async def test_repeated_cancel_changes_nothing(queue: Queue) -> None:
    job_id = await queue.add()
    await queue.claim_one(job_id)
    await queue.cancel(job_id, reason="First")
    before = await queue.row(job_id)
    queue.advance(10)
    assert await queue.cancel(job_id, reason="Second") == {job_id: State.LEASED}
    row = await queue.row(job_id)
    assert (row.cancel_asked_at, row.last_error) == (before.cancel_asked_at, "First")


async def test_cancel_does_not_change_finished_or_unknown_jobs(queue: Queue) -> None:
    done = await queue.add()
    await queue.finish_one(await queue.claim_one(done))
    cancelled = await queue.add()
    await queue.cancel(cancelled)
    before = await queue.rows()
    assert await queue.cancel(done, cancelled, UNKNOWN_ID) == {}
    assert await queue.rows() == before


async def test_many_jobs_are_cancelled_in_one_call(queue: Queue) -> None:
    ids = [await queue.add() for _ in range(6)]
    await queue.claim(free=3)
    states = await queue.cancel(*reversed(ids), ids[0], UNKNOWN_ID)
    assert states == dict(zip(ids, [State.LEASED] * 3 + [State.CANCELLED] * 3, strict=True))


async def test_a_cancelled_job_frees_its_key(queue: Queue) -> None:
    for key in (open_key("a"), queued_key("b")):
        await queue.cancel(await queue.add(dedupe=key))
        assert (await queue.enqueue(NewJob("work", dedupe=key))).created


async def test_each_worker_gets_one_notification(queue: Queue) -> None:
    await queue.listen()
    ids = [await queue.add() for _ in range(5)]
    await queue.claim(free=2)
    await queue.claim(free=2, holder=OTHER)
    await queue.cancel(*ids)
    assert await queue.notifications() == [f"!{HOLDER}", f"!{OTHER}"]
    await queue.cancel(ids[0])
    assert await queue.notifications() == [f"!{HOLDER}"]
    await queue.cancel(ids[4])
    assert await queue.notifications() == []
