"""Deadlines, order keys and key limits."""

from random import Random

import pytest
from msgspec import structs

from rota.queue.conditions import Conditions
from rota.queue.job import NewJob, Outcome, State, debounce_key, queued_key
from rota.queue.limits import Limits
from rota.queue.pause import PauseScope
from rota.queue.steps import Rejected, Spawn
from tests.conformance.queues import HOLDER, Queue, claim_request

ORDERED = Conditions(order_key="account")
ONE = Conditions(limit_key="shop", key_concurrency=1)
MINUTE = Conditions(expires_s=60)


async def admit(queue):
    for _ in range(10):
        due_s = (await queue.call("admit", now=queue.now)).due_s
        if due_s is None or due_s > 0:
            return
    pytest.fail("admission never comes to rest")


async def start(queue):
    """Starts all jobs that may start, and returns their leases by id."""
    await admit(queue)
    return {job.id: job.lease for job in await queue.claim(claim_request("work"), claim_request("other"))}


async def start_only(queue, job_id):
    started = await start(queue)
    assert list(started) == [job_id]
    return started[job_id]


async def test_an_order_holds_across_kinds_priorities_retries_and_crashes(queue):
    first = await queue.add(conditions=ORDERED, delay_s=5)
    second = await queue.add("other", conditions=ORDERED, priority=9)
    assert not await start(queue)
    queue.advance(5)
    await queue.finish_one(await start_only(queue, first), Outcome.RETRY, wait_s=30)
    assert not await start(queue)
    queue.advance(30)
    lost = await start_only(queue, first)
    queue.advance(301)
    await queue.sweep()
    last = await start_only(queue, first)
    await queue.finish_one(lost)
    await queue.retry(second)
    assert not await start(queue)
    await queue.finish_one(last)
    await start_only(queue, second)


@pytest.mark.parametrize("limits", [Limits(), Limits(fleet=9), Limits(fair=True)], ids=["plain", "fleet", "fair"])
async def test_no_claim_takes_a_job_before_its_admission_or_after_its_deadline(queue, limits):
    for conditions in (ORDERED, ONE, MINUTE):
        await queue.add(conditions=conditions, tenant="acme")
    queue.advance(60)
    request = structs.replace(claim_request(), limits=limits)
    assert not await queue.call("claim_turns" if limits else "claim", [request], holder=HOLDER, now=queue.now)
    assert not await queue.call("next_priorities", ["work"], now=queue.now)


async def test_a_failed_job_blocks_its_key_beyond_its_retention_until_it_is_retried(queue):
    first, second = [await queue.add(conditions=ORDERED) for _ in range(2)]
    await queue.finish_one(await start_only(queue, first), Outcome.FAILED)
    queue.advance(100)
    assert await queue.prune(keep_s=1) == 0
    assert not await start(queue)
    await queue.retry(first)
    await queue.finish_one(await start_only(queue, first))
    await queue.finish_one(await start_only(queue, second), Outcome.FAILED)
    queue.advance(100)
    assert await queue.prune(keep_s=1) == 2
    await start_only(queue, await queue.add(conditions=ORDERED))


async def test_a_retried_earlier_job_waits_for_the_one_that_has_the_turn(queue):
    first, second, _ = [await queue.add(conditions=ORDERED) for _ in range(3)]
    await queue.cancel(first)
    running = await start_only(queue, second)
    await queue.retry(first)
    assert not await start(queue)
    await queue.finish_one(running)
    await start_only(queue, first)


@pytest.mark.parametrize("conditions", [ORDERED, ONE], ids=["order", "limit"])
async def test_a_cancelled_job_holds_its_key_while_it_may_still_run(queue, conditions):
    first, second = [await queue.add(conditions=conditions) for _ in range(2)]
    await start_only(queue, first)
    await queue.cancel(first)
    queue.advance(31)
    await queue.sweep()
    assert await queue.states([first]) == [State.CANCELLED]
    assert not await start(queue)
    await queue.retry(first)
    await queue.cancel(first)
    assert not await start(queue)
    queue.advance(270)
    await start_only(queue, second)


async def test_a_retry_beside_a_queued_duplicate_frees_the_key(queue):
    running = await start_only(queue, await queue.add(conditions=ORDERED, dedupe=queued_key("sync")))
    duplicate = await queue.add(conditions=ORDERED, dedupe=queued_key("sync"))
    await queue.finish_one(running, Outcome.RETRY, keyed=True)
    await start_only(queue, duplicate)


async def test_a_place_goes_by_priority_and_is_free_during_a_backoff(queue):
    await queue.add(conditions=ONE, priority=9, delay_s=3600)
    low, high = await queue.add(conditions=ONE), await queue.add("other", conditions=ONE, priority=5)
    await queue.finish_one(await start_only(queue, high), Outcome.RETRY, wait_s=30)
    running = await start_only(queue, low)
    queue.advance(30)
    assert not await start(queue)
    await queue.finish_one(running, Outcome.FAILED)
    await start_only(queue, high)


async def test_a_job_that_is_paused_or_postponed_gives_up_its_place(queue):
    paused, moved, last = [await queue.add(conditions=ONE, tenant=tenant) for tenant in ("acme", None, None)]
    await admit(queue)
    await queue.call("pause", PauseScope.TENANT, "acme", paused_by="test", for_s=100, now=queue.now)
    await admit(queue)
    await queue.move(moved, delay_s=3600)
    await queue.finish_one(await start_only(queue, last))
    assert not await start(queue)
    queue.advance(100)
    await start_only(queue, paused)


