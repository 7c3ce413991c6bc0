"""Repairs after the database's clock was set back: nothing waits for it to catch up, and no lease is shortened."""

from datetime import timedelta

from rota.queue.fleet.liveness import LIVE_S
from rota.queue.job import ClaimRequest, NewJob, Outcome, State
from rota.queue.limits import Limits, Rate
from tests.conformance.queues import HOLDER, LEASE_S, MAX_TRIES, OTHER, Queue
from tests.conformance.test_servers import HERE, THERE, serve, servers

HOUR_S = 3600.0


async def set_back(queue: Queue, seconds: float = HOUR_S) -> tuple[int, int]:
    queue.now -= timedelta(seconds=seconds)
    repaired: tuple[int, int] = await queue.call("set_back", now=queue.now)
    return repaired


async def test_lease_from_the_future_restarts_now(queue: Queue) -> None:
    job_id = await queue.add()
    queue.advance(HOUR_S)
    lease = await queue.claim_one(job_id, lease_s=20.0)
    assert await set_back(queue) == (1, 0)
    row = await queue.row(job_id)
    assert (row.state, row.leased_by, row.heartbeat_at, row.lease_until) == (
        State.LEASED,
        HOLDER,
        queue.now,
        queue.at(20.0),
    )
    queue.advance(19.0)
    assert await queue.sweep() == [], "the lease keeps its full length"
    assert await queue.renew(lease, lease_s=20.0) == {job_id: False}
    queue.advance(21.0)
    assert [swept.lease for swept in await queue.sweep()] == [lease]


async def test_lease_within_the_tolerance_is_unchanged(queue: Queue) -> None:
    job_id = await queue.add()
    queue.advance(4.0)
    await queue.claim_one(job_id)
    heartbeat_at = queue.now
    assert await set_back(queue, 4.0) == (0, 0), "concurrent statements may differ by this much"
    assert (await queue.row(job_id)).heartbeat_at == heartbeat_at


async def test_job_enqueued_without_a_delay_becomes_due(queue: Queue) -> None:
    queue.advance(HOUR_S)
    date = queue.at(9.0)
    at_once, delayed, dated, other = [
        job.id
        for job in await queue.enqueue_many(
            [NewJob("work"), NewJob("work", delay_s=60.0), NewJob("work", run_after=date), NewJob("other")]
        )
    ]
    taken = await queue.claim_one(other, kind="other")
    assert await set_back(queue) == (1, 1)
    assert [job.id for job in await queue.claim(kind="work")] == [at_once]
    assert (await queue.row(delayed)).run_after == queue.at(HOUR_S + 60.0)
    assert (await queue.row(dated)).run_after == date
    assert await queue.finish_one(taken) is State.DONE


async def test_requeued_job_keeps_its_due_time(queue: Queue) -> None:
    job_id = await queue.add()
    queue.advance(HOUR_S)
    lease = await queue.claim_one(job_id)
    await queue.finish_one(lease, Outcome.RETRY, wait_s=30.0)
    assert await set_back(queue) == (0, 0)
    assert (await queue.row(job_id)).run_after == queue.at(HOUR_S + 30.0)


async def test_future_starts_stop_counting_towards_the_rate(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work") for _ in range(6)])
    rate_limited = ClaimRequest("work", 100, LEASE_S, MAX_TRIES, limits=Limits(rate=Rate(2, 60.0)))

    async def started() -> int:
        return len(await queue.call("claim_turns", [rate_limited], holder=HOLDER, now=queue.now))

    queue.advance(HOUR_S)
    assert await started() == 2
    queue.now -= timedelta(seconds=HOUR_S)
    assert await started() == 0
    assert await set_back(queue, 0.0) == (2, 0)
    assert await started() == 2


async def test_worker_last_seen_in_the_future_stops_being_live(queue: Queue) -> None:
    await serve(queue, HERE)
    queue.advance(300.0)
    await serve(queue, THERE)
    await set_back(queue, 300.0)
    seen = {row.holder: row.seen_at for row in await servers(queue)}
    assert seen == {HOLDER: queue.now, OTHER: queue.now}
    queue.advance(LIVE_S + 1)
    assert not any(row.live for row in await servers(queue))
