"""Which items of a stream a replay or a retry repeats, with a real handler on both stores."""

import asyncio

import rota
from tests.conformance.apps import app_on, draining


async def emitted(target, handler):
    app = app_on(target)
    app.job("flow", retry=rota.Fixed(0))(handler)
    async with draining(app) as drain:
        job = await app.enqueue("flow")
        await drain(for_s=10_000)
        assert (await app.status(job)).state == "done"
        return [item async for item in app.stream(job)]


async def test_a_suspension_neither_repeats_the_first_item_nor_emits_from_a_finally_block(target):
    async def flow(ctx):
        ctx.emit("start")
        try:
            await ctx.sleep("nap", 5000)
            ctx.emit("awake")
        finally:
            ctx.emit("left")

    assert [item.value for item in await emitted(target, flow)] == ["start", "awake", "left"]


async def test_the_item_of_a_failed_try_does_not_hide_that_of_the_next(target):
    async def flow(ctx):
        await ctx.step("first", asyncio.sleep, 0)
        ctx.emit("checking")
        if ctx.job.tries == 1:
            ctx.emit("error")
            raise OSError("down")
        ctx.emit("ok")

    assert [item.value for item in await emitted(target, flow)] == ["checking", "error", "ok"]


async def test_each_try_of_a_job_without_steps_has_its_own_run(target):
    def flow(ctx):
        ctx.emit("The")
        if ctx.job.tries == 1:
            raise OSError("down")

    assert [(item.value, item.step, item.run) for item in await emitted(target, flow)] == [
        ("The", None, 1),
        ("The", None, 2),
    ]
