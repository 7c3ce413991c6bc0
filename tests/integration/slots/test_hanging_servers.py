"""An exec server that hangs costs a job one try, even if the retry is due at once and the database is slow."""

import asyncio
import os
from contextlib import asynccontextmanager

import pytest

import rota
from tests.integration.slots.test_exec_jobs import WAIT_S, bench_of
from tests.integration.slots.test_failing_servers import RETRY, busy, read, servers, unchecked, until  # noqa: F401

HANG_S = 2
SLOW_WRITE_S = 0.3
HEALTH_LOCK = "hashtextextended('rota machines', 0)"


async def read_async(ctx: rota.Context) -> str:
    return (await ctx.run("read")).output.decode()


async def never_cancelled(ctx: rota.Context) -> str:
    (done,), _ = await asyncio.wait([asyncio.create_task(read_async(ctx))])
    return done.result()


async def in_a_step(ctx: rota.Context) -> str:
    return await ctx.step("read", read_async, ctx, timeout_s=HANG_S)


def in_a_plain_step(ctx: rota.Context) -> str:
    return ctx.step_sync("read", read, ctx, timeout_s=HANG_S)


def on_its_own_loop(ctx: rota.Context) -> str:
    return ctx.step_sync("read", read_async, ctx, timeout_s=HANG_S)


async def beside_another_step(ctx: rota.Context) -> str:
    """The running sibling keeps the job in its worker, so the step is retried without a completion in between."""
    done = asyncio.Event()

    def read_or_time_out() -> str:
        return asyncio.run(asyncio.wait_for(read_async(ctx), HANG_S if ctx.current_step.tries == 1 else WAIT_S))

    async def first() -> str:
        try:
            return await ctx.step("read", read_or_time_out)
        finally:
            done.set()

    return (await asyncio.gather(first(), ctx.step("sibling", done.wait)))[0]


@asynccontextmanager
async def slow_health_record(conn):
    """Delays the first write of a server's health, as the simultaneous writes of other jobs would."""

    async def release():
        waiting = "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND pg_backend_pid() = ANY(pg_blocking_pids(pid))"
        while not await conn.fetchval(waiting):
            await asyncio.sleep(0.02)
        await asyncio.sleep(SLOW_WRITE_S)
        await conn.execute(f"SELECT pg_advisory_unlock({HEALTH_LOCK})")

    await conn.execute(f"SELECT pg_advisory_lock({HEALTH_LOCK})")
    yield
    await asyncio.wait_for(release(), WAIT_S)


async def retry_after_a_hang(dsn, servers, tmp_path, task, options):  # noqa: F811
    """Runs a job that meets the hanging server first. Returns its ID, and the strikes of each failing server."""
    os.mkfifo(tmp_path / "bad")
    async with bench_of(dsn, *servers) as bench:
        bench.app.job("read", max_tries=10, retry=RETRY, **options)(task)
        async with bench.working():
            async with busy(bench.app, servers[1]):
                async with slow_health_record(bench.conn):
                    job = await bench.app.enqueue("read")
                await asyncio.sleep(SLOW_WRITE_S)
            assert await bench.app.result(job, timeout_s=WAIT_S) == "good"
        assert (tmp_path / "bad.calls").read_text() == "\n"
        return str(job.id), dict(await bench.conn.fetch("SELECT machine, strikes FROM rota.failing_machines"))


@pytest.mark.parametrize(
    ("task", "options"),
    [
        (unchecked, {"timeout_s": HANG_S}),
        (never_cancelled, {"timeout_s": HANG_S}),
        pytest.param(on_its_own_loop, {}, marks=pytest.mark.ci),
        pytest.param(read, {"timeout_s": HANG_S}, marks=pytest.mark.ci),
        pytest.param(unchecked, {"lease_s": 12}, marks=pytest.mark.ci),
        pytest.param(read, {"lease_s": 12}, marks=pytest.mark.soak),
        pytest.param(in_a_step, {}, marks=pytest.mark.ci),
        pytest.param(in_a_plain_step, {}, marks=pytest.mark.ci),
        pytest.param(in_a_step, {"isolation": "process"}, marks=pytest.mark.soak),
        pytest.param(in_a_plain_step, {"isolation": "process"}, marks=pytest.mark.ci),
    ],
)
async def test_a_command_that_hangs_until_a_timeout_is_retried_elsewhere_and_counts_against_its_server(
    migrated_dsn,
    servers,  # noqa: F811
    tmp_path,
    task,
    options,
):
    job_id, strikes = await retry_after_a_hang(migrated_dsn, servers, tmp_path, task, options)
    assert strikes == {servers[0].broker.name: [job_id]}


async def test_a_step_that_is_retried_in_the_same_run_avoids_the_server_too(migrated_dsn, servers, tmp_path):  # noqa: F811
    _, strikes = await retry_after_a_hang(migrated_dsn, servers, tmp_path, beside_another_step, {})
    assert strikes == {}  # The task's own timeout says nothing about the server.
