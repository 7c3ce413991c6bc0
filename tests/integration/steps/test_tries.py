"""The tries of steps in a real worker: stored exceptions, and the threads of plain functions."""

import asyncio
import threading
import time

import psycopg
import pytest

import rota
from rota.steps.io import job_clock, threads
from rota.testing import in_memory
from rota.worker.io.execution import executor
from tests.integration.steps import tries_program as program
from tests.integration.steps.test_isolations import lines, result_of
from tests.integration.worker.test_worker import bench, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture


@pytest.mark.matrix
@pytest.mark.parametrize(("isolation", "joins"), [("thread", False), ("thread", True), ("process", False)])
async def test_a_named_exception_is_stored_and_its_changes_are_rolled_back(bench, isolation, joins):
    await bench.conn.execute("CREATE TABLE data (id serial)")
    bench.app.job("flow", isolation=isolation)(program.declines)
    job = (await bench.app.enqueue("flow", joins)).id
    async with working(bench.app):
        assert await result_of(bench, job) == 1
    assert await bench.value("SELECT count(*) FROM data") == 0
    # A worker that does not know `raises` raises StepFailed for this state.
    assert await bench.value("SELECT state FROM rota.steps WHERE name = 'debit'") == "failed"


WAYS = ["timeout", "timeout of to_thread", "race", "race and suspension"]


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["async", "thread", "process", "coroutine in a child"])
async def test_nothing_follows_a_try_until_its_thread_has_stopped(bench, isolation, tmp_path, caplog):
    is_plain = isolation in ("thread", "process")
    handler = program.books_blocking if is_plain else program.books_awaiting
    bench.app.job("flow", isolation="process" if "child" in isolation else isolation, retry=rota.Fixed(0))(handler)
    async with working(bench.app):
        for how in WAYS if is_plain else [*WAYS, "cancel", "cancel of nested to_thread", "race of to_thread"]:
            job = (await bench.app.enqueue("flow", [how, str(tmp_path / how)])).id
            assert (await bench.ends(job)).state == "done"
            assert lines(tmp_path / how) == ["begin", "book"] * (2 if "timeout" in how else 1) + ["undo"], how
    assert await bench.value("SELECT count(result) FROM rota.steps WHERE name = 'book'") == 0
    assert "job waits for a step to stop" in caplog.text


@pytest.mark.soak
@pytest.mark.parametrize("isolation", ["async", "process"])
async def test_a_job_runs_a_limited_number_of_plain_steps_at_once(bench, isolation, monkeypatch):
    monkeypatch.setattr(threads, "BLOCKED_S", 1000)
    bench.app.job("flow", isolation=isolation)(program.fans_out)
    async with working(bench.app):
        for timeout_s in (0, 60):
            assert await result_of(bench, (await bench.app.enqueue("flow", timeout_s)).id) == 32


async def test_steps_that_wait_for_one_another_all_start(bench, monkeypatch):
    monkeypatch.setattr(threads, "BLOCKED_S", 0.01)
    barrier = threading.Barrier(100, timeout=60)

    @bench.app.job
    async def flow(ctx):
        return len(await asyncio.gather(*(ctx.step(f"s{n}", barrier.wait) for n in range(100))))

    async with working(bench.app):
        assert await result_of(bench, (await bench.app.enqueue(flow)).id) == 100


async def test_the_wait_for_a_thread_affects_neither_a_timeout_nor_another_job(bench, monkeypatch):
    monkeypatch.setattr(threads, "BLOCKED_S", 1000)
    freed, queued = threading.Event(), asyncio.Event()

    @bench.app.job
    async def crowd(ctx):
        steps = [ctx.step(f"s{n}", freed.wait, 60) for n in range(threads.AT_ONCE)]
        last = ctx.step("last", freed.is_set, timeout_s=0.01, max_tries=1)
        queued.set()
        await asyncio.gather(*steps, last, return_exceptions=True)

    @bench.app.job
    async def other(ctx):
        await queued.wait()
        await asyncio.sleep(0.1)
        stored = await bench.store.steps.load(job)
        await ctx.step("free", freed.set)
        return len(stored.steps)

    job = (await bench.app.enqueue(crowd)).id
    async with working(bench.app):
        assert await result_of(bench, (await bench.app.enqueue(other)).id) == 0
        assert (await bench.ends(job)).state == "done"


@pytest.mark.matrix
@pytest.mark.parametrize("returns_early", [True, False])
async def test_the_transaction_of_a_loser_commits_only_if_it_is_complete(bench, migrated_dsn, returns_early):
    await bench.conn.execute("CREATE TABLE data (id serial)")
    begun, lost = threading.Event(), threading.Event()

    def insert(conn):
        conn.execute("INSERT INTO data DEFAULT VALUES")
        begun.set()
        lost.wait(60)
        return returns_early and rota.current().should_stop

    @bench.app.job
    async def flow(ctx):
        with psycopg.connect(migrated_dsn) as conn:
            await ctx.first(slow=ctx.step("insert", insert, conn, conn=conn), fast=ctx.step("other", begun.wait))
            lost.set()
            return await asyncio.gather(ctx.step("count", bench.value, "SELECT count(*) FROM data"))

    async with working(bench.app):
        assert await result_of(bench, (await bench.app.enqueue(flow)).id) == [0 if returns_early else 1]


