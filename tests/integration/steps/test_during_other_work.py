"""Step calls continue while their handler has a long step, an open transaction or a slow connection."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import rota
from rota.io.postgres.job_pool import JobPool
from rota.queue.steps import NEVER
from tests.integration.steps import steps_program as program
from tests.integration.worker.test_worker import WAIT_S, bench, until, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture


async def signal_once_awaited(bench, job):
    await until(lambda: bench.value("SELECT count(*) FROM rota.steps WHERE name = 'go'"), what="the wait is stored")
    await bench.app.signal(job, "go", "yes")


async def test_waiting_calls_continue_during_the_step_of_another_branch(bench):
    @bench.app.job
    async def child(ctx):
        return await ctx.sleep("short", 0.1)

    @bench.app.job
    async def flow(ctx):
        async def others():
            children = [await ctx.spawn("child", child)]
            results = await asyncio.gather(
                ctx.sleep("short", 0.2),
                ctx.wait("go"),
                ctx.wait("late", timeout_s=0.2, default="no"),
                ctx.join("children", children),
            )
            finished.set()
            return results

        finished = asyncio.Event()
        return await asyncio.gather(ctx.step("long", finished.wait), others())

    async with working(bench.app):
        job = await bench.app.enqueue(flow)
        await signal_once_awaited(bench, job)
        assert await bench.app.result(job, timeout_s=WAIT_S) == [True, [None, "yes", "no", [None]]]


async def test_a_signal_arrives_during_the_step_of_another_thread(bench):
    began, finished = threading.Event(), threading.Event()

    def work():
        began.set()
        return finished.wait(WAIT_S / 2)

    @bench.app.job
    def flow(ctx):
        with ThreadPoolExecutor(1) as pool:
            long = pool.submit(ctx.step_sync, "long", work)
            began.wait(WAIT_S)
            answer = ctx.wait_sync("go")
            finished.set()
            return long.result(), answer

    async with working(bench.app):
        job = await bench.app.enqueue(flow)
        await signal_once_awaited(bench, job)
        assert await bench.app.result(job, timeout_s=WAIT_S) == (True, "yes")


async def test_a_wait_does_not_hide_a_stalled_step(bench, monkeypatch):
    monkeypatch.setattr("rota.steps.replay.RECHECK_S", 0.01)

    @bench.app.job(lease_s=1, max_tries=1)
    async def flow(ctx):
        await asyncio.gather(ctx.step("hangs", asyncio.Event().wait), ctx.wait("go"))

    async with working(bench.app):
        assert (await bench.ends((await bench.app.enqueue(flow)).id)).state == "failed"


async def test_a_branch_gets_its_connection_before_the_job_is_suspended(bench, monkeypatch):
    acquire = JobPool.acquire

    async def slow_acquire(pool):
        await asyncio.sleep(0.3)
        return await acquire(pool)

    monkeypatch.setattr(JobPool, "acquire", slow_acquire)

    @bench.app.job
    async def flow(ctx):
        async def ask():
            async with ctx.connection() as conn:
                await ctx.step("ask", conn.fetchval, "SELECT 1", conn=conn)

        await asyncio.gather(ctx.wait("answer"), ask())

    async with working(bench.app):
        job = await bench.app.enqueue(flow)
        await bench.reaches(job.id, lambda row: row.run_after == NEVER)
    assert await bench.value("SELECT state FROM rota.steps WHERE name = 'ask'") == "done"


@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_a_job_with_a_queued_key_runs_a_step_after_one_in_its_open_transaction(bench, isolation):
    bench.app.job("flow", isolation=isolation, max_tries=1)(program.in_open_transaction)
    async with working(bench.app):
        job = await bench.app.enqueue("flow", dedupe=rota.queued_key("key"))
        assert await bench.app.result(job, timeout_s=WAIT_S) == [1, 0]
