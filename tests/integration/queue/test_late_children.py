"""A cancellation with `children=True` races with the transactions that add children."""

import asyncio

import asyncpg
import pytest

import rota
from tests.integration.worker.test_worker import WAIT_S, bench, working

__all__ = ["bench"]  # a fixture


@pytest.fixture
async def conn(bench):
    connection = await asyncpg.connect(bench.app.settings.dsn)
    yield connection
    await connection.close()


async def states(bench, jobs):
    return {(await bench.row(job.id)).state for job in jobs}


@pytest.mark.parametrize("isolation", ["read_committed", "repeatable_read"])
async def test_the_children_of_a_transaction_that_commits_later_are_cancelled(bench, conn, isolation):
    app = bench.app
    parent, other = await app.enqueue("parent"), await app.enqueue("parent")
    async with conn.transaction(isolation=isolation):
        children = await app.enqueue_many([app.new("child", parent=parent.id)] * 60, conn=conn)
        grandchild = await app.enqueue("child", parent=children[0].id, conn=conn)
        dependent = await app.enqueue("child", after=[grandchild], conn=conn)
        unrelated = await app.enqueue("child", parent=other.id, conn=conn)
        await app.cancel(parent, children=True)
        await app.cancel(other)
    await bench.store.sweep()  # Above READ COMMITTED, a commit leaves the dependents to a worker.
    assert await states(bench, [children[0], children[-1], grandchild, dependent]) == {"cancelled"}
    assert await states(bench, [unrelated]) == {"queued"}


@pytest.mark.parametrize("has_ended", [False, True])
async def test_a_child_waits_for_a_cancellation_that_has_not_committed(bench, conn, has_ended):
    app = bench.app
    parent = await app.enqueue("parent")
    if has_ended:
        await app.cancel(parent)
    async with conn.transaction(), asyncio.timeout(WAIT_S):
        await app.cancel(parent, children=True, conn=conn)
        adding = asyncio.create_task(app.enqueue("child", parent=parent.id))
        blocked = "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
        while not adding.done() and not await conn.fetchval(blocked):
            await asyncio.sleep(0.01)
    assert await states(bench, [await adding]) == {"cancelled"}


@pytest.mark.ci
async def test_a_failed_compensation_still_gets_its_on_failure_job(bench):
    app = bench.app

    @app.job
    async def alert(ctx, failure):
        pass

    @app.job(compensate=True, on_failure=alert)
    async def flow(ctx):
        await ctx.step("work", lambda: None)
        await app.cancel(ctx.id, children=True)
        raise rota.Fail("no refund")

    async with working(app):
        job = await app.enqueue(flow)
        await bench.reaches(job.id, lambda row: row.state == "failed")
    (child,) = await bench.store.database.fetch("SELECT state FROM rota.jobs WHERE parent_id = $1", job.id)
    assert child["state"] != "cancelled"
