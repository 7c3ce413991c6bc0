"""Retention keeps what other jobs and manual retries still need, or the caller is told."""

import asyncpg
import pytest

import rota
from rota.errors import EnqueueError
from rota.queue.admin.io.retries import read_dependents
from rota.queue.history.retention import Rule
from rota.queue.io.store import Store
from rota.queue.job import NewJob, Outcome, RetryOutcome, State, forever_key
from rota.queue.steps import Join, Rejected, Spawn, StepState
from tests.conformance.endings import ENDINGS, end
from tests.conformance.queues import Queue, empty
from tests.conformance.step_calls import started, write
from tests.conformance.test_batch_results import results_of
from tests.conformance.test_children import join, joined

KEY = forever_key("k")


async def dependents_of(queue, job_id):
    if queue.memory is None:
        return await read_dependents(queue.inner.database, [job_id])
    return queue.memory.ended_dependents([job_id])


async def test_cancelled_dependents_are_kept_as_long_as_the_job_that_has_failed(queue):
    first = await queue.add()
    second = await queue.add("second", after=(first,))
    third = await queue.add("third", after=(second,))
    await end(queue, first, "failure")
    queue.advance(100)
    assert (await queue.prune_by(Rule(None, False, 50))).removed == 0
    assert await dependents_of(queue, first) == [second, third]

    assert (await queue.prune_by(Rule(None, True, 50))).removed == 1
    assert (await queue.prune_by(Rule(None, False, 50))).removed == 2


async def test_a_retry_names_a_dependent_that_has_been_deleted(queue):
    child = await queue.add("child")
    await end(queue, child, "failure")
    parent = await started(queue)
    await join(queue, parent, [child])
    await queue.finish_one(parent, Outcome.FAILED, error="Its child has failed")
    queue.advance(100)
    assert (await queue.prune_by(Rule(("work",), True, 50))).removed == 1

    await queue.retry(child)
    ids = await dependents_of(queue, child)
    plans = await queue.call("_retry_jobs", ids, dependents=ids, now=queue.now)
    assert [(plan.id, plan.kind, plan.outcome) for plan in plans.values()] == [
        (parent.job_id, "work", RetryOutcome.DELETED)
    ]

    await end(queue, child)
    queue.advance(100)
    await queue.prune(keep_s=50)
    assert await dependents_of(queue, child) == []


async def deleted_holder(queue, way, key=KEY):
    holder = await queue.add("once", dedupe=key)
    await end(queue, holder, way)
    queue.advance(100)
    assert await queue.prune(keep_s=50) == 1
    return holder


@pytest.mark.parametrize(("way", "result"), [("success with a result", "7"), ("failure", None)])
async def test_a_key_keeps_the_outcome_of_its_deleted_job(queue, way, result):
    holder = await deleted_holder(queue, way)
    lease = await started(queue)
    assert (await write(queue, Spawn(lease, "once", 1, NewJob("once", dedupe=KEY)))).child_id == holder
    assert await join(queue, lease, [holder]) is StepState.DONE
    assert [(one.kind, one.state, one.result) for one in await joined(queue, lease)] == [("once", ENDINGS[way], result)]
    answer = (await queue.call("results", [holder]))[holder]
    assert (answer.kind, answer.state, answer.result) == ("once", ENDINGS[way], result)

    dependent = await queue.add("later", after=(holder,))
    if result is None:
        assert await queue.states([dependent]) == [State.CANCELLED]
    else:
        queue.advance(1)
        await queue.claim_one(dependent, kind="later")


async def test_only_a_role_that_reads_jobs_gets_a_kept_result(stored, pool_of):
    database = await pool_of(stored)
    await empty(database)
    holder = await deleted_holder(Queue(Store(database)), "success with a result")
    connection = await asyncpg.connect(stored.dsn)
    try:
        await connection.execute("BEGIN; GRANT USAGE ON SCHEMA rota TO pg_monitor; SET LOCAL ROLE pg_monitor")
        assert await connection.fetchval("SELECT result FROM rota.kept_result($1)", holder) is None
        await connection.execute("RESET ROLE; GRANT SELECT ON rota.jobs TO pg_monitor; SET LOCAL ROLE pg_monitor")
        assert await connection.fetchval("SELECT result FROM rota.kept_result($1)", holder) == "7"
    finally:
        await connection.close()


async def test_the_outcome_goes_with_its_key(queue):
    holder = await deleted_holder(queue, "success with a result", rota.throttle_key("k", window_s=200))
    await queue.add("later", after=(holder,))
    queue.advance(200)
    await queue.call("prune_batches", keep_s=50, now=queue.now)
    with pytest.raises(EnqueueError, match="does not exist"):
        await queue.add("later", after=(holder,))
    assert isinstance(await write(queue, Join(await started(queue), "all", 1, (holder,))), Rejected)
    assert await queue.call("results", [holder]) == {}


async def test_a_job_that_is_deleted_by_hand_leaves_no_result(stored, pool_of):
    database = await pool_of(stored)
    await empty(database)
    queue = Queue(Store(database))
    holder = await queue.add("once", dedupe=KEY)
    dependent = await queue.add("later", after=(failed := await queue.add(),))
    await end(queue, holder, "success with a result")
    await end(queue, failed, "failure")
    await database.fetch("DELETE FROM rota.ended_jobs WHERE id = ANY ($1)", [holder, dependent])
    assert await dependents_of(queue, failed) == [dependent]

    lease = await started(queue)
    assert (await write(queue, Spawn(lease, "once", 1, NewJob("once", dedupe=KEY)))).child_id == holder
    assert await write(queue, Join(lease, "all", 2, (holder,))) == Rejected(f"there is no job {holder}")
    batch_id, _ = await queue.add_batch(NewJob("once", dedupe=KEY))
    (entry,) = await results_of(queue, batch_id)
    assert entry.state is State.FAILED and "its outcome is unknown" in entry.error
