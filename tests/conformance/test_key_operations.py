"""What operators do to keys."""

from rota.queue.job import NewJob, Outcome, State
from tests.conformance.queues import UNKNOWN_ID
from tests.conformance.test_start_conditions import ORDERED, start, start_only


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
