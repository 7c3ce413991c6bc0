"""Retries go to another exec server, and a broken one rests and returns."""

import asyncio
import os
from contextlib import asynccontextmanager

import pytest

import rota
from rota.queue.io.machines import MachineStore
from rota.slots.client.io import client, health
from tests.integration.slots.balancer import Balancer
from tests.integration.slots.real_exec_server import real_exec_server, running
from tests.integration.slots.test_exec_jobs import WAIT_S, bench_of

pytestmark = pytest.mark.ci

SERVICES = """
[waitgroups.all]
processes = 1
[services.read]
command = ["sh", "-c", "echo >> {data}.calls; cat {data}"]
waitgroup = "all"
[services.hold_{name}]
command = ["sleep", "600"]
waitgroup = "all"
"""
RETRY = rota.Fixed(0.01)


async def until(condition):
    async with asyncio.timeout(WAIT_S):
        while not condition():
            await asyncio.sleep(0.01)


@pytest.fixture
async def servers(tmp_path, monkeypatch):
    """A server that lacks its data file, and one that has it."""
    monkeypatch.setattr(health, "TIMEOUT_S", WAIT_S)
    monkeypatch.setattr(client, "SEARCH_S", WAIT_S)
    (tmp_path / "good").write_text("good")
    bad, good = (real_exec_server(SERVICES.format(data=tmp_path / n, name=n), name=n) for n in ("bad", "good"))
    async with bad as first, good as second:
        yield first, second


@asynccontextmanager
async def busy(app, server):
    async with app.exec("hold_good") as run:
        await until(lambda: running(server) and len(app._exec_servers.instances()) == 2)
        yield
        run.cancel()


def read(ctx: rota.Context) -> str:
    return ctx.run_sync("read").output.decode()


def in_a_step(ctx: rota.Context) -> str:
    def read_new_input() -> str:
        return ctx.run_sync("read", input=bytes(ctx.current_step.tries)).output.decode()

    return ctx.step_sync("read", read_new_input)


async def unchecked(ctx: rota.Context) -> str:
    done = await ctx.run("read", check=False)
    assert done.receipt.ok
    return done.output.decode()


@pytest.mark.parametrize(("task", "options"), [(unchecked, {}), (in_a_step, {}), (in_a_step, {"isolation": "process"})])
async def test_a_retry_waits_for_the_busy_server(migrated_dsn, servers, task, options):
    async with bench_of(migrated_dsn, *servers) as bench:
        bench.app.job("read", max_tries=2, retry=RETRY, **options)(task)
        async with bench.working():
            async with busy(bench.app, servers[1]):
                job = await bench.app.enqueue("read")
                await until(bench.app._exec_servers._demand.selective)
            assert await bench.app.result(job, timeout_s=WAIT_S) == "good"


@pytest.mark.parametrize("in_step", [False, True])
async def test_a_task_with_its_own_event_loop_has_a_position_and_retries_elsewhere(migrated_dsn, servers, in_step):
    positions = []

    async def read_on_own_loop(ctx):
        async with ctx.exec("read") as run:
            while (ctx.current_step if in_step else ctx.job).tries > 1 and not positions:
                positions.extend(filter(None, [await run.position()]))
            return b"".join([chunk async for chunk in run.stdout]).decode()

    async with bench_of(migrated_dsn, *servers) as bench:

        def plain(ctx: rota.Context) -> str:
            return asyncio.run(read_on_own_loop(ctx))

        async def workflow(ctx: rota.Context) -> str:
            # The running sibling keeps the job in its worker between the tries of the step.
            sibling = ctx.step("sibling", until, lambda: positions)
            return (await asyncio.gather(ctx.step("read", plain, ctx), sibling))[0]

        bench.app.job("read", max_tries=2, retry=RETRY, exec="read")(workflow if in_step else plain)
        async with bench.working():
            async with busy(bench.app, servers[1]):
                job = await bench.app.enqueue("read")
                await until(lambda: positions)
            assert await bench.app.result(job, timeout_s=WAIT_S) == "good"
    assert (positions[0].ahead, positions[0].running) == (0, 1)


async def test_a_retry_avoids_the_server_on_which_its_command_was_interrupted(migrated_dsn, servers, tmp_path):
    os.mkfifo(tmp_path / "bad")

    async def impatient(ctx: rota.Context) -> str:
        async with asyncio.timeout(None) as limit, ctx.exec("read") as run:
            if ctx.job.tries == 1:
                await until((tmp_path / "bad.calls").exists)
                limit.reschedule(0)
            return b"".join([chunk async for chunk in run.stdout]).decode()

    async with bench_of(migrated_dsn, *servers) as bench:
        bench.app.job("read", max_tries=2, retry=RETRY)(impatient)
        async with bench.working():
            async with busy(bench.app, servers[1]):
                job = await bench.app.enqueue("read")
                await until(bench.app._exec_servers._demand.selective)
            assert await bench.app.result(job, timeout_s=WAIT_S) == "good"
        assert await MachineStore(await bench.app._database()).failing() == []


