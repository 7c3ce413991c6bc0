"""A worker resets a job's tries after a new step, and stores each of its log lines once."""

import asyncio

import pytest

import rota
from rota.queue.steps import STEPS_MAX
from tests.integration.steps import interrupted_program as program
from tests.integration.worker.test_worker import bench, until, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture

INTERRUPTIONS = {"dies": {"isolation": "process"}, "times out": {"timeout_s": 1}, "stalls": {"lease_s": 1.5}}
RETRY = rota.Fixed(0.01)


@pytest.mark.matrix
@pytest.mark.parametrize("how", INTERRUPTIONS)
async def test_interruptions_at_different_steps_do_not_add_up(bench, how, tmp_path):
    bench.app.job("flow", max_tries=3, retry=RETRY, **INTERRUPTIONS[how])(program.four_steps)
    job = await bench.app.enqueue("flow", [how, str(tmp_path), None])
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert row.state == "done" and row.lease_epoch >= 5, row.last_error


@pytest.mark.soak
async def test_a_step_that_always_crashes_gets_all_tries_and_fails(bench, tmp_path):
    bench.app.job("flow", max_tries=3, retry=RETRY, isolation="process")(program.four_steps)
    job = await bench.app.enqueue("flow", ["dies", str(tmp_path), "c"])
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert (row.state, row.tries, row.lease_epoch) == ("failed", 3, 5)


async def test_a_timeout_that_the_kind_does_not_retry_stays_final(bench):
    @bench.app.job(timeout_s=1, fail_on=rota.JobTimeout, retry=RETRY)
    async def flow(ctx):
        if ctx.job.tries == 1:
            raise OSError
        await ctx.step("first", int)
        await ctx.step("hangs", asyncio.Event().wait)

    async with working(bench.app):
        row = await bench.ends((await bench.app.enqueue(flow)).id)
    assert (row.state, row.lease_epoch) == ("failed", 2)


async def test_a_handler_that_always_raises_fails_although_its_steps_are_new(bench):
    @bench.app.job(max_tries=3, retry=RETRY)
    async def flow(ctx):
        await ctx.step(f"step-{ctx.job.lease.epoch}", int)
        raise OSError

    async with working(bench.app):
        row = await bench.ends((await bench.app.enqueue(flow)).id)
    assert (row.state, row.lease_epoch) == ("failed", 3)


@pytest.mark.soak
async def test_the_limit_on_steps_ends_a_crashing_handler_whose_steps_are_always_new(bench):
    bench.app.job("flow", max_tries=2, retry=RETRY, isolation="process")(program.new_names)
    job = await bench.app.enqueue("flow")
    await bench.conn.execute(
        "INSERT INTO rota.steps (job_id, name, number, type, state) VALUES ($1, 'old', $2, 'step', 'done')",
        job.id,
        STEPS_MAX - 3,
    )
    await bench.conn.execute("UPDATE rota.open_jobs SET lease_epoch = 1")
    async with working(bench.app):
        row = await bench.ends(job.id)
    assert (row.state, row.lease_epoch) == ("failed", 5) and "one too many" in row.last_error


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_each_log_line_is_stored_once_and_kept(bench, isolation):
    bench.app.job("flow", isolation=isolation)(program.logs)
    job = await bench.app.enqueue("flow")

    async def all_lines():
        lines = [line.event for line in await bench.store.logs([job.id])]
        return "end" in lines and lines

    async with working(bench.app):
        await bench.ends(job.id)
        lines = await until(all_lines, what="the last line is stored")
    assert lines == [*(f"{word} {number}" for number in range(5) for word in ("before", "in")), "end"]
