"""`timeout_s` with exec calls, prefetching, `finish_with`, shutdown, and scripts that a child cannot import."""

import asyncio
import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

import rota
from rota.queue.job import State
from rota.worker.claiming import prefetch
from tests.integration.slots.real_exec_server import real_exec_server, slots_in_use
from tests.integration.worker.test_prefetch import LEASED, prefetch_once
from tests.integration.worker.test_worker import WAIT_S, made_bench, until, working

pytestmark = pytest.mark.ci

FOREVER_S = 3600


async def runs(ctx, service):
    return (await ctx.run(service, input=b"hello")).output.decode()


def runs_sync(ctx, service):
    return ctx.run_sync(service, input=b"hello").output.decode()


def sleeps(ctx, path):
    Path(path).touch()
    time.sleep(FOREVER_S)


async def awaits(ctx, path):
    Path(path).touch()
    await asyncio.sleep(FOREVER_S)


async def finishes(ctx, commits):
    async with ctx.connection() as conn, ctx.finish_with(conn):
        await conn.execute("INSERT INTO written VALUES ($1)", commits)
        if not commits:
            await asyncio.sleep(FOREVER_S)
    await asyncio.sleep(FOREVER_S)


@pytest.mark.matrix
@pytest.mark.parametrize("handler", [runs, runs_sync])
async def test_a_child_process_runs_commands_and_its_timeout_ends_them(migrated_dsn, handler):
    async with real_exec_server() as server, made_bench(migrated_dsn, exec_addresses=server.address) as bench:
        bench.app.job(isolation="process", timeout_s=FOREVER_S, max_tries=1)(handler)
        async with working(bench.app):
            assert await bench.app.result(await bench.app.enqueue(handler, "cat"), timeout_s=WAIT_S) == "hello"
            row = await bench.ends((await bench.app.enqueue(handler, "hang", timeout_s=1)).id)
            assert row.last_error.startswith("JobTimeout")
            await until(lambda: slots_in_use(server) == 0, what="the command ends")


async def test_the_wait_of_a_prefetched_job_does_not_count(migrated_dsn, monkeypatch):
    prefetch_once(monkeypatch.setattr, 1)
    monkeypatch.setattr(prefetch, "WAIT_MAX_S", FOREVER_S)
    gate = asyncio.Event()
    async with made_bench(migrated_dsn) as bench:

        @bench.app.job(limit=1, retry=rota.Fixed(0))
        async def gated():
            await gate.wait()

        await bench.app.enqueue(gated)
        job = await bench.app.enqueue(gated, timeout_s=2)
        async with working(bench.app):
            await bench.reaches(job.id, lambda row: row.state is State.LEASED)
            await asyncio.sleep(2.1)
            assert await bench.value(LEASED) == 2
            gate.set()
            row = await bench.ends(job.id)
        assert (row.state, row.tries) == (State.DONE, 1)


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["auto", "process"])
async def test_a_timeout_keeps_a_committed_success_and_rolls_back_any_other(migrated_dsn, isolation):
    async with made_bench(migrated_dsn) as bench:
        await bench.conn.execute("CREATE TABLE written (commits boolean)")
        bench.app.job(isolation=isolation, timeout_s=2, max_tries=1)(finishes)
        jobs = [await bench.app.enqueue(finishes, commits) for commits in (True, False)]
        async with working(bench.app):
            first, second = [await bench.ends(job.id) for job in jobs]
        assert second.state is State.FAILED
        # On a slow machine, the first job can time out before it commits.
        written = [commits for (commits,) in await bench.conn.fetch("SELECT commits FROM written")]
        assert ((await bench.row(first.id)).state, written) in [(State.DONE, [True]), (State.FAILED, [])]


@pytest.mark.soak
async def test_a_shutdown_requeues_jobs_with_a_timeout_without_using_a_try(migrated_dsn, tmp_path):
    async with made_bench(migrated_dsn) as bench:
        jobs = {}
        for name, handler, isolation in [("a", sleeps, "auto"), ("b", awaits, "auto"), ("c", awaits, "process")]:
            bench.app.job(name, isolation=isolation, timeout_s=FOREVER_S)(handler)
            jobs[tmp_path / name] = await bench.app.enqueue(name, str(tmp_path / name))
        async with working(bench.app):
            await until(lambda: all(path.exists() for path in jobs), what="the handlers start")
        rows = [await bench.row(job.id) for job in jobs.values()]
        assert [(row.state, row.tries) for row in rows] == [(State.QUEUED, 0)] * 3


SCRIPT = """
import asyncio, rota
app = rota.App()

@app.task(timeout_s=600, max_tries=1)
def work(): ...

async def main():
    worker = app.worker()
    async def stop_after_the_job():
        await worker.ready.wait()
        try:
            await app.result(await work.aenqueue())
        except rota.JobFailed as error:
            print(error)
        worker.stop()
    stopping = asyncio.create_task(stop_after_the_job())
    await worker.run()

asyncio.run(main())
"""


@pytest.mark.parametrize(
    ("arguments", "advice"), [(["-c", SCRIPT], "move it to a module"), (["script.py"], "Move that code under `if")]
)
def test_a_script_that_a_child_cannot_import_fails_with_advice(migrated_dsn, tmp_path, arguments, advice):
    (tmp_path / "script.py").write_text(SCRIPT)
    environment = {**os.environ, "ROTA_DSN": migrated_dsn}
    ended = subprocess.run(
        [sys.executable, *arguments],
        cwd=tmp_path,
        env=environment,
        capture_output=True,
        text=True,
        check=True,
        timeout=120,
    )
    assert advice in ended.stdout, ended.stderr
