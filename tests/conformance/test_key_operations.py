"""What operators do to keys."""

from rota import KeyLimit, Rate
from rota.queue.conditions import Conditions
from rota.queue.job import NewJob, Outcome, State
from tests.conformance.queues import UNKNOWN_ID
from tests.conformance.test_start_conditions import ONE, ORDERED, admit, start, start_only


async def test_a_skipped_job_of_a_batch_frees_its_key_and_stays_failed(queue):
    batch, (first, second) = await queue.add_batch(*[NewJob("work", conditions=ORDERED)] * 2)
    await queue.finish_one(await start_only(queue, first), Outcome.FAILED, error="closed")
    assert not await start(queue)
    assert await queue.call("skip", [first, first, second, UNKNOWN_ID], now=queue.now) == [first]
    assert await queue.call("skip", [first], now=queue.now) == []
    await queue.finish_one(await start_only(queue, second))
    await queue.close_batches(batch)
    row, status = await queue.row(first), await queue.batch(batch)
    assert (row.state, row.last_error, status.done, status.failed) == (State.FAILED, "closed", 1, 1)


async def test_a_skip_covers_one_failure_and_returns_the_job_to_its_retention(queue):
    first, second = [await queue.add(conditions=ORDERED) for _ in range(2)]
    await queue.finish_one(await start_only(queue, first), Outcome.FAILED)
    await queue.call("skip", [first], now=queue.now)
    await queue.retry(first)
    await queue.finish_one(await start_only(queue, first), Outcome.FAILED)
    assert not await start(queue)
    await queue.call("skip", [first], now=queue.now)
    queue.advance(100)
    assert await queue.prune(keep_s=1) == 1
    await start_only(queue, second)


async def test_a_job_whose_priority_is_lowered_gives_its_key_to_the_next(queue):
    first, second = [await queue.add(conditions=ONE) for _ in range(2)]
    await admit(queue)
    await queue.move(first, priority=-1)
    await start_only(queue, second)


async def set_limit(queue, **limits):
    return await queue.call("set_key_limit", KeyLimit("shop", **limits), now=queue.now)


async def test_a_raised_limit_starts_the_jobs_that_wait(queue, monkeypatch):
    monkeypatch.setattr("rota.queue.io.store.keys.FOUND_MAX", 3)
    monkeypatch.setattr("rota.queue.io.store.keys.CHANGED_MAX", 2)
    jobs = [await queue.add(conditions=ONE) for _ in range(5)]
    other = await queue.add(conditions=Conditions(limit_key="other", key_concurrency=1), delay_s=60)
    await start_only(queue, jobs[0])
    assert [await set_limit(queue, concurrency=3) for _ in range(2)] == [5, 0]
    assert list(await start(queue)) == jobs[1:3]
    assert (await queue.row(other)).key_concurrency == 1


async def test_a_lowered_limit_applies_to_admitted_jobs_and_to_retries(queue):
    jobs = [await queue.add(conditions=Conditions(limit_key="shop", key_concurrency=4)) for _ in range(4)]
    await admit(queue)
    first, second = await queue.claim_one(jobs[0]), await queue.claim_one(jobs[1])
    await set_limit(queue, concurrency=1)
    assert not await queue.claim()
    await queue.finish_one(first, Outcome.RETRY)
    assert not await start(queue)
    await queue.finish_one(second)
    assert len(await start(queue)) == 1


async def test_a_new_rate_keeps_the_concurrency_and_has_its_own_window(queue):
    daily = Conditions(limit_key="shop", key_concurrency=5, key_rate_count=2, key_rate_s=86_400)
    jobs = [await queue.add(conditions=daily) for _ in range(6)]
    await queue.finish_each(*(await start(queue)).values())
    await set_limit(queue, rate=Rate(3, 86_400))
    await start_only(queue, jobs[2])
    await set_limit(queue, rate=Rate(1, 60))
    assert not await start(queue)
    queue.advance(62)
    await start_only(queue, jobs[3])
    assert (await queue.row(jobs[5])).key_concurrency == 5
