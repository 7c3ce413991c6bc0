"""A worker replays a run whose newest records are gone. `faults/test_failover.py` loses them in a real failover."""

import asyncio

import pytest

import rota
from rota.errors import DatabaseAway
from rota.queue.io.steps import SqlSteps
from tests.integration.steps import lost_records_program as program
from tests.integration.worker.test_worker import WAIT_S, bench, until, working

__all__ = ["bench"]  # a fixture


@pytest.mark.parametrize(("isolation", "joins"), [("thread", True), ("process", False)])
async def test_a_lost_child_is_spawned_again(bench, migrated_dsn, isolation, joins):
    app = bench.app
    app.job("child")(program.child)
    app.job("parent", isolation=isolation, max_tries=1)(program.parent)
    job = await app.enqueue("parent", {"dsn": migrated_dsn, "joins": joins})
    async with working(app):
        assert await app.result(job, timeout_s=WAIT_S) == (["child"] if joins else None)
    assert await bench.value("SELECT count(*) FROM rota.jobs WHERE parent_id = $1", job.id) == 1


@pytest.mark.ci
@pytest.mark.parametrize(("enqueues", "truncated_in"), [(False, 2), (True, 1)])
async def test_a_crash_leaves_nothing_that_follows_a_lost_step(bench, migrated_dsn, enqueues, truncated_in):
    app = bench.app
    app.job("importer", isolation="process", retry=rota.Fixed(0))(program.importer)
    job = await app.enqueue("importer", {"dsn": migrated_dsn, "enqueues": enqueues})
    async with working(app):
        assert await app.result(job, timeout_s=WAIT_S) == [truncated_in, None]


@pytest.mark.ci
async def test_a_run_that_waits_in_memory_notices_that_its_wait_is_gone(bench):
    @bench.app.job
    async def flow(ctx):
        ticker = asyncio.create_task(tick())
        try:
            async with asyncio.timeout(50):
                return await ctx.wait("go")
        finally:
            ticker.cancel()

    async def tick():
        while True:
            await asyncio.sleep(0.05)

    async with working(bench.app):
        job = await bench.app.enqueue(flow)
        await until(lambda: bench.value("DELETE FROM rota.steps WHERE watched_epoch = 1 RETURNING 1"), what="it waits")
        await until(lambda: bench.value("SELECT count(*) FROM rota.steps WHERE name = 'go'"), what="it waits again")
        await bench.app.signal(job, "go", 7)
        assert await bench.app.result(job, timeout_s=WAIT_S) == 7


@pytest.mark.ci
async def test_a_finished_job_keeps_its_outcome_if_its_records_cannot_be_checked(bench, monkeypatch):
    async def unavailable(*_):
        raise DatabaseAway("The database is unavailable.")

    monkeypatch.setattr(SqlSteps, "ended", unavailable)

    @bench.app.job(max_tries=1, lease_s=5)
    async def flow(ctx):
        bench.ran.append("flow")
        await ctx.spawn("child", "other")

    async with working(bench.app):
        await bench.app.result(await bench.app.enqueue(flow), timeout_s=WAIT_S)
    assert bench.ran == ["flow"]
