"""The claim of a chunk task: which jobs share a call, when they stop waiting, and how limits and sweeps count them."""

import pytest
from msgspec import structs

from rota.model.ids import JobId
from rota.queue.job import ChunkClaim, ClaimedJob, ClaimRequest, Conditions, NewJob, Outcome, Release, State
from rota.queue.limits import NO_LIMITS, Chunking, Limits, Rate, last_turn
from rota.queue.pause import PauseScope
from tests.conformance.queues import HOLDER, LEASE_S, MAX_TRIES, Queue


async def claim(queue: Queue, *, size=3, wait_s=0.0, free=100, limits=NO_LIMITS, **options) -> ChunkClaim:
    request = ClaimRequest("work", free, LEASE_S, MAX_TRIES, limits=limits, chunking=Chunking(size, wait_s), **options)
    return await queue.call("claim_chunks", request, holder=HOLDER, now=queue.now)


async def chunks(queue: Queue, **options) -> list[list[JobId]]:
    return [[job.id for job in first._chunk] for first in (await claim(queue, **options)).jobs]


async def one_chunk(queue: Queue, **options) -> tuple[ClaimedJob, ...]:
    (first,) = (await claim(queue, free=1, **options)).jobs
    return first._chunk


async def add(queue: Queue, count: int, **options) -> list[JobId]:
    return sorted(job.id for job in await queue.enqueue_many([NewJob("work", **options)] * count))


async def test_each_job_of_a_chunk_gets_an_ordinary_lease(queue: Queue) -> None:
    ids = [await queue.add(tenant="a", max_tries=7), await queue.add(tenant="a")]
    await queue.add("other", tenant="a")
    await queue.add(tenant="a", delay_s=60)
    (first,) = (await claim(queue)).jobs
    assert first._chunk[0] == structs.replace(first, _chunk=None)
    facts = [(job.id, job.lease.epoch, job.tries, job.max_tries, job._chunk) for job in first._chunk]
    assert facts == [(ids[0], 1, 1, 7, None), (ids[1], 1, 1, MAX_TRIES, None)]
    row = await queue.row(ids[1])
    assert (row.state, row.leased_by) == (State.LEASED, HOLDER)
    assert (row.started_at, row.heartbeat_at, row.lease_until) == (queue.now, queue.now, queue.at(LEASE_S))
    assert await claim(queue) == ChunkClaim([])


async def test_slot_gets_the_next_job_and_the_following_ones_of_its_tenant(queue: Queue) -> None:
    ids = [await queue.add(tenant=tenant) for tenant in ["b", None, "a", "b", None, "b", "b", "a", None, None]]
    assert await chunks(queue, free=2) == [[ids[0], ids[3], ids[5]], [ids[1], ids[4], ids[8]]]
    assert await chunks(queue) == [[ids[2], ids[7]], [ids[6]], [ids[9]]]


@pytest.mark.parametrize("tenant", [None, "a"])
async def test_chunk_is_filled_by_priority_and_then_by_age(queue: Queue, tenant) -> None:
    ids = [await queue.add(tenant=tenant, priority=priority) for priority in [0, 5, -1, 9, 0, 0, 5, 0]]
    assert await chunks(queue, lowest=10) == []
    assert await chunks(queue, size=2, lowest=5) == [[ids[3], ids[1]], [ids[6], ids[0]]]
    assert await chunks(queue) == [[ids[4], ids[5], ids[7]], [ids[2]]]


@pytest.mark.parametrize("limits", [NO_LIMITS, Limits(fair=True)])
async def test_chunk_has_no_job_that_may_not_start(queue: Queue, limits) -> None:
    await queue.add(tenant="paused")
    await queue.call("pause", PauseScope.TENANT, "paused", paused_by="me", now=queue.now)
    first = await queue.add()
    await queue.add(conditions=Conditions(order_key="not admitted"))
    await queue.add(conditions=Conditions(expires_s=1))
    last = await queue.add()
    queue.advance(2)
    assert await chunks(queue, limits=limits) == [[first, last]]


@pytest.mark.parametrize("last", [[{}], [{}, {"max_tries": 1}], [{"conditions": Conditions(expires_s=99)}, {}]])
async def test_only_full_chunks_of_new_jobs_are_prefetched(queue: Queue, last) -> None:
    ids = await add(queue, 6)
    for options in last:
        await queue.add(**options)
    assert await chunks(queue, size=2, free=1, prefetch=1) == [ids[:2], ids[2:4]]
    assert await chunks(queue, size=2, free=0, prefetch=5) == [ids[4:]]
    assert [(await queue.row(one)).heartbeat_at < queue.now for one in ids] == [False] * 2 + [True] * 4


