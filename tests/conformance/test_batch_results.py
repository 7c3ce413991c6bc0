"""Both stores return the results of a batch's jobs, and keep them for its follow-up."""

import json

import pytest

from rota.errors import BatchNotFound
from rota.queue.batch_results import BatchResult, FollowedBatch
from rota.queue.history.retention import Rule
from rota.queue.io.batch_results import read_results
from rota.queue.job import NewJob, Outcome, State
from rota.testing.batch_results import MemoryBatchReader


def as_json(_kind, text):
    return json.loads(text)


def reader_of(queue):
    return queue.inner.batch_reader if queue.memory is None else MemoryBatchReader(queue.memory)


async def results_of(queue, batch_id, *, after=None, limit=None):
    return await read_results(reader_of(queue), batch_id, after=after, limit=limit, decode=as_json)


async def test_results_are_in_the_order_added_and_kept_while_the_follow_up_is_open(queue):
    reader = reader_of(queue)
    batch_id, ids = await queue.add_batch(NewJob("work"), NewJob("work", priority=1), then=NewJob("sum"))
    other = await queue.add("other")
    await queue.finish_one(await queue.claim_one(ids[1]), Outcome.FAILED, error="void")
    await queue.finish_one(await queue.claim_one(ids[0]), Outcome.RETRY, error="busy")
    assert (await reader.results(ids, as_json))[0] == BatchResult(ids[0], "work", State.QUEUED)
    await queue.finish_one(await queue.claim_one(ids[0]), result='{"a": 1}')
    then_id = (await queue.batch(batch_id)).then_id

    queue.advance(100)
    assert await queue.prune(keep_s=50) == 0
    assert await queue.call("prune_batches", keep_s=50, now=queue.now) == 0
    assert await reader.followed_by(then_id) == FollowedBatch(batch_id, 2)
    assert await reader.followed_by(other) is None
    assert await reader.job_ids(batch_id, after=None, limit=1) == ids[:1]
    assert await reader.job_ids(batch_id, after=ids[0], limit=None) == ids[1:]
    assert await reader.results(ids, as_json) == [
        BatchResult(ids[0], "work", State.DONE, {"a": 1}),
        BatchResult(ids[1], "work", State.FAILED, error="void"),
    ]

    await queue.finish_one(await queue.claim_one(then_id, kind="sum"))
    assert await queue.prune(keep_s=50) == 2
    assert await queue.call("prune_batches", keep_s=50, now=queue.now) == 1


async def test_results_are_kept_while_a_failed_follow_up_can_be_retried(queue):
    batch_id, (job_id,) = await queue.add_batch(NewJob("work"), then=NewJob("sum"))
    await queue.finish_one(await queue.claim_one(job_id), result="1")
    then_id = (await queue.batch(batch_id)).then_id
    await queue.finish_one(await queue.claim_one(then_id, kind="sum"), Outcome.FAILED, error="void")

    queue.advance(100)
    assert (await queue.prune_by(Rule(None, False, 50))).removed == 0
    assert await queue.call("prune_batches", keep_s=50, now=queue.now) == 0
    assert [one.result for one in await results_of(queue, batch_id)] == [1]
    assert (await queue.prune_by(Rule(None, True, 50))).removed == 1
    assert (await queue.prune_by(Rule(None, False, 50))).removed == 1


async def test_results_are_complete_or_refused(queue):
    batch_id, ids = await queue.add_batch(NewJob("short"), NewJob("long"))
    await queue.cancel(*ids)
    queue.advance(100)
    assert await queue.call("prune_batches", keep_s=50, now=queue.now) == 0
    assert [one.id for one in await results_of(queue, batch_id)] == ids

    await queue.prune_by(Rule(("short",), False, 50))
    for page in ({}, {"limit": 1}, {"after": ids[1]}):
        with pytest.raises(BatchNotFound, match="1 of its 2 jobs have been deleted"):
            await results_of(queue, batch_id, **page)

    await queue.prune(keep_s=50)
    assert await queue.call("prune_batches", keep_s=50, scan_s=10, now=queue.now) == 0
    assert await queue.call("prune_batches", keep_s=50, scan_s=60, now=queue.now) == 1
    with pytest.raises(BatchNotFound, match="There is no batch"):
        await results_of(queue, batch_id)
