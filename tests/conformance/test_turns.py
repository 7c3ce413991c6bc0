"""Fleet limits, tenant limits, round-robin among tenants, and rate limits."""

import pytest

from rota.model.ids import JobId
from rota.queue.job import ClaimedJob, ClaimRequest, Conditions, NewJob, Outcome, Release, State
from rota.queue.limits import Limits, Rate, last_turn
from tests.conformance.queues import HOLDER, LEASE_S, MAX_TRIES, OTHER, Queue


async def claim_turns(
    queue: Queue, limits: Limits, *, free: int = 100, after: str | None = None, **options: object
) -> list[ClaimedJob]:
    ask = ClaimRequest("work", free, LEASE_S, MAX_TRIES, limits=limits, after=after)
    claimed: list[ClaimedJob] = await queue.call("claim_turns", [ask], now=queue.now, **{"holder": HOLDER, **options})
    return claimed


def tenants(jobs: list[ClaimedJob]) -> list[str | None]:
    return sorted((job.tenant for job in jobs), key=str)


async def test_claim_turns_writes_the_same_lease_as_claim(queue: Queue) -> None:
    job_id = await queue.add(tenant="a", priority=4, max_tries=7)
    (job,) = await claim_turns(queue, Limits(fair=True))
    assert (job.id, job.lease.epoch, job.tries, job.max_tries, job.tenant, job.priority) == (job_id, 1, 1, 7, "a", 4)
    row = await queue.row(job_id)
    assert (row.state, row.leased_by, row.lease_epoch, row.tries) == (State.LEASED, HOLDER, 1, 1)
    assert (row.started_at, row.heartbeat_at, row.lease_until) == (queue.now, queue.now, queue.at(LEASE_S))
    assert await claim_turns(queue, Limits(fair=True)) == []


# Fleet limits


