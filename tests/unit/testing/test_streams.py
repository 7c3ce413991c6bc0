"""Streams in an in-memory queue, and which items a replay repeats."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

import rota
from rota.testing import in_memory


async def emitted(handler, **options):
    app = rota.App()
    app.job("flow", retry=rota.Fixed(1))(handler)
    with in_memory(app, **options) as queue:
        job = await app.enqueue("flow")
        await queue.drain(for_s=100)
        items = [item async for item in app.stream(job)]
        assert [value for ran in queue.ran for value in ran.emitted] == [item.value for item in items]
        return items


@pytest.mark.parametrize("replay_steps", [False, True])
async def test_equal_items_of_concurrent_branches_arrive_once_each(replay_steps):
    async def flow(ctx):
        async def branch(name, seconds):
            ctx.emit("tick")
            await ctx.sleep(name, seconds)
            ctx.emit("tick")
            await ctx.step(f"{name}-step", asyncio.sleep, 0)
            ctx.emit(name)

        await asyncio.gather(branch("slow", 9), branch("fast", 3))
        ctx.emit("tick")

    items = await emitted(flow, replay_steps=replay_steps)
    assert [item.value for item in items] == ["tick", "tick", "tick", "fast", "tick", "slow", "tick"]


async def test_a_callback_in_another_thread_emits_for_the_running_step():
    def flow(ctx):
        with ThreadPoolExecutor(1) as pool:
            ctx.step("talk", lambda: pool.submit(ctx.emit, "token").exception())

    assert [(item.value, item.step) for item in await emitted(flow)] == [("token", "talk")]


@pytest.mark.parametrize(
    ("value", "message"), [(object(), "stream item"), ("x" * 2**20, "1,048,576")], ids=["type", "size"]
)
async def test_a_value_that_cannot_be_stored_is_refused(value, message):
    async def flow(ctx):
        with pytest.raises(rota.PayloadError, match=message):
            ctx.emit(value)
        ctx.emit("refused")

    assert [item.value for item in await emitted(flow)] == ["refused"]


def test_the_reader_of_a_waiting_job_gets_its_items_and_then_an_error():
    app = rota.App()

    @app.task
    def ask(wait: bool):
        rota.current().emit("Approve?")
        return wait and rota.current().wait_sync("approval")

    assert ask(False) is False
    with in_memory(app) as queue:
        job = ask.enqueue(True)
        queue.sync.drain()
        stream = app.sync.stream(job)
        assert next(stream).value == "Approve?"
        with pytest.raises(rota.ResultTimeout, match="approval"):
            next(stream)


async def test_a_compensation_can_emit():
    app = rota.App()

    @app.job(compensate=True)
    async def order(ctx):
        try:
            ctx.emit("waiting")
            await ctx.wait("approval")
        except rota.JobCancelled:
            ctx.emit("refunding")
            await ctx.sleep("refund", 5)
            ctx.emit("refunded")
            raise

    with in_memory(app) as queue:
        job = await app.enqueue(order)
        await queue.drain()
        await app.cancel(job)
        await queue.drain(for_s=10)
        assert [item.value async for item in app.stream(job)] == ["waiting", "refunding", "refunded"]
