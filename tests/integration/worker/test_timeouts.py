"""`timeout_s` in a real worker. The handlers that time out would otherwise run for an hour."""

import asyncio
import os
import signal
import threading
import time
from datetime import timedelta
from pathlib import Path

import pytest

import rota
from rota.queue.job import NewJob, State
from rota.queue.monitor.io.recorder import StatsRecorder
from tests.integration.worker.test_worker import made_bench, until, working

pytestmark = pytest.mark.ci

FOREVER_S = 3600
LIMIT_S = 2.0
"""Long enough for a handler that has been called to reach its first lines, also on a busy machine."""


@pytest.fixture
async def bench(migrated_dsn):
    async with made_bench(migrated_dsn, timeout_grace_s=FOREVER_S, max_tries=1) as made:
        yield made


def sleeps(ctx, path):
    try:
        threading.Event().wait(FOREVER_S)
    finally:
        time.sleep(0.05)
        Path(path).write_text("cleaned up")


async def awaits(ctx, path):
    try:
        Path(path).write_text("started")
        await asyncio.sleep(FOREVER_S)
    finally:
        await asyncio.sleep(0.05)
        Path(path).write_text("cleaned up")


def where(ctx):
    return [os.getpid(), ctx.job.timeout_s]


async def where_async(ctx):
    await asyncio.sleep(0)
    return [os.getpid(), rota.current().job.kind]


def outlasts_the_lease(ctx):
    time.sleep(7)


def hangs(ctx):
    time.sleep(FOREVER_S)


@pytest.mark.soak
async def test_a_timeout_fails_the_try_after_the_cleanup_and_names_the_place(bench, tmp_path):
    kinds = {"plain": (sleeps, "auto"), "coroutine": (awaits, "auto"), "coroutine_in_child": (awaits, "process")}
    for name, (function, isolation) in kinds.items():
        bench.app.job(name, isolation=isolation, timeout_s=timedelta(seconds=LIMIT_S))(function)
    jobs = {name: await bench.app.enqueue(name, str(tmp_path / name)) for name in kinds}
    async with working(bench.app):
        for name, job in jobs.items():
            row = await bench.ends(job.id)
            assert row.state is State.FAILED
            assert row.last_error.startswith("JobTimeout: The job exceeded its timeout of 2 s (test_timeouts.py:")
            assert (tmp_path / name).read_text() == "cleaned up"
            error_class, traceback = await bench.conn.fetchrow(
                "SELECT error_class, traceback FROM rota.tries WHERE job_id = $1", job.id
            )
            assert error_class == "rota.errors.JobTimeout"
            assert "(FOREVER_S)" in traceback


@pytest.mark.soak
async def test_the_metrics_count_the_tries_that_time_out(bench):
    bench.app.job(timeout_s=0.05, max_tries=2, retry=rota.Fixed(0))(hangs)
    bench.app.job(timeout_s=600)(where_async)
    jobs = [await bench.app.enqueue(kind) for kind in (hangs, where_async)]
    recorder = StatsRecorder()
    worker = bench.app.worker(metering=recorder)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(worker.run())
        for job in jobs:
            await bench.ends(job.id)
        worker.stop()
    assert {kind: count for kind, count in recorder.stats.timeouts.items() if count} == {"hangs": 2}


@pytest.mark.soak
async def test_only_the_job_with_a_timeout_leaves_the_thread(bench):
    bench.app.job(where)
    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue(where)) == [os.getpid(), None]
        first, second = [await bench.app.result(await bench.app.enqueue(where, timeout_s=600)) for _ in range(2)]
    assert first[0] != os.getpid() and first[1] == 600
    assert second == first, "the child process is reused"