# Waiting for more jobs


@pytest.mark.parametrize("limits", [NO_LIMITS, Limits(fair=True)])
async def test_chunk_waits_until_it_is_full_or_its_oldest_job_has_waited(queue: Queue, limits) -> None:
    full = await add(queue, 3, tenant="a")
    oldest = await queue.add(tenant="a", priority=-1)
    reply = await claim(queue, wait_s=10, limits=limits)
    assert ([job.id for job in reply.jobs], reply.ripens_in_s) == (full[:1], pytest.approx(10))
    queue.advance(6)
    newest = await queue.add(tenant="a")
    assert await claim(queue, wait_s=10, limits=limits) == ChunkClaim([], pytest.approx(3.999))
    queue.advance(3.999)
    assert await chunks(queue, wait_s=10, limits=limits) == [[newest, oldest]]


@pytest.mark.parametrize("limits", [NO_LIMITS, Limits(fair=True)])
async def test_waiting_tenants_block_no_other(queue: Queue, limits) -> None:
    overdue = await queue.add(tenant="y", priority=-1)
    queue.advance(8)
    await queue.add(tenant="x", priority=-1)
    queue.advance(3)
    await queue.enqueue_many([NewJob("work", tenant=tenant) for tenant in [None, *map(str, range(120))]])
    full = await add(queue, 3, tenant="z")
    reply = await claim(queue, wait_s=10, limits=limits)
    assert ([job.id for job in reply.jobs], reply.ripens_in_s) == ([full[0], overdue], pytest.approx(6.998))


async def test_job_does_not_wait_until_near_its_deadline(queue: Queue) -> None:
    ids = [await queue.add(), await queue.add(conditions=Conditions(expires_s=12))]
    assert await chunks(queue, wait_s=2) == []
    assert await chunks(queue, wait_s=10) == [ids]


# Splitting


@pytest.mark.parametrize("limits", [NO_LIMITS, Limits(fair=True)])
async def test_split_jobs_stay_among_themselves_and_do_not_wait(queue: Queue, limits) -> None:
    split = await add(queue, 5)
    jobs = await one_chunk(queue, size=5)
    await queue.add(priority=1)
    await queue.release(*(Release(job.lease, chunk_max=most) for job, most in zip(jobs, [2, 1, 2, 2, 9], strict=True)))
    expected = [[split[0], split[2]], [split[1]], [split[3]], [split[4]]]
    assert await chunks(queue, size=5, wait_s=60, limits=limits) == expected


@pytest.mark.parametrize("limits", [NO_LIMITS, Limits(fair=True)])
async def test_split_job_starts_behind_several_waiting_tenants(queue: Queue, limits) -> None:
    split = await queue.add(tenant="c")
    (job,) = await one_chunk(queue)
    await queue.release_one(job.lease, chunk_max=2)
    for tenant in "abcd":
        await queue.add(tenant=tenant, priority=1)
    assert await chunks(queue, wait_s=60, limits=limits) == [[split]]


async def test_chunk_max_lasts_until_the_job_starts_afresh(queue: Queue) -> None:
    ids = await add(queue, 2)
    await queue.release(*(Release(job.lease, chunk_max=1) for job in await one_chunk(queue)))
    for outcome in (None, Outcome.RETRY, Outcome.AGAIN):
        for job in await one_chunk(queue) + await one_chunk(queue):
            await (queue.finish_one(job.lease, outcome) if outcome else queue.release_one(job.lease))
    jobs = await one_chunk(queue)
    assert [job.id for job in jobs] == ids

    await queue.release(*(Release(job.lease, chunk_max=1) for job in jobs))
    await queue.cancel(*ids)
    await queue.retry_many(*ids)
    assert await chunks(queue) == [ids]


async def test_lost_chunk_is_halved_without_a_try_until_a_job_is_alone(queue: Queue) -> None:
    ids = await add(queue, 5, max_tries=1)
    for size, crashes in [(5, None), (3, 1), (2, 2)]:
        jobs = await one_chunk(queue, size=10)
        assert [(job.tries, job.crashes, job.solo_crashes) for job in jobs] == [(1, crashes, None)] * size
        await queue.call("record_start", jobs[0].lease, solo=True)
        queue.advance(LEASE_S + 1)
        assert [(one.state, one.tries) for one in await queue.sweep(strict=["work"])] == [(State.QUEUED, 0)] * size
    assert await chunks(queue, free=1) == [ids[:1]]
    queue.advance(LEASE_S + 1)
    assert [one.state for one in await queue.sweep(strict=["work"])] == [State.FAILED]


