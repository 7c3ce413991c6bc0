"""Durable steps that run commands on a real exec server."""

import asyncio
import logging
from contextlib import asynccontextmanager

import pytest

import rota
from rota.queue.job import State
from tests.integration.runners.local_apps import eventually
from tests.integration.slots.real_exec_server import real_exec_server, running, slots_in_use
from tests.integration.slots.test_exec_jobs import WAIT_S, bench_of
from tests.pages import ROOT, blocks_of

pytestmark = pytest.mark.ci

SERVICES = """
[waitgroups.all]
processes = 1
[services.note]
command = ["sh", "-c", "echo call >> \\"$0\\"; echo noted", "{calls}"]
waitgroup = "all"
[services.count]
command = ["wc", "-c"]
waitgroup = "all"
[services.fail]
command = ["false"]
waitgroup = "all"
[services.hang]
command = ["sleep", "600"]
waitgroup = "all"
"""


@pytest.fixture
def calls(tmp_path):
    return tmp_path / "calls"


@asynccontextmanager
async def deployed(dsn, calls):
    async with real_exec_server(SERVICES.replace("{calls}", str(calls))) as server, bench_of(dsn, server) as bench:
        yield server, bench


def is_waiting(row):
    return row.state is State.QUEUED and row.lease_epoch > 0 and row.run_after > row.now


def in_a_plain_function(ctx: rota.Context) -> str:
    done = ctx.step_sync("note", ctx.run_sync, "note")
    ctx.wait_sync("go")
    return f"{done.output.decode().strip()} {done.receipt.ok}"


async def in_a_coroutine(ctx: rota.Context) -> str:
    done = await ctx.step("note", ctx.run, "note")
    await ctx.wait("go")
    return f"{done.output.decode().strip()} {done.receipt.ok}"


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("handler", "options"),
    [(in_a_coroutine, {}), (in_a_plain_function, {}), (in_a_plain_function, {"isolation": "process"})],
)
async def test_a_replay_gets_the_output_of_a_command_without_running_it(migrated_dsn, calls, handler, options):
    async with deployed(migrated_dsn, calls) as (_, bench):
        bench.app.job("noting", **options)(handler)
        async with bench.working():
            job = await bench.app.enqueue("noting")
            await bench.wait_for(job.id, is_waiting)
            await bench.app.signal(job, "go")
            assert await bench.app.result(job, timeout_s=WAIT_S) == "noted True"
        assert calls.read_text() == "call\n"


async def test_the_example_of_the_guide_continues_after_its_sleep(migrated_dsn, calls):
    (text,) = [block.text for block in blocks_of(ROOT / "docs/guide/exec-calls.md") if "ctx.step" in block.text]
    async with deployed(migrated_dsn, calls) as (_, bench):
        exec(text.replace("3600", "0.2"), {"__name__": "guide", "rota": rota, "app": bench.app})
        async with bench.working():
            job = await bench.app.enqueue("measure_later", {"text": "abc"})
            assert await bench.app.result(job, timeout_s=WAIT_S) == 3


async def test_a_suspension_inside_a_block_frees_the_slot_and_is_no_failure(migrated_dsn, calls, caplog):
    async with deployed(migrated_dsn, calls) as (server, bench):

        @bench.app.job(max_tries=1)
        async def watch(ctx: rota.Context) -> str:
            async with ctx.exec("hang") as run:
                await eventually(lambda: running(server))
                value = await ctx.wait("go")
                run.cancel()
            return value

        async with bench.working():
            job = await bench.app.enqueue(watch)
            row = await bench.wait_for(job.id, is_waiting)
            await eventually(lambda: not slots_in_use(server))
            assert (row.tries, row.last_error) == (0, None)
            await bench.app.signal(job, "go", "resumed")
            assert await bench.app.result(job, timeout_s=WAIT_S) == "resumed"
    logged = [record for record in caplog.records if record.levelno >= logging.WARNING]
    assert [record for record in logged if record.name != "rota.worker" or "fail" in record.getMessage()] == []


async def test_no_slot_in_a_step_suspends_the_job_and_uses_no_try(migrated_dsn, calls):
    async with deployed(migrated_dsn, calls) as (server, bench):
        waits_s = [0.05]

        @bench.app.job(max_tries=1)
        async def patient(ctx: rota.Context) -> int:
            async def note() -> int:
                await ctx.run("note", wait_s=waits_s[-1])
                return ctx.current_step.tries

            return await ctx.step("note", note)

        async with bench.working():
            occupant = asyncio.create_task(bench.app.run("hang"))
            await eventually(lambda: running(server))
            job = await bench.app.enqueue(patient)
            row = await bench.wait_for(job.id, is_waiting)
            assert row.tries == 0 and "slot" in row.last_error
            assert [(step.state, step.tries) for step in await bench.app.steps(job)] == [("waiting", 0)]
            waits_s.append(WAIT_S)
            occupant.cancel()
            await asyncio.wait({occupant})
            await bench.store.retry(job.id)
            assert await bench.app.result(job, timeout_s=WAIT_S) == 1


@pytest.mark.matrix
@pytest.mark.parametrize(("call", "tries"), [({"service": "fail"}, 3), ({"service": "note", "timeout_s": -1}, 1)])
async def test_a_failed_command_uses_the_tries_of_its_step_and_a_refused_one_has_only_one(
    migrated_dsn, calls, call, tries
):
    async with deployed(migrated_dsn, calls) as (_, bench):

        @bench.app.job(max_tries=1, retry=rota.Fixed(0))
        async def convert(ctx: rota.Context) -> None:
            async def command() -> None:
                await ctx.run(**call)

            await ctx.step("command", command, max_tries=3)

        async with bench.working():
            job = await bench.app.enqueue(convert)
            row = await bench.wait_until_ended(job.id)
        (step,) = (await bench.store.steps.load(job.id)).steps
        assert (row.state, step.state, step.tries) == (State.FAILED, "failed", tries)
