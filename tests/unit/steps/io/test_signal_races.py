"""The sender of a signal and a task that races its wait agree on whether the signal came in time."""

import asyncio
from contextlib import suppress

import pytest

import rota
from rota.testing import in_memory


async def first(ctx):
    return (await ctx.first(paid=ctx.wait("paid"), late=ctx.sleep("deadline", 100)))[0]


async def nested(ctx):
    inner = ctx.first(paid=lambda: ctx.wait("paid"), other=lambda: ctx.wait("other"))
    return "late" if (await ctx.first(inner=inner, late=ctx.sleep("deadline", 100)))[0] == "late" else "paid"


async def against_a_join(ctx):
    child = await ctx.spawn("child", "unserved")
    with suppress(TimeoutError):
        return (await ctx.first(paid=ctx.wait("paid"), child=ctx.join("join", [child], timeout_s=100)))[0]
    return "late"


async def in_group(ctx):
    async with asyncio.TaskGroup() as group:
        group.create_task(ctx.wait("paid"))


async def second_wait(ctx):
    await ctx.sleep("pause", 10)
    await ctx.wait("paid")


def within(work):
    async def decide(ctx):
        with suppress(TimeoutError):
            async with asyncio.timeout(100):
                await work(ctx)
            return "paid"
        return "late"

    return decide


async def after_a_reminder(ctx):
    async def remind():
        await ctx.step("remind", int)
        await ctx.sleep("deadline", 100)

    return (await ctx.first(paid=ctx.wait("paid"), late=remind()))[0]


async def shielded(ctx):
    paid = asyncio.create_task(ctx.wait("paid"))
    await ctx.first(paid=asyncio.shield(paid), late=ctx.sleep("deadline", 100))
    await ctx.step("remind", int)
    return await paid and "paid"


async def shielded_from_a_timeout(ctx):
    paid = asyncio.create_task(ctx.wait("paid"))
    await within(lambda _: asyncio.shield(paid))(ctx)
    await within(lambda _: asyncio.wait([paid]))(ctx)
    return await paid and "paid"


async def outside_the_timeout(ctx):
    async with asyncio.TaskGroup() as group:
        group.create_task(ctx.wait("paid"))
        await within(lambda _: ctx.sleep("nap", 1000))(ctx)
    return "paid"


async def in_a_cleanup(ctx):
    async def work():
        try:
            await ctx.wait("other")
        finally:
            await ctx.wait("paid")

    await ctx.first(work=work(), late=ctx.sleep("deadline", 100))
    return "paid"


async def next_round(ctx):
    if await first(ctx) == "late":
        raise rota.Again
    return "paid"


async def play(decide, *, after_s, worker_is_down=True, replay_steps=False):
    """Returns whether the signal was accepted, and the task's decision."""
    app = rota.App()
    app.job("order")(decide)
    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue("order")
        await queue.drain(for_s=20)
        if worker_is_down:
            queue.clock.advance(after_s - 20)
        else:
            await queue.drain(for_s=after_s - 20)
        is_accepted = False
        with suppress(rota.SignalRefused):
            is_accepted = await app.signal(job, "paid")
        queue.clock.advance(1000)
        await queue.drain(for_s=2000)
        return is_accepted, await app.result(job, timeout_s=0)


RACES = [
    first,
    nested,
    against_a_join,
    within(lambda ctx: ctx.wait("paid")),
    within(lambda ctx: asyncio.gather(ctx.wait("paid"))),
    within(lambda ctx: ctx.first(paid=ctx.wait("paid"), other=ctx.wait("other"))),
    within(in_group),
    within(second_wait),
]


@pytest.mark.parametrize("replay_steps", [False, True])
@pytest.mark.parametrize("decide", RACES)
async def test_the_deadline_decides_although_no_worker_runs(decide, replay_steps):
    assert await play(decide, after_s=99, replay_steps=replay_steps) == (True, "paid")
    assert await play(decide, after_s=101, replay_steps=replay_steps) == (False, "late")


@pytest.mark.parametrize("replay_steps", [False, True])
async def test_an_accepted_signal_beats_a_deadline_that_the_store_does_not_know(replay_steps):
    assert await play(after_a_reminder, after_s=101, replay_steps=replay_steps) == (True, "paid")


@pytest.mark.parametrize("worker_is_down", [False, True])
@pytest.mark.parametrize("decide", [shielded, shielded_from_a_timeout, outside_the_timeout])
async def test_a_wait_that_keeps_running_takes_a_late_signal(decide, worker_is_down):
    assert await play(decide, after_s=250, worker_is_down=worker_is_down) == (True, "paid")


@pytest.mark.parametrize("decide", [in_a_cleanup, next_round])
async def test_a_wait_that_begins_after_the_race_takes_the_signal(decide):
    assert await play(decide, after_s=150, worker_is_down=False) == (True, "paid")


async def test_new_code_without_the_race_takes_the_signal():
    races = iter([True])

    async def decide(ctx):
        return await first(ctx) if next(races, False) else await ctx.wait("paid") and "paid"

    assert await play(decide, after_s=150, worker_is_down=False) == (True, "paid")


@pytest.mark.parametrize("replay_steps", [False, True])
async def test_a_signal_during_a_step_wins_although_the_step_is_noticed_first(replay_steps):
    app = rota.App()

    @app.job
    async def flow(ctx):
        async def work():
            await asyncio.sleep(0.01)
            assert await app.signal(ctx.id, "stop", 7)

        won = await ctx.first(work=ctx.step("work", work), stop=ctx.wait("stop"))
        await ctx.sleep("replay", 10)
        return won

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=10)
        assert await app.result(job, timeout_s=0) == ("stop", 7)


async def test_a_cancelled_wait_refuses_its_signal_before_the_next_step():
    app = rota.App()

    @app.job(max_tries=1)
    async def flow(ctx):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(ctx.wait("paid"), 0.01)
        with pytest.raises(rota.SignalRefused):
            await app.signal(ctx.id, "paid")

    with in_memory(app) as queue:
        await app.enqueue(flow)
        assert [ran.state for ran in await queue.drain(for_s=1)][-1] == "done"