async def test_chunk_whose_claim_was_lost_stays_whole_and_keeps_its_earlier_tries(queue: Queue) -> None:
    await add(queue, 2)
    for job in await one_chunk(queue):
        await queue.finish_one(job.lease, Outcome.RETRY)
    await one_chunk(queue)
    await queue.disown()
    await queue.sweep()
    assert [job.tries for job in await one_chunk(queue)] == [2, 2]


@pytest.mark.parametrize("is_swept", [False, True])
async def test_job_counts_alone_once_its_task_is_an_ordinary_one(queue: Queue, is_swept) -> None:
    await add(queue, 3, max_tries=1)
    jobs = await one_chunk(queue)
    queue.advance(LEASE_S + 1)
    await (queue.sweep() if is_swept else queue.release(*(Release(job.lease) for job in jobs)))
    request = ClaimRequest("work", 2, LEASE_S, MAX_TRIES, limits=Limits(fleet=2))
    for expected in (2, 0):
        assert len(await queue.call("claim_turns", [request], holder=HOLDER, now=queue.now)) == expected
    queue.advance(LEASE_S + 1)
    assert [one.state for one in await queue.sweep(strict=["work"])] == [State.FAILED] * 2


# Limits


@pytest.mark.parametrize("limits", [Limits(fleet=2), Limits(tenant=2)])
async def test_limit_counts_a_call_until_its_last_job_has_ended(queue: Queue, limits) -> None:
    await add(queue, 15, tenant="a")
    jobs = await one_chunk(queue, limits=limits)
    assert len(await chunks(queue, limits=limits)) == 1
    for job in jobs:
        assert await chunks(queue, limits=limits) == []
        await queue.finish_one(job.lease)
    assert len(await chunks(queue, limits=limits)) == 1


async def test_job_that_has_left_its_call_counts_as_another(queue: Queue) -> None:
    await add(queue, 9)
    limits = Limits(fleet=2)
    first, *_ = await one_chunk(queue, limits=limits)
    await queue.release_one(first.lease)
    assert (await one_chunk(queue, limits=limits))[0].id == first.id
    assert await chunks(queue, limits=limits) == []


async def test_tenants_take_turns_by_chunk(queue: Queue) -> None:
    for tenant, count in [("c", 9), ("b", 3), (None, 9), ("a", 9)]:
        await add(queue, count, tenant=tenant)
    served, after = [], "a"
    for free in (1, 1, 1, 1, 1, 3):
        tenants = [job.tenant for job in (await claim(queue, free=free, limits=Limits(fair=True), after=after)).jobs]
        served.append(set(tenants))
        after = last_turn(tenants, after=after)
    assert served == [{"b"}, {"c"}, {None}, {"a"}, {"c"}, {None, "a", "c"}]


async def test_tenant_limit_holds_back_only_its_tenant(queue: Queue) -> None:
    for tenant in ("a", "b", None):
        await add(queue, 9, tenant=tenant)
    jobs = (await claim(queue, limits=Limits(tenant=2))).jobs
    assert [job.tenant for job in jobs] == ["a", "a", "b", "b", None, None, None]


async def test_rate_counts_calls_and_further_starts(queue: Queue) -> None:
    await add(queue, 30)
    rate = Rate(4, 3600)
    assert len(await chunks(queue, free=2, limits=Limits(rate=rate))) == 2
    assert await queue.call("take_start", "work", rate, now=queue.now)
    assert len(await chunks(queue, limits=Limits(rate=rate))) == 1
    assert not await queue.call("take_start", "work", rate, now=queue.now)
    assert await queue.call("take_start", "other", rate, now=queue.now)
    queue.advance(3700)
    assert len(await chunks(queue, limits=Limits(rate=rate))) == 4


async def test_only_a_whole_unstarted_chunk_refunds_its_start(queue: Queue) -> None:
    await add(queue, 30)
    limits = Limits(rate=Rate(3, 3600))
    whole, part, _ = (await claim(queue, limits=limits)).jobs
    await queue.release(*(Release(job.lease, unstart_s=3600) for job in whole._chunk + part._chunk[:2]))
    assert len(await chunks(queue, limits=limits)) == 1
