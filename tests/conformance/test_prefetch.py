"""Claiming jobs beyond the free slots: which jobs qualify, and when their tries count."""

import pytest
from msgspec import structs

from rota.queue.claims.claim_cursor import ClaimCursor
from rota.queue.job import ClaimRequest, Conditions, NewJob, Outcome, State, queued_key
from rota.queue.pause import PauseScope
from rota.worker.claiming.prefetch import give_back
from tests.conformance.queues import HOLDER, LEASE_S, OTHER
from tests.conformance.test_start_conditions import admit


def request(*, free, prefetch, kind="work", max_tries=3):
    return ClaimRequest(kind, free, LEASE_S, max_tries, prefetch=prefetch)


async def claimed_ids(queue, *requests, **options):
    return [job.id for job in await queue.claim(*requests, **options)]


async def tries_after_a_crash(queue, ids):
    queue.advance(2 * LEASE_S)
    assert {swept.state for swept in await queue.sweep()} == {State.QUEUED}
    return [(await queue.row(job_id)).tries for job_id in ids]


async def test_prefetching_continues_in_queue_order(queue):
    low, middle, high, higher = [await queue.add(priority=priority) for priority in (0, 1, 5, 9)]
    assert await claimed_ids(queue, request(free=1, prefetch=2)) == [higher, high, middle]
    assert await claimed_ids(queue, request(free=0, prefetch=2)) == [low]


async def test_a_prefetched_job_is_leased_like_any_other(queue):
    await queue.enqueue_many([NewJob("work", '{"n": 1}', tenant="org", priority=4, trace="t", timeout_s=5.0)] * 2)
    (plain,) = await queue.claim(request(free=1, prefetch=0))
    (prefetched,) = await queue.claim(request(free=0, prefetch=1))
    assert structs.replace(prefetched, lease=plain.lease) == plain
    row = await queue.row(prefetched.id)
    assert (row.state, row.leased_by, row.lease_epoch, row.lease_until) == (State.LEASED, HOLDER, 1, queue.at(LEASE_S))


async def test_prefetching_skips_future_jobs_paused_tenants_and_jobs_before_the_cursor(queue):
    await queue.add(run_after=queue.at(-100))
    await queue.add(delay_s=100)
    await queue.add(tenant="paused")
    due = await queue.add()
    await queue.call("pause", PauseScope.TENANT, "paused", paused_by="test")
    marks = [ClaimCursor("work", 0, age_s=10.0)]
    jobs = await queue.call("claim", [request(free=0, prefetch=9)], holder=HOLDER, marks=marks)
    assert [job.id for job in jobs] == [due]


@pytest.mark.parametrize("options", [{"max_tries": 1}, {"dedupe": queued_key("a")}])
async def test_prefetching_stops_at_a_job_that_needs_a_slot(queue, options):
    first, needy, last = await queue.add(priority=3), await queue.add(priority=2, **options), await queue.add()
    assert await claimed_ids(queue, request(free=0, prefetch=9)) == [first]
    assert await claimed_ids(queue, request(free=0, prefetch=9)) == []
    assert await claimed_ids(queue, request(free=1, prefetch=9)) == [needy, last]


@pytest.mark.parametrize(
    "conditions", [Conditions(expires_s=60.0), Conditions(limit_key="k", key_rate_count=9, key_rate_s=60.0)]
)
async def test_a_job_with_a_deadline_or_the_rate_of_a_key_is_not_prefetched(queue, conditions):
    job_id = await queue.add(conditions=conditions)
    await admit(queue)
    assert await claimed_ids(queue, request(free=0, prefetch=9)) == []
    assert await claimed_ids(queue, request(free=1, prefetch=9)) == [job_id]


async def test_a_job_that_needs_a_slot_holds_up_only_its_own_kind(queue):
    await queue.add("once")
    other = await queue.add()
    requests = request(kind="once", free=0, prefetch=9, max_tries=1), request(free=0, prefetch=9)
    assert await claimed_ids(queue, *requests) == [other]


async def test_a_crash_costs_a_try_only_for_jobs_that_had_a_slot_or_were_renewed(queue):
    await queue.enqueue_many([NewJob("work")] * 3)
    with_slot, renewed, waiting = await queue.claim(request(free=1, prefetch=2))
    await queue.renew(renewed.lease)
    assert await tries_after_a_crash(queue, [with_slot.id, renewed.id, waiting.id]) == [1, 1, 0]


async def test_a_job_gets_at_most_one_uncounted_try(queue):
    job_id = await queue.add()
    await queue.claim(request(free=0, prefetch=1))
    assert await tries_after_a_crash(queue, [job_id]) == [0]
    assert await claimed_ids(queue, request(free=0, prefetch=1)) == []
    await queue.claim(request(free=1, prefetch=1))
    assert await tries_after_a_crash(queue, [job_id]) == [1]


async def test_a_failed_try_of_a_prefetched_job_counts(queue):
    job_id = await queue.add()
    (job,) = await queue.claim(request(free=0, prefetch=1))
    assert await queue.finish_one(job.lease, Outcome.RETRY) is State.QUEUED
    assert (job.tries, (await queue.row(job_id)).tries) == (1, 1)


async def test_a_job_that_is_given_back_keeps_its_place_and_shows_no_try(queue):
    first, second = await queue.add(), await queue.add()
    (job,) = await queue.claim(request(free=0, prefetch=1))
    assert await queue.release(give_back(job)) == {first: State.QUEUED}
    row = await queue.row(first)
    assert (row.tries, row.started_at, await queue.tries(first)) == (0, None, [])
    assert await claimed_ids(queue, request(free=2, prefetch=0), holder=OTHER) == [first, second]


async def test_giving_back_a_cancelled_job_ends_it(queue):
    job_id = await queue.add()
    (job,) = await queue.claim(request(free=0, prefetch=1))
    await queue.cancel(job_id)
    assert await queue.release(give_back(job)) == {job_id: State.CANCELLED}
    assert (await queue.row(job_id)).tries == 0