async def test_the_timeout_of_a_job_does_not_let_its_next_run_overtake_a_late_try(bench):
    trail, abandoned = [], threading.Event()

    def book(ctx, loop):
        while not ctx.should_stop:
            time.sleep(0.005)
        loop.call_soon_threadsafe(time_out, ctx._host.timeout)
        abandoned.wait(60)
        time.sleep(1.5)
        trail.append("book")

    def time_out(timeout):
        timeout.exceeded = True
        timeout._timers._abandon()
        abandoned.set()

    @bench.app.job(timeout_s=3600, retry=rota.Fixed(0))
    async def flow(ctx):
        if not abandoned.is_set():
            await ctx.step("book", book, ctx, asyncio.get_running_loop(), timeout_s=0.01)
        await ctx.step("undo", trail.append, "undo")

    async with working(bench.app):
        await bench.ends((await bench.app.enqueue(flow)).id)
        assert trail == ["book", "undo"]


@pytest.mark.ci
async def test_an_undo_follows_a_cancelled_try_that_outlasts_the_timeout_of_its_job(bench):
    trail = []

    def book():
        threading.Event().wait(2.5)
        trail.append("book")

    @bench.app.job(timeout_s=2, max_tries=1)
    async def flow(ctx):
        try:
            await asyncio.wait_for(ctx.step("book", book), 0.1)
        except TimeoutError:
            await ctx.step("undo", trail.append, "undo")
        return trail

    async with working(bench.app):
        assert await result_of(bench, (await bench.app.enqueue(flow)).id) == ["book", "undo"]


async def test_nothing_waits_for_an_abandoned_try_of_a_read_only_step(bench):
    app, freed, stops = bench.app, threading.Event(), []

    def read(ctx):
        freed.wait(600)
        stops.append(ctx.should_stop)

    @app.job(max_tries=1)
    async def awaits(ctx):
        for name, call in {"plain": (read, ctx), "delegated": (asyncio.to_thread, read, ctx)}.items():
            with pytest.raises(rota.StepFailed, match="timeout_s"):
                await ctx.step(name, *call, timeout_s=0.02, read_only=True)
        await ctx.first(slow=ctx.step("slow", read, ctx, read_only=True), fast=ctx.step("fast", int))
        return await ctx.step("fallback", len, stops, read_only=True)

    @app.job(max_tries=1)
    def blocks(ctx):
        with pytest.raises(rota.StepFailed, match="timeout_s"):
            ctx.step_sync("read", read, ctx, timeout_s=0.02, read_only=True)
        with pytest.raises(rota.StepError, match="both conn and read_only"):
            ctx.step("write", int, conn=bench.conn, read_only=True)
        return ctx.step("fallback", len, stops)

    try:
        for flow in awaits, blocks:
            async with working(app):
                assert await result_of(bench, (await app.enqueue(flow)).id) == 0
            with in_memory(app) as queue:
                job = await app.enqueue(flow)
                await queue.drain()
                assert await app.result(job, timeout_s=0) == 0
    finally:
        freed.set()


@pytest.mark.parametrize("returns", [True, False])
async def test_the_timeout_of_a_job_applies_after_the_wait_for_a_late_try(bench, monkeypatch, returns):
    monkeypatch.setattr(job_clock, "UNCOUNTED_S_MAX", 600 if returns else 0.05)
    freed = threading.Event()

    @bench.app.job(timeout_s=0.3, max_tries=1)
    async def flow(ctx):
        try:
            await ctx.step("read", freed.wait, 0.1 if returns else 600, timeout_s=0.01)
        except rota.StepFailed:
            await asyncio.Event().wait()
        finally:
            freed.set()

    async with working(bench.app):
        assert "job exceeded its timeout" in (await bench.ends((await bench.app.enqueue(flow)).id)).last_error


async def test_a_job_with_many_threads_leaves_some_for_other_jobs(bench, monkeypatch):
    monkeypatch.setattr(executor, "THREADS_MAX", 40)
    monkeypatch.setattr(threads, "BLOCKED_S", 0.001)
    freed = threading.Event()

    @bench.app.job(max_tries=1)
    async def crowd(ctx):
        steps = [ctx.step(f"s{n}", freed.wait, 20) for n in range(80)]
        await bench.app.enqueue(other, delay_s=0.8)
        return all(await asyncio.gather(*steps, ctx.step("last", freed.is_set, timeout_s=0.5)))

    @bench.app.job
    async def other(ctx):
        await ctx.step("free", freed.set)

    async with working(bench.app):
        assert await result_of(bench, (await bench.app.enqueue(crowd)).id) is True


async def test_a_job_times_out_if_steps_hang_in_all_its_step_threads(bench):
    freed = threading.Event()

    @bench.app.job(step_threads=1, timeout_s=0.3, max_tries=1)
    async def flow(ctx):
        try:
            await asyncio.gather(ctx.step("hangs", freed.wait, 60), ctx.step("frees", freed.set))
        finally:
            freed.set()

    async with working(bench.app):
        assert "job exceeded its timeout" in (await bench.ends((await bench.app.enqueue(flow)).id)).last_error