async def test_fleet_limit_caps_running_jobs(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", tenant="a") for _ in range(10)])
    limits = Limits(fleet=3)
    first = await claim_turns(queue, limits, free=2)
    assert len(first) == 2
    assert len(await claim_turns(queue, limits, holder=OTHER)) == 1
    assert await claim_turns(queue, limits) == []
    await queue.finish_one(first[0].lease)
    assert len(await claim_turns(queue, limits)) == 1
    await queue.release_one(first[1].lease)
    assert len(await claim_turns(queue, limits)) == 1


async def test_expired_lease_does_not_count_towards_a_limit(queue: Queue) -> None:
    """If the workers that hold all slots die, the capacity returns when their leases expire, without a sweep."""
    await queue.enqueue_many([NewJob("work", tenant="a") for _ in range(8)])
    limits = Limits(fleet=2, tenant=2)
    lost = await claim_turns(queue, limits)
    queue.advance(LEASE_S - 1)
    assert await claim_turns(queue, limits) == []
    await queue.renew(lost[0].lease)
    queue.advance(1)
    assert len(await claim_turns(queue, limits)) == 1
    assert await queue.renew(lost[1].lease) == {}
    queue.advance(LEASE_S)
    assert len(await claim_turns(queue, limits)) == 2


async def test_job_reclaimed_without_limits_is_not_counted(queue: Queue) -> None:
    """A worker whose application gives the kind no limits uses the plain claim, and its jobs are not counted."""
    job_id = await queue.add(tenant="a")
    (first,) = await claim_turns(queue, Limits(tenant=1))
    assert await queue.finish_one(first.lease, Outcome.FAILED) == State.FAILED
    await queue.call("retry", job_id, now=queue.now)
    await queue.claim_one(job_id)
    await queue.add(tenant="a")
    assert len(await claim_turns(queue, Limits(tenant=1))) == 1


async def test_fleet_limit_keeps_the_queue_order(queue: Queue) -> None:
    low = await queue.add(tenant="a")
    high = await queue.add(tenant="b", priority=5)
    old = await queue.add(tenant="a", run_after=queue.at(-60))
    claimed = [job.id for _ in range(3) for job in await claim_turns(queue, Limits(fleet=3), free=1)]
    assert claimed == [high, old, low]


async def test_future_job_reserves_no_slot_or_turn(queue: Queue) -> None:
    await queue.add(tenant="a", priority=9, delay_s=86_400)
    await queue.add(tenant="b", priority=9, delay_s=86_400)
    due = {await queue.add(tenant=tenant) for tenant in ("a", "a", "b")}
    for limits in (Limits(fleet=3), Limits(fair=True), Limits(tenant=2)):
        claimed = await claim_turns(queue, limits)
        assert {job.id for job in claimed} == due, limits
        for job in claimed:
            await queue.release_one(job.lease)


async def test_claim_turns_respects_the_lowest_priority(queue: Queue) -> None:
    ids = [await queue.add(tenant="a", priority=priority) for priority in (-3, 0, 4, 5)]
    for limits in (Limits(fleet=9), Limits(fair=True)):
        ask = ClaimRequest("work", 9, LEASE_S, MAX_TRIES, lowest=4, limits=limits)
        claimed = await queue.call("claim_turns", [ask], holder=HOLDER, now=queue.now)
        assert [job.id for job in claimed] == [ids[3], ids[2]]
        for job in claimed:
            await queue.release_one(job.lease)


# Round-robin


async def test_each_tenant_has_its_turn(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", tenant="a") for _ in range(50)])
    await queue.enqueue_many([NewJob("work", tenant=tenant) for tenant in ("b", "c", "c")])
    limits = Limits(fair=True)
    assert tenants(await claim_turns(queue, limits, free=3)) == ["a", "b", "c"]
    assert tenants(await claim_turns(queue, limits, free=4, after="c")) == ["a", "a", "a", "c"]


async def test_new_tenant_does_not_wait_for_anothers_backlog(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", tenant="a", priority=9) for _ in range(200)])
    limits, last = Limits(fair=True), None
    for _ in range(3):
        (job,) = await claim_turns(queue, limits, free=1, after=last)
        last = last_turn([job.tenant], after=last)
    await queue.add(tenant="z")
    (job,) = await claim_turns(queue, limits, free=1, after=last)
    assert job.tenant == "z"


async def test_tenants_take_turns_across_queues(queue: Queue) -> None:
    many = [NewJob("work", tenant="a", conditions=Conditions(queue=f"queue{number}")) for number in range(20)]
    await queue.enqueue_many([*many, *[NewJob("work", tenant="b")] * 3])
    assert tenants(await claim_turns(queue, Limits(fair=True), free=6)) == list("aaabbb")


async def test_round_robin_continues_after_the_last_tenant(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", tenant=tenant) for tenant in ("b", "d", "f") for _ in range(2)])
    limits = Limits(fair=True)
    seen: list[str | None] = []
    last: str | None = "c"
    for _ in range(6):
        (job,) = await claim_turns(queue, limits, free=1, after=last)
        last = last_turn([job.tenant], after=last)
        seen.append(job.tenant)
    assert seen == ["d", "f", "b", "d", "f", "b"]
    assert await claim_turns(queue, limits, free=1, after=last) == []


async def test_jobs_without_a_tenant_have_a_turn_of_their_own(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", tenant=tenant) for tenant in ("a", None, "", "b", None)])
    limits = Limits(fair=True, tenant=1)
    assert [job.tenant or None for job in await claim_turns(queue, limits, free=1, after="b")] == [None]
    assert [job.tenant or None for job in await claim_turns(queue, limits, free=1, after=None)] == ["a"]
    left = [job.tenant or None for job in await claim_turns(queue, limits, free=9, after="a")]
    assert sorted(left, key=str) == [None, None, "b"]


async def test_within_a_tenant_the_order_is_that_of_the_queue(queue: Queue) -> None:
    low = await queue.add(tenant="a")
    high = await queue.add(tenant="a", priority=5)
    old = await queue.add(tenant="a", run_after=queue.at(-60))
    assert [(await claim_turns(queue, Limits(fair=True), free=1))[0].id for _ in range(3)] == [high, old, low]


async def test_remaining_slots_are_shared_equally(queue: Queue) -> None:
    sizes = {"a": 40, "b": 3, "c": 40}
    await queue.enqueue_many([NewJob("work", tenant=name) for name, size in sizes.items() for _ in range(size)])
    taken = tenants(await claim_turns(queue, Limits(fair=True), free=31))
    assert len(taken) == 31
    assert taken.count("b") == 3
    assert abs(taken.count("a") - taken.count("c")) <= 1


# Tenant limits


async def test_tenant_limit_caps_each_tenants_running_jobs(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", tenant=tenant) for tenant in ("a", "b", None) for _ in range(5)])
    limits = Limits(tenant=2)
    first = await claim_turns(queue, limits, free=3, after="b")
    assert len(first) == 3
    rest = await claim_turns(queue, limits)
    assert [tenants([*first, *rest]).count(tenant) for tenant in ("a", "b", None)] == [2, 2, 5]
    assert await claim_turns(queue, limits, holder=OTHER) == []
    done = next(job for job in [*first, *rest] if job.tenant == "b")
    await queue.finish_one(done.lease)
    assert tenants(await claim_turns(queue, limits, holder=OTHER)) == ["b"]


async def test_a_tenant_at_its_limit_does_not_keep_others_out(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", tenant="a", priority=9) for _ in range(1200)])
    limits = Limits(tenant=1)
    assert tenants(await claim_turns(queue, limits)) == ["a"]
    await queue.add(tenant="b")
    assert tenants(await claim_turns(queue, limits)) == ["b"]


async def test_fleet_and_tenant_limits_apply_together(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work", tenant=name) for name in "abcd" for _ in range(5)])
    limits = Limits(fleet=5, tenant=2)
    claimed = await claim_turns(queue, limits)
    assert len(claimed) == 5
    assert max(tenants(claimed).count(name) for name in "abcd") == 2


# Rate limits


async def starts(queue: Queue, rate: Rate, **options: object) -> int:
    return len(await claim_turns(queue, Limits(rate=rate), **options))  # type: ignore[arg-type]


async def test_rate_limit_caps_starts_per_window(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work") for _ in range(60)])
    rate = Rate(10, per_s=60)
    assert await starts(queue, rate, free=6) == 6
    queue.advance(30)
    assert await starts(queue, rate) == 4
    queue.advance(29)
    assert await starts(queue, rate) == 0
    queue.advance(3)  # the first six starts have left the window
    assert await starts(queue, rate) == 6
    queue.advance(30)
    assert await starts(queue, rate) == 4
    queue.advance(600)
    assert await starts(queue, rate) == 10
    assert await starts(queue, rate, holder=OTHER) == 0


async def test_rate_limit_holds_in_every_sliding_window(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work") for _ in range(80)])
    rate, started = Rate(7, per_s=10), []
    for _ in range(150):
        queue.advance(0.3)
        started += [queue.now] * await starts(queue, rate, free=2)
    for first in started:
        assert sum(1 for other in started if 0 <= (other - first).total_seconds() < 10) <= 7
    assert len(started) > 24  # nearly seven in each of 4.5 windows


async def test_job_released_before_starting_is_refunded(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work") for _ in range(9)])
    limits = Limits(rate=Rate(4, per_s=60))
    claimed = await claim_turns(queue, limits)
    queue.advance(5)
    assert await claim_turns(queue, limits) == []
    released = [Release(job.lease, unstart_s=60.0) for job in claimed[:2]] + [Release(claimed[2].lease)]
    await queue.release(*released)
    assert len(await claim_turns(queue, limits)) == 2


async def test_start_is_refunded_only_once(queue: Queue) -> None:
    await queue.enqueue_many([NewJob("work") for _ in range(9)])
    limits = Limits(rate=Rate(4, per_s=60))
    leases = [job.lease for job in await claim_turns(queue, limits)]
    for _ in range(2):
        await queue.call("unstart", leases[:1], per_s=60.0)
    assert len(await claim_turns(queue, limits)) == 1
    assert (await queue.row(leases[0].job_id)).state is State.LEASED
    assert await queue.finish_one(leases[0], Outcome.DONE) is State.DONE


async def test_refunding_an_uncounted_start_adds_no_capacity(queue: Queue) -> None:
    """The kind had no rate when the job was claimed."""
    await queue.enqueue_many([NewJob("work") for _ in range(9)])
    (claimed,) = await queue.call("claim", [ClaimRequest("work", 1, LEASE_S, MAX_TRIES)], holder=HOLDER, now=queue.now)
    assert await queue.call("unstart", [claimed.lease], per_s=60.0) == [claimed.id]
    assert len(await claim_turns(queue, Limits(rate=Rate(4, per_s=60)))) == 4


async def test_kinds_have_rates_of_their_own(queue: Queue) -> None:
    await queue.enqueue_many([NewJob(kind) for kind in ("work", "play") for _ in range(3)])
    asks = [ClaimRequest(kind, 9, LEASE_S, MAX_TRIES, limits=Limits(rate=Rate(2))) for kind in ("work", "play")]
    claimed = await queue.call("claim_turns", asks, holder=HOLDER, now=queue.now)
    assert sorted(job.kind for job in claimed) == ["play", "play", "work", "work"]


# The lowest priority of a plain claim


async def test_a_claim_takes_no_job_below_the_lowest_priority(queue: Queue) -> None:
    ids: list[JobId] = [await queue.add(priority=priority) for priority in (-3, 0, 4, 5)]
    claimed = await queue.call(
        "claim", [ClaimRequest("work", 9, LEASE_S, MAX_TRIES, lowest=4)], holder=HOLDER, now=queue.now
    )
    assert [job.id for job in claimed] == [ids[3], ids[2]]


@pytest.mark.parametrize("lowest", [None, -(2**31), 2**31 - 1])
async def test_lowest_priority_accepts_extreme_values(queue: Queue, lowest: int | None) -> None:
    await queue.add(priority=2**31 - 1)
    claimed = await queue.call(
        "claim", [ClaimRequest("work", 9, LEASE_S, MAX_TRIES, lowest=lowest)], holder=HOLDER, now=queue.now
    )
    assert len(claimed) == 1