async def test_a_rate_counts_from_the_starts_however_long_ago_the_jobs_were_admitted(queue):
    rate = Conditions(limit_key="api", key_rate_count=2, key_rate_s=60)
    jobs = [await queue.add(conditions=rate) for _ in range(5)]
    await admit(queue)
    queue.advance(3600)
    await queue.add(conditions=rate)
    started = await start(queue)
    assert list(started) == jobs[:2]
    await queue.finish_each(*started.values())
    queue.advance(59)
    assert not await start(queue)
    queue.advance(1)
    assert list(await start(queue)) == jobs[2:4]


async def test_an_expired_job_closes_its_batch_frees_its_key_and_can_be_retried(queue):
    batch, (late,) = await queue.add_batch(NewJob("nobody", conditions=structs.replace(ORDERED, expires_s=60)))
    dependent, behind = await queue.add(after=(late,)), await queue.add(conditions=ORDERED)
    queue.advance(60)
    await start_only(queue, behind)
    assert await queue.states([late, dependent]) == [State.EXPIRED, State.CANCELLED]
    assert (await queue.row(late)).last_error == "It did not start by its deadline"
    status = await queue.batch(batch)
    assert (status.expired, status.ended_at) == (1, queue.now)
    await queue.retry(late)
    await admit(queue)
    assert await queue.states([late]) == [State.QUEUED]


async def test_a_deadline_counts_from_the_start_time_and_ends_with_the_first_real_start(queue):
    ran, given_back = [await queue.add(conditions=MINUTE, delay_s=100) for _ in range(2)]
    queue.advance(159)
    started = await start(queue)
    await queue.finish_one(started[ran], Outcome.RETRY, queue="slow")
    await queue.release_one(started[given_back], unstart_s=0)
    queue.advance(2)
    await queue.release_one(await start_only(queue, ran), unstart_s=0)
    await start_only(queue, ran)
    assert (await queue.row(ran)).queue == "slow"
    assert await queue.states([given_back]) == [State.EXPIRED]


async def test_a_duplicate_extends_the_deadline(queue):
    job = NewJob("work", dedupe=debounce_key("index", wait_s=50), delay_s=50, conditions=MINUTE)
    for _ in range(4):
        added = await queue.enqueue(job)
        queue.advance(49)
    queue.advance(2)
    await start_only(queue, added.id)


async def test_a_child_cannot_wait_behind_its_parent(queue):
    lease = await start_only(queue, await queue.add(conditions=ORDERED))
    written = queue.inner.steps.write([Spawn(lease, "child", 0, NewJob("work", conditions=ORDERED))], now=queue.now)
    (refused,) = written if queue.memory else await written
    assert isinstance(refused, Rejected)
    assert len(await queue.rows()) == 1


async def history(queue, random):
    """Takes random actions, and returns the numbers of the jobs that start after each."""
    jobs, running, starts = [], {}, []
    limits = [(None,), ("a", 2), ("b", None, 2, 10), ("c", 1, 3, 20)]
    for _ in range(150):
        action = random.choice(["add", "add", "end", "end", "cancel", "retry", "move", "wait"] if jobs else ["add"])
        if action == "add":
            expires_s, order_key = random.choice([None, None, 15.5]), random.choice([None, "x", "y"])
            conditions = Conditions(None, None, expires_s, order_key, *random.choice(limits))
            jobs.append(await queue.add(conditions=conditions, priority=random.randrange(2)))
        elif action == "end" and running:
            outcome = random.choice([*[Outcome.DONE] * 8, Outcome.RETRY, Outcome.RETRY, Outcome.FAILED])
            await queue.finish_one(running.pop(random.choice(sorted(running))), outcome, wait_s=3)
        elif action == "move":
            await queue.move(random.choice(jobs), delay_s=2)
        elif action in ("cancel", "retry"):
            await getattr(queue, action)(random.choice(jobs))
        else:
            queue.advance(4)
        running |= (started := await start(queue))
        starts.append(sorted(map(jobs.index, started)))
    return starts


@pytest.mark.parametrize("seed", range(3))
async def test_random_histories_agree_with_a_store_that_examines_every_key(queue, seed):
    starts = await history(queue, Random(seed))
    assert sum(map(len, starts)) > 10
    assert starts == await history(Queue(random=Random(2)), Random(seed))


async def test_a_large_rate_counts_every_start_for_its_whole_window(queue):
    quota = Conditions(limit_key="api", key_concurrency=40, key_rate_count=120, key_rate_s=6000)
    await queue.enqueue_many([NewJob("work", conditions=quota)] * 170)
    counts = []
    for seconds in (0, 1000, 1000, 3999, 1, 999, 1):
        queue.advance(seconds)
        counts.append(len(started := await start(queue)))
        for lease in started.values():
            await queue.finish_one(lease)
    assert counts == [40, 40, 40, 0, 40, 0, 10]


async def test_a_hold_stops_an_admitted_job_and_only_zero_shortens_it(queue):
    job_id = await queue.add(conditions=ONE)
    await admit(queue)
    for seconds in (60, 1):
        await queue.call("hold_key", "shop", for_s=seconds, now=queue.now)
    queue.advance(59)
    assert not await start(queue)
    await queue.call("hold_key", "shop", for_s=0, now=queue.now)
    await start_only(queue, job_id)