async def test_a_deployment_counts_against_no_server(migrated_dsn, servers, tmp_path):
    os.mkfifo(tmp_path / "bad")
    async with bench_of(migrated_dsn, *servers) as bench:
        bench.app.job("read", timeout_s=3600)(unchecked)
        async with busy(bench.app, servers[1]), bench.working():
            await bench.app.enqueue("read")
            await until((tmp_path / "bad.calls").exists)
        assert await MachineStore(await bench.app._database()).failing() == []


async def test_without_a_database_a_repeated_call_finds_another_server_behind_a_balancer(servers):
    async with Balancer([servers[0].port]) as balancer:
        app = rota.App(settings=rota.Settings(exec_addresses=f"127.0.0.1:{balancer.port}"))
        try:
            assert not (await app.run("read", check=False)).receipt.ok
            balancer.backends = [servers[1].port]
            pool = app._exec_servers._endpoints[0].pool
            await until(lambda: not pool.is_dialling)
            pool.covered_until = pool._grown_at = None  # On a busy machine, the first call has already searched.
            assert (await app.run("read")).output == b"good"
        finally:
            await app.stop()


async def test_the_wait_for_another_server_counts_towards_the_delay_of_its_job(migrated_dsn, servers):
    async with bench_of(migrated_dsn, *servers) as bench, busy(bench.app, servers[1]):
        await bench.app.run("read", check=False)
        with pytest.raises(rota.NoSlot) as raised:
            await bench.app.run("read", wait_s=0.125)
    assert raised.value.after_s == 59.875


async def test_a_resting_server_returns_through_a_trial_that_fails_no_job(migrated_dsn, servers, tmp_path, monkeypatch):
    monkeypatch.setattr(health, "REFRESH_S", 0)
    async with bench_of(migrated_dsn, *servers) as bench:
        app, store = bench.app, MachineStore(await bench.app._database())
        app.job("read", max_tries=2, retry=RETRY, exec="read")(read)
        app.job("once", max_tries=1)(read)
        app.job("unchecked", retry=rota.Fixed(3600))(unchecked)

        @app.job
        def step_once(ctx: rota.Context) -> str:
            return ctx.step_sync("read", read, ctx, max_tries=1)

        async def results(jobs):
            return {await app.result(job, timeout_s=WAIT_S) for job in jobs}

        async def run(*tasks):
            await bench.conn.execute("UPDATE rota.failing_machines SET trial_at = now()")
            found = await results([await app.enqueue(task) for task in tasks])
            return found, len((tmp_path / "bad.calls").read_text())

        async with bench.working():
            async with busy(app, servers[1]):
                # More than the share of 4: waiting retries do not keep jobs from the idle server.
                jobs = [await app.enqueue("read") for _ in range(6)]
                await until(lambda: app._exec_servers._demand.selective() == {"read": 6})
            assert await results(jobs) == {"good"}
            assert [row.machine for row in await store.failing() if row.resting_since] == [servers[0].broker.name]
            assert await run("once", "step_once") == ({"good"}, 6)
            assert app._exec_servers.standing({"read": ["read"]}).kinds["read"].slots == 1
            assert await run("read", "read", "read") == ({"good"}, 7)
            assert await run("unchecked") == ({"good"}, 8)
            (tmp_path / "bad").write_text("repaired")
            assert await run("unchecked") == ({"repaired"}, 9)
            assert await store.failing() == []


async def test_successes_and_cancellations_write_nothing_and_survive_a_failed_query(
    migrated_dsn, servers, caplog, monkeypatch
):
    monkeypatch.setattr(health, "REFRESH_S", 3600)
    async with bench_of(migrated_dsn, servers[1]) as bench:
        await bench.conn.execute("DROP TABLE rota.failing_machines")  # so that each statement logs a warning

        @bench.app.job(max_tries=1)
        async def calls(ctx: rota.Context) -> None:
            async with ctx.exec("hold_good") as run:
                await run.started()
                run.cancel()
            for _ in range(3):
                await ctx.run("read")

        async with bench.working():
            await bench.app.result(await bench.app.enqueue("calls"), timeout_s=WAIT_S)
    assert caplog.text.count("exec server health unavailable") == 1
