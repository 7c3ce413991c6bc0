"""A retry from a step starts a race again as a whole, and leaves the other waits alone."""

import asyncio
from contextlib import contextmanager, suppress

import pytest

import rota
from rota.testing import in_memory

NAMES = ("approve", "reject")


async def first(ctx):
    return (await ctx.first(**{name: ctx.wait(name) for name in NAMES}))[0]


async def without_cancelling(ctx):
    tasks = {asyncio.ensure_future(ctx.wait(name)): name for name in NAMES}
    done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    return tasks[done.pop()]


async def with_cancelling(ctx):
    tasks = {asyncio.ensure_future(ctx.wait(name)): name for name in NAMES}
    done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    pending.pop().cancel()
    return tasks[done.pop()]


async def against_a_deadline(ctx):
    return (await ctx.first(late=ctx.sleep("deadline", 60), approve=ctx.wait("approve")))[0]


async def with_a_timeout(ctx):
    try:
        async with asyncio.timeout(60):
            await ctx.wait("approve")
    except TimeoutError:
        return "late"
    return "approve"


async def both(ctx):
    await asyncio.gather(*(ctx.wait(name) for name in NAMES))
    return "both"


@contextmanager
def expense(decide):
    """Yields a queue with a job that decides, and then fails once in the step that acts on the decision."""
    app, decisions = rota.App(), []

    async def act(decision):
        decisions.append(decision)
        if len(decisions) == 1:
            raise rota.Fail("The mail server is down")

    @app.task(max_tries=1)
    async def settle() -> None:
        ctx = rota.current()
        await ctx.step("act", act, await decide(ctx))

    with in_memory(app) as queue:
        yield app, queue, decisions


async def started(app, queue, *signals):
    job = await app.enqueue("settle", {})
    await queue.drain()
    for name in signals:
        with suppress(rota.SignalRefused):
            await app.signal(job.id, name)
    await queue.drain()
    return job.id


@pytest.mark.parametrize(
    ("decide", "signals", "from_step"),
    [
        (first, ["reject", "approve"], "reject"),
        (first, ["reject", "approve"], "approve"),
        (first, ["approve", "reject"], "reject"),
        (with_cancelling, ["reject", "approve"], "reject"),
        (with_cancelling, ["approve", "reject"], "reject"),
        (without_cancelling, ["reject", "approve"], "reject"),
    ],
)
async def test_the_whole_race_waits_again(decide, signals, from_step):
    with expense(decide) as (app, queue, decisions):
        job_id = await started(app, queue, *signals)
        queue.retry(job_id, from_step=from_step)
        await queue.drain()
        assert decisions == signals[:1]
        await app.signal(job_id, signals[1])
        await queue.drain()
        assert decisions == signals


@pytest.mark.parametrize("signals", [["reject", "approve"], ["approve", "reject"]])
@pytest.mark.parametrize("choice", [{"from_step": "act"}, {"from_step": "reject", "keep_signals": True}])
async def test_the_decision_can_stay(signals, choice):
    with expense(first) as (app, queue, decisions):
        queue.retry(await started(app, queue, *signals), **choice)
        await queue.drain()
        assert decisions == [signals[0]] * 2


@pytest.mark.parametrize(
    ("decide", "from_step"), [(against_a_deadline, "approve"), (with_a_timeout, "approve (asyncio timeout)")]
)
async def test_a_deadline_starts_again_with_its_wait(decide, from_step):
    with expense(decide) as (app, queue, decisions):
        job_id = await started(app, queue)
        await queue.drain(for_s=61)
        queue.retry(job_id, from_step=from_step)
        await queue.drain(for_s=30)
        await app.signal(job_id, "approve")
        await queue.drain()
        assert decisions == ["late", "approve"]


async def test_an_independent_wait_keeps_its_signal():
    with expense(both) as (app, queue, decisions):
        job_id = await started(app, queue, "reject", "approve")
        queue.retry(job_id, from_step="reject")
        await app.signal(job_id, "reject")
        await queue.drain()
        assert decisions == ["both"] * 2
