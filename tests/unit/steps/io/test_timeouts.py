"""An `asyncio` timeout around waiting calls keeps its deadline while the job is suspended."""

import asyncio
from contextlib import nullcontext
from random import Random

import pytest

import rota
from rota.testing import in_memory


@pytest.fixture
def app():
    return rota.App(settings=rota.Settings())


async def block(work, seconds):
    async with asyncio.timeout(seconds):
        await work


async def nested(work, seconds):
    await block(asyncio.wait_for(block(work, 9000), seconds), 8000)


async def around_gather(work, seconds):
    await block(asyncio.gather(work), seconds)


async def without_cancelling(work, seconds):
    for task in (await asyncio.wait([asyncio.create_task(work)], timeout=seconds))[1]:
        task.cancel()
        raise TimeoutError


FORMS = [block, asyncio.wait_for, nested, around_gather, without_cancelling]


@pytest.mark.parametrize("seed", range(30))
@pytest.mark.slow
async def test_a_timeout_fires_if_and_when_it_is_due(app, seed):
    random = Random(seed)

    def stage():
        calls = random.choices(["sleep", "wait", "receive", "join"], k=random.randint(1, 3))
        return random.choice(FORMS), random.choice([75, 150, 250, 350]), calls

    plan = [[stage(), stage()] for _ in range(random.randint(1, 2))]
    child = app.job("child")(lambda: None)

    @app.job(max_tries=1, compensate=random.random() < 0.3)
    async def flow(ctx):
        async def work(prefix, calls):
            for index, call in enumerate(calls):
                name = f"{prefix}-{index}"
                if call == "sleep":
                    await ctx.sleep(name, 100)
                elif call == "wait":
                    await ctx.wait(name, timeout_s=100)
                elif call == "receive":
                    await ctx.receive(name, "topic", timeout_s=100)
                else:
                    await ctx.join(name, [await ctx.spawn(f"{name}-child", child, delay_s=100)])

        async def now():
            return queue.clock().timestamp()

        async def timed(name, form, seconds, calls):
            began, fired = await ctx.step(f"{name}-began", now), False
            try:
                await form(work(name, calls), seconds)
            except TimeoutError:
                fired = True
            return [fired, 25 * round((await ctx.step(f"{name}-ended", now) - began) / 25)]

        async def branch(number, stages):
            return [await timed(f"{number}-{index}", *each) for index, each in enumerate(stages)]

        results = await asyncio.gather(*(branch(*each) for each in enumerate(plan)))
        await ctx.sleep("replay", 10_000)
        return results

    with in_memory(app, replay_steps=seed % 3 == 0) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=11_000)
        assert await app.result(job, timeout_s=0) == [
            [[seconds < 100 * len(calls), min(seconds, 100 * len(calls))] for _, seconds, calls in stages]
            for stages in plan
        ]


@pytest.mark.parametrize("replay_steps", [False, True])
@pytest.mark.parametrize("signal_s", [200, 400])
@pytest.mark.parametrize("form", FORMS)
async def test_the_earlier_event_wins_if_no_worker_was_running(app, form, signal_s, replay_steps):
    @app.job
    async def flow(ctx):
        try:
            await form(ctx.wait("x" * 200), 300)
        except TimeoutError:
            return 400
        return 200

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(flow)
        await queue.drain()
        assert not await app.wake(job)
        queue.clock.advance(signal_s)
        is_refused = signal_s == 400 and form is not without_cancelling
        with pytest.raises(rota.SignalRefused) if is_refused else nullcontext():
            await app.signal(job, "x" * 200)
        queue.clock.advance(1000)
        await queue.drain()
        assert await app.result(job, timeout_s=0) == signal_s


async def test_the_next_try_has_the_whole_time_again(app):
    @app.job(retry=rota.Fixed(0))
    async def flow(ctx):
        await block(ctx.sleep("nap", 800), 300)
        await ctx.sleep("replay", 1000)

    with in_memory(app) as queue:
        job = await app.enqueue(flow)
        runs = await queue.drain(for_s=2000)
        assert queue.job(job.id).state == "done"
    assert sum("TimeoutError" in (run.reason or "") for run in runs) == 2


async def test_reminders_in_a_loop_and_a_rescheduled_timeout(app):
    @app.job(max_tries=1)
    async def flow(ctx):
        task, reminders = asyncio.create_task(ctx.sleep("nap", 1000)), 0
        async with asyncio.timeout(400) as timeout:
            while (await asyncio.wait([task], timeout=300))[1]:
                reminders += 1
                timeout.reschedule(asyncio.get_running_loop().time() + 400)
        return reminders

    with in_memory(app) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=2000)
        assert await app.result(job, timeout_s=0) == 3


def test_a_timeout_in_the_race_of_a_plain_handler(app):
    @app.job(max_tries=1)
    def flow(ctx):
        with pytest.raises(TimeoutError):
            ctx.first(late=lambda: block(ctx.wait("never"), 300))
        ctx.first(early=lambda: block(ctx.sleep("nap", 100), 300))
        ctx.sleep("replay", 1000)

    with in_memory(app) as queue:
        job = app.sync.enqueue(flow)
        queue.sync.drain(for_s=1500)
        assert queue.job(job.id).state == "done"
