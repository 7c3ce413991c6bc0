"""`ctx.progress` is stored without waiting for a heartbeat, and reports the usual mistakes."""

import asyncio
import time
from decimal import Decimal

import psycopg
import pytest

import rota
from rota.testing import drain, in_memory
from tests.integration.console.running_worker import WAIT_S, working
from tests.integration.worker import progress_program


async def test_progress_is_stored_long_before_the_first_heartbeat(migrated_dsn, tmp_path):
    app = rota.App(dsn=migrated_dsn).override(lease_s=3600, heartbeat_s=1000)
    tasks = [
        app.task(progress_program.report),
        app.task(progress_program.in_child, isolation="process"),
        app.task(progress_program.block_the_loop),
    ]
    stop = tmp_path / "stop"

    def wait_for_progress(jobs: int, *, then=lambda: None) -> None:
        query, ends_at = "SELECT count(*) FROM rota.jobs WHERE progress ->> 'text' = 'half'", time.monotonic() + WAIT_S
        with psycopg.connect(migrated_dsn, autocommit=True) as conn:
            while (stored := conn.execute(query).fetchone()[0]) < jobs and time.monotonic() < ends_at:
                time.sleep(0.02)
        then()
        assert stored == jobs

    async with app, working(app):
        jobs = [await task.aenqueue(str(stop)) for task in tasks[:2]]
        await asyncio.to_thread(wait_for_progress, 2)
        waiting = asyncio.get_running_loop().run_in_executor(None, lambda: wait_for_progress(3, then=stop.touch))
        jobs.append(await tasks[2].aenqueue(str(stop)))
        await waiting
        for job in jobs:
            await app.result(job, timeout_s=WAIT_S)
            assert (await app.status(job)).progress == {"fraction": 1, "text": "all"}
    with psycopg.connect(migrated_dsn) as conn:
        assert conn.execute("SELECT event FROM rota.job_logs").fetchall() == [("progress out of range",)] * 3


async def test_finish_with_stores_the_last_progress(migrated_dsn):
    app = rota.App(dsn=migrated_dsn)

    @app.job
    async def load(ctx):
        async with ctx.connection() as conn, ctx.finish_with(conn):
            ctx.progress(1, rows=7)

    async with app:
        job = await app.enqueue("load")
        await drain(app)
        assert (await app.status(job)).progress == {"fraction": 1, "rows": 7}


async def run_with(*calls):
    app = rota.App()

    @app.job(max_tries=1)
    async def load(ctx):
        for arguments in calls:
            ctx.progress(*arguments)

    with in_memory(app) as queue:
        job = await app.enqueue("load")
        await queue.drain()
        return await app.status(job)


@pytest.mark.parametrize(
    ("number", "stored", "warnings"),
    [(40, 1, 1), (-1, 0, 1), (float("nan"), 0, 1), (1 + 1e-12, 1, 0), (Decimal("0.5"), 0.5, 0)],
)
async def test_a_number_out_of_range_warns_once_and_fails_no_job(caplog, number, stored, warnings):
    status = await run_with([number], [number])
    assert (status.state, status.progress) == ("done", {"fraction": stored})
    assert caplog.text.count("progress out of range") == caplog.text.count("progress(3 / 10)") == warnings


@pytest.mark.parametrize("arguments", [(3, 10), ("page 3",), ({"row": 3},)])
async def test_arguments_of_the_wrong_type_name_the_right_call(arguments):
    status = await run_with(arguments)
    assert status.error.startswith("TypeError: ctx.progress takes a fraction from 0 to 1")
    assert "(test_progress.py:" in status.error
