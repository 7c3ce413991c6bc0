"""A job keeps its parent and its batch through every state change."""

from uuid import UUID

import pytest

from rota.model.ids import BatchId, JobId
from rota.queue.job import NewJob, Outcome, replace_key
from tests.conformance.endings import assert_ends_with
from tests.conformance.queues import LEASE_S, Queue

PARENT, BATCH = JobId(UUID(int=11)), BatchId(UUID(int=12))


async def add(queue: Queue, kind: str = "work", **options: object) -> JobId:
    return await queue.add(kind, parent_id=PARENT, batch_id=BATCH, **options)


@pytest.mark.parametrize("way", ["done", "retry", "release", "twin", "swept", "swept away", "cancel", "again"])
async def test_a_job_keeps_its_parent_and_its_batch(queue: Queue, way: str) -> None:
    job_id = await add(queue, max_tries=1 if way == "swept away" else 3, dedupe=replace_key("k"))
    if way == "cancel":
        await queue.cancel(job_id)
    else:
        lease = await queue.claim_one(job_id)
        match way:
            case "done":
                await queue.finish_one(lease)
            case "retry":
                await queue.finish_one(lease, Outcome.RETRY, error="no")
            case "release":
                await queue.release_one(lease)
            case "twin":
                duplicate = await queue.add(dedupe=replace_key("k"))
                await queue.release_one(lease, keyed=True)
                await assert_ends_with(queue, job_id, duplicate)
            case "swept" | "swept away":
                queue.advance(LEASE_S + 1)
                await queue.sweep()
            case "again":
                await queue.finish_one(lease, Outcome.FAILED, error="no")
                await queue.retry(job_id)
    row = await queue.row(job_id)
    assert (row.parent_id, row.batch_id) == (PARENT, BATCH)
    (listed,) = [row for row in await queue.page() if row.id == job_id]
    assert (listed.parent_id, listed.batch_id) == (PARENT, BATCH)


async def test_jobs_added_together_may_differ_in_parent_and_batch(queue: Queue) -> None:
    jobs = [NewJob("work"), NewJob("work", parent_id=PARENT), NewJob("work", batch_id=BATCH)]
    added = await queue.enqueue_many(jobs)
    rows = [await queue.row(answer.id) for answer in added]
    assert [(row.parent_id, row.batch_id) for row in rows] == [(None, None), (PARENT, None), (None, BATCH)]


async def test_the_follow_up_of_a_batch_keeps_its_parent(queue: Queue) -> None:
    parent = await queue.add()
    batch_id, _ = await queue.add_batch(then=NewJob("after", parent_id=parent))
    await queue.close_batches(batch_id)
    assert [row.parent_id for row in await queue.rows() if row.kind == "after"] == [parent]
