"""`ctx.log` in a handler with steps logs each line once."""

import asyncio

import pytest

import rota
from rota.testing import in_memory


@pytest.fixture
def app():
    return rota.App()


async def events(app, handler, **options):
    with in_memory(app, **options) as queue:
        await app.enqueue(handler)
        runs = await queue.drain(for_s=86400)
    return [line.event for ran in runs for line in ran.logs]


@pytest.mark.parametrize("replay_steps", [False, True])
@pytest.mark.parametrize("is_async", [False, True])
async def test_each_line_is_logged_once(app, is_async, replay_steps):
    async def coroutine(ctx):
        ctx.log.info("start")
        try:
            for number in range(5):
                await ctx.step(f"step-{number}", ctx.log.info, f"in {number}")
                ctx.log.bind(number=number).info(f"after {number}")
                await ctx.sleep(f"sleep-{number}", 60)
                ctx.log.info(f"awake {number}")
        finally:
            ctx.log.info("end")

    def plain(ctx):
        ctx.log.info("start")
        try:
            for number in range(5):
                ctx.step_sync(f"step-{number}", ctx.log.info, f"in {number}")
                ctx.log.info(f"after {number}")
                ctx.sleep_sync(f"sleep-{number}", 60)
                ctx.log.info(f"awake {number}")
        finally:
            ctx.log.info("end")

    lines = [f"{word} {number}" for number in range(5) for word in ("in", "after", "awake")]
    handler = app.job(coroutine if is_async else plain)
    assert await events(app, handler, replay_steps=replay_steps) == ["start", *lines, "end"]


async def test_each_try_of_a_step_logs(app):
    @app.job(max_tries=2)
    async def flow(ctx):
        def fail():
            ctx.log.info(f"try {ctx.current_step.tries}")
            raise OSError

        ctx.log.info("before")
        try:
            await ctx.step("fails", fail)
        except rota.StepFailed:
            ctx.log.exception("gave up")
        await ctx.sleep("nap", 60)

    assert await events(app, flow) == ["before", "try 1", "try 2", "gave up"]


async def test_concurrent_branches_log_once(app):
    @app.job
    async def flow(ctx):
        async def branch(name, seconds):
            await ctx.sleep(name, seconds)
            ctx.log.info(name)

        await asyncio.gather(branch("c", 30), branch("a", 10), branch("b", 20))
        await ctx.wait("never", timeout_s=5)
        ctx.log.info("late")

    assert await events(app, flow) == ["a", "b", "c", "late"]


async def test_the_lines_after_a_signal_are_new(app):
    @app.job
    async def flow(ctx):
        ctx.log.info("asked")
        ctx.log.info(await ctx.wait("answer"))
        await ctx.sleep("nap", 60)

    with in_memory(app) as queue:
        job = await app.enqueue(flow)
        runs = await queue.drain()
        await app.signal(job, "answer", "yes")
        runs += await queue.drain(for_s=120)
    assert [[line.event for line in ran.logs] for ran in runs] == [["asked"], ["yes"], []]


async def test_an_error_or_a_new_path_during_a_replay_is_logged(app):
    @app.job
    async def flow(ctx):
        await ctx.step("first", int)
        if ctx.job.lease.epoch == 2:
            try:
                raise ValueError("bad setting")
            except ValueError:
                ctx.log.exception("broken")
                raise
        if ctx.job.lease.epoch == 3:
            ctx.log.info("detour")
            await ctx.step("added", int)
        await ctx.sleep("nap", 60)

    with in_memory(app) as queue:
        await app.enqueue(flow)
        lines = [line for ran in await queue.drain(for_s=86400) for line in ran.logs]
    assert [line.event for line in lines] == ["broken", "detour"]
    assert "bad setting" in lines[0].fields["traceback"]


async def test_an_error_during_a_suspension_is_logged(app):
    @app.job
    async def flow(ctx):
        try:
            await ctx.sleep("nap", 60)
        finally:
            ctx.log.error("cannot clean up")

    assert await events(app, flow) == ["cannot clean up"] * 2


async def test_a_job_without_steps_logs_on_every_try(app):
    @app.job(max_tries=3)
    async def flow(ctx):
        ctx.log.info("trying")
        raise OSError

    assert await events(app, flow) == ["trying"] * 3