@pytest.mark.soak
async def test_the_timeout_of_a_job_overrides_that_of_its_kind(bench):
    @bench.app.job(timeout_s=0.001)
    async def extended():
        await asyncio.sleep(0.1)

    bench.app.job(timeout_s=FOREVER_S)(hangs)
    longer, shorter = await bench.app.enqueue(extended, timeout_s=600), await bench.app.enqueue(hangs, timeout_s=0.1)
    async with working(bench.app):
        assert (await bench.ends(longer.id)).state is State.DONE
        assert "timeout of 0.1 s" in (await bench.ends(shorter.id)).last_error


@pytest.mark.soak
async def test_the_start_of_a_child_process_does_not_count(bench, tmp_path, monkeypatch):
    (tmp_path / "slow_to_import.py").write_text(
        f"import os, time\nif os.getpid() != {os.getpid()}: time.sleep({LIMIT_S + 1})\ndef quick(): return 'done'\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    bench.app.override(timeout_grace_s=0.5).job(timeout_s=LIMIT_S)(__import__("slow_to_import").quick)
    async with working(bench.app):
        assert await bench.app.result(await bench.app.enqueue("quick")) == "done"


@pytest.mark.soak
async def test_a_job_with_a_timeout_needs_no_progress_unless_its_kind_sets_a_lease(bench):
    bench.app.override(lease_s=6.0, heartbeat_s=1.0).job(timeout_s=600)(outlasts_the_lease)

    @bench.app.job(timeout_s=600)
    async def silent():
        await asyncio.sleep(7)

    @bench.app.job(timeout_s=600, lease_s=6)
    async def stalls():
        await asyncio.sleep(FOREVER_S)

    jobs = [await bench.app.enqueue(kind) for kind in (outlasts_the_lease, silent, stalls)]
    async with working(bench.app):
        rows = [await bench.ends(job.id) for job in jobs]
    assert [row.state for row in rows] == [State.DONE, State.DONE, State.FAILED]
    assert "JobTimeout" not in rows[2].last_error


@pytest.mark.soak
@pytest.mark.parametrize("timeout_s", [None, FOREVER_S])
async def test_an_async_handler_runs_in_a_child_process_and_can_be_cancelled(bench, tmp_path, timeout_s):
    bench.app.job(isolation="process", timeout_s=timeout_s)(where_async)
    bench.app.override(cancel_grace_s=60.0).job(isolation="process", timeout_s=timeout_s)(awaits)
    path = tmp_path / "steps"
    async with working(bench.app):
        pid, kind = await bench.app.result(await bench.app.enqueue(where_async))
        assert pid != os.getpid() and kind == "where_async"
        job = await bench.app.enqueue(awaits, str(path))
        await until(path.exists, what="the handler starts")
        await bench.app.cancel(job.id)
        assert (await bench.ends(job.id)).state is State.CANCELLED
    assert path.read_text() == "cleaned up"


async def test_a_coroutine_that_awaits_a_deaf_task_is_abandoned(bench):
    release = asyncio.Event()

    async def deaf():
        while not release.is_set():
            await ignoring_cancels()

    async def ignoring_cancels():
        try:
            await release.wait()
        except asyncio.CancelledError:
            bench.ran.append("cancelled")

    @bench.app.override(timeout_grace_s=0.1).job(timeout_s=0.1)
    async def waits():
        try:
            await asyncio.create_task(deaf())
            bench.ran.append("resumed")
        finally:
            bench.ran.append("finally")

    try:
        async with working(bench.app):
            row = await bench.ends((await bench.app.enqueue(waits)).id)
            assert "so it was abandoned" in row.last_error and "finally" in bench.ran
    finally:
        release.set()
    await asyncio.sleep(0.05)
    assert "resumed" not in bench.ran


async def test_a_coroutine_with_a_timeout_awaits_tasks_as_any_other(bench):
    async def fails():
        await asyncio.sleep(0)
        raise KeyError("k")

    @bench.app.job(timeout_s=FOREVER_S)
    async def waits(ctx):
        seen = await asyncio.gather(asyncio.sleep(0.01, "first"), asyncio.create_task(asyncio.sleep(0, "second")))
        with pytest.raises(KeyError):
            await asyncio.create_task(fails())
        endless = asyncio.create_task(asyncio.sleep(FOREVER_S))
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await endless
        return [*seen, endless.cancelled()]

    job = await bench.app.enqueue(waits)
    async with working(bench.app):
        assert await bench.app.result(job, timeout_s=60) == ["first", "second", True]


async def test_what_a_timed_out_coroutine_left_behind_cannot_cancel_the_next_job(bench):
    left_behind = []

    @bench.app.job
    async def pair(ctx, is_late: bool):
        if is_late:
            left_behind.append(asyncio.current_task().cancel)
            while not ctx.should_stop:
                time.sleep(0.01)
            return None
        left_behind[0]()
        return await asyncio.sleep(0.01, "finished")

    late = await bench.app.enqueue(pair, True, priority=1, timeout_s=0.01)
    following = await bench.app.enqueue(pair, False)
    async with working(bench.app):
        assert (await bench.ends(late.id)).last_error.startswith("JobTimeout")
        assert await bench.app.result(following, timeout_s=60) == "finished"
        assert (await bench.ends(following.id)).lease_epoch == 1


async def test_a_blocking_coroutine_that_cannot_be_interrupted_fails_when_it_returns(bench):
    @bench.app.job(timeout_s=0.01)
    async def blocks():
        time.sleep(0.5)

    # The application uses the signal itself, and keeps it.
    previous = signal.signal(signal.SIGURG, signal.SIG_IGN)
    try:
        async with working(bench.app):
            row = await bench.ends((await bench.app.enqueue(blocks)).id)
    finally:
        signal.signal(signal.SIGURG, previous)
    assert row.state is State.FAILED and "the event loop was blocked" in row.last_error


@pytest.mark.parametrize("awaits", ["sleep", "result", "results"])
async def test_a_timeout_in_gather_or_result_does_not_blame_a_blocked_loop(bench, awaits):
    @bench.app.job(timeout_s=0.2, max_tries=1)
    async def waits(ctx: rota.Context):
        if awaits == "sleep":
            await asyncio.gather(asyncio.sleep(600), asyncio.sleep(600))
        elif awaits == "result":
            await bench.app.result(ctx.job.id)
        else:
            await asyncio.gather(bench.app.result(ctx.job.id), return_exceptions=True)

    async with working(bench.app):
        row = await bench.ends((await bench.app.enqueue(waits)).id)
    assert row.last_error.startswith("JobTimeout") and "blocked" not in row.last_error


async def test_a_job_from_another_program_fails_if_its_handler_needs_a_thread(bench):
    bench.app.job(isolation="thread", max_tries=3)(where)
    job_id = await bench.value("SELECT id FROM rota.enqueue('where', timeout_s => 5)")
    async with working(bench.app):
        row = await bench.ends(job_id)
    assert (row.state, row.tries) == (State.FAILED, 1)
    assert row.last_error.startswith("A job of task 'where' cannot have timeout_s: it has isolation='thread'")


async def test_every_way_to_enqueue_stores_the_timeout(bench):
    app = bench.app

    @app.job
    async def parent(ctx):
        ctx.enqueue("ctx", timeout_s=timedelta(seconds=1.5))
        async with ctx.connection() as conn, ctx.finish_with(conn):
            pass

    await asyncio.to_thread(app.sync.enqueue, "sync", timeout_s=1.5)
    await app.enqueue_many([app.new("copy", timeout_s=1.5), *[NewJob("none")] * 60], conn=bench.conn)
    async with app.batch() as batch:
        batch.add("batch", timeout_s=1.5)
    async with working(app):
        await app.result(await app.enqueue(parent, timeout_s=600))
    rows = await bench.conn.fetch("SELECT DISTINCT kind, timeout_s FROM rota.jobs")
    assert dict(map(tuple, rows)) == {"sync": 1.5, "copy": 1.5, "batch": 1.5, "ctx": 1.5, "none": None, "parent": 600}
