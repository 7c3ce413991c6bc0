"""Concurrent sleeps, waits, receives and joins end in the order of their events, however late the worker is."""

import asyncio
from datetime import timedelta
from functools import partial
from itertools import count, permutations

import pytest

import rota
from rota.queue.steps import Rejected
from rota.testing import in_memory
from rota.testing.steps import StepsOfRun

BIDS = {10: 10, 20: 20, 30: 30, 70: 99}
"""The amounts, by the second in which they are sent. The auction closes after 60 seconds."""


@pytest.fixture
def app():
    return rota.App()


@pytest.fixture(params=[False, True], ids=["plain", "replayed"])
def replay_steps(request):
    return request.param


def ordered(calls, *, reverse):
    return dict(reversed(calls.items())) if reverse else calls


def declare_auction(app, way, close, *, reverse):
    """Declares a task that returns the bids in time, and then the unread one."""

    def calls(ctx, number):
        bid, closed = partial(ctx.receive, f"bid-{number}", "bid"), partial(ctx.sleep, f"close-{number}", close[0])
        return ordered({"bid": bid, "closed": closed}, reverse=reverse)

    async def collect(ctx, bids):
        while True:
            bids.append(await ctx.receive(f"bid-{len(bids)}", "bid"))

    async def auction(ctx):
        bids = []
        if way == "loop":
            while (won := await ctx.first(**calls(ctx, len(bids))))[0] == "bid":
                bids.append(won[1])
        elif way == "branch":
            branches = {"bids": partial(collect, ctx, bids), "closed": partial(ctx.sleep, "close", 60)}
            await ctx.first(**ordered(branches, reverse=reverse))
        else:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(60):
                    await collect(ctx, bids)
        await ctx.sleep("replay", 100)
        return [bids, await ctx.receive("unread", "bid", timeout_s=0)]

    def plain(ctx):
        bids = []
        while (won := ctx.first_sync(**calls(ctx, len(bids))))[0] == "bid":
            bids.append(won[1])
        ctx.sleep_sync("replay", 100)
        return [bids, ctx.receive_sync("unread", "bid", timeout_s=0)]

    app.job("auction", max_tries=10, retry=rota.Fixed(0))(plain if way == "plain" else auction)


async def play_auction(app, queue, close, *, is_late):
    close.append(queue.clock.now + timedelta(seconds=60))
    job, now_s = await app.enqueue("auction"), 0
    await queue.drain(for_s=0)
    for second, amount in BIDS.items():
        if is_late:
            queue.clock.advance(second - now_s)
        else:
            await queue.drain(for_s=second - now_s)
        await app.send(job, "bid", amount)
        now_s = second
    await queue.drain(for_s=10_000)
    return await app.result(job)


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("way", ["loop", "plain", "branch", "timeout"])
async def test_an_auction_takes_the_bids_that_came_in_time(app, replay_steps, way, *, reverse, is_late):
    declare_auction(app, way, close := [], reverse=reverse)
    with in_memory(app, replay_steps=replay_steps) as queue:
        assert await play_auction(app, queue, close, is_late=is_late) == [[10, 20, 30], 99]


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("way", ["loop", "branch"])
async def test_a_crash_at_any_write_changes_no_winner(monkeypatch, way, reverse):
    write = StepsOfRun.write

    async def crashing(steps, *args, **options):
        if steps.job.lease not in crashed and next(writes) == crash_at:
            crashed.append(steps.job.lease)
        return Rejected() if steps.job.lease in crashed else await write(steps, *args, **options)

    monkeypatch.setattr(StepsOfRun, "write", crashing)
    # The first two writes begin the race.
    for crash_at in count(2):
        app, writes, crashed = rota.App(), count(), []
        declare_auction(app, way, close := [], reverse=reverse)
        with in_memory(app, replay_steps=False) as queue:
            assert await play_auction(app, queue, close, is_late=True) == [[10, 20, 30], 99], crash_at
        if not crashed:
            break


@pytest.mark.parametrize("gap_s", [0, 1], ids=["stopped clock", "running clock"])
@pytest.mark.parametrize("began_in_time", [False, True])
@pytest.mark.parametrize("events", list(permutations(["signal", "message", "join"])), ids="-".join)
async def test_all_kinds_of_event_are_ordered_by_time(app, replay_steps, events, began_in_time, gap_s):
    @app.job
    async def child(ctx):
        pass

    @app.job
    async def flow(ctx):
        other = await ctx.spawn("child", child, delay_s=10_000)
        await ctx.sleep("pause", 0 if began_in_time else 50)
        order = []

        async def note(name, call):
            await call
            order.append(name)

        await asyncio.gather(
            note("sleep", ctx.sleep("close", close)),
            note("join", ctx.join("join", [other], check=False)),
            note("message", ctx.receive("message", "message")),
            note("signal", ctx.wait("signal")),
        )
        await ctx.sleep("replay", 100)
        return order

    with in_memory(app, replay_steps=replay_steps) as queue:
        close, job = queue.clock.now + timedelta(seconds=10), await app.enqueue(flow)
        await queue.drain(for_s=0)
        for event in events:
            queue.clock.advance(gap_s)
            if event == "join":
                await app.cancel((await app.steps(job))[0].child_id)
            else:
                await (app.signal if event == "signal" else app.send)(job, event, 1)
        queue.clock.advance(60)
        await queue.drain(for_s=100)
        assert await app.result(job) == [*events, "sleep"]


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("rival", ["sleep", "wait", "receive"])
@pytest.mark.parametrize("what", ["signal", "message", "nothing"])
async def test_a_poll_finds_what_came_before_the_job_started(app, replay_steps, what, rival, reverse):
    @app.job
    async def flow(ctx):
        value = partial(ctx.wait, "go") if what == "signal" else partial(ctx.receive, "go", "go")
        polls = {
            "sleep": partial(ctx.sleep, "poll", 0),
            "wait": partial(ctx.wait, "poll", timeout_s=0),
            "receive": partial(ctx.receive, "poll", "other", timeout_s=0),
        }
        return (await ctx.first(**ordered({"value": value, "poll": polls[rival]}, reverse=reverse)))[0]

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(flow)
        if what != "nothing":
            await (app.signal if what == "signal" else app.send)(job, "go", 1)
        await queue.drain()
        assert await app.result(job) == ("poll" if what == "nothing" else "value")


@pytest.mark.parametrize("way", ["timeout_s", "asyncio"])
@pytest.mark.parametrize(("ends_s", "expected"), [(5, "ended"), (15, "late")])
async def test_the_end_of_its_jobs_decides_the_timeout_of_a_join(app, replay_steps, way, ends_s, expected):
    @app.job
    async def flow(ctx):
        try:
            async with asyncio.timeout(10 if way == "asyncio" else None):
                await ctx.join("join", [other], check=False, timeout_s=10 if way == "timeout_s" else None)
        except TimeoutError:
            return "late"
        return "ended"

    with in_memory(app, replay_steps=replay_steps) as queue:
        other, job = await app.enqueue(flow, delay_s=10_000), await app.enqueue(flow)
        await queue.drain(for_s=0)
        queue.clock.advance(ends_s)
        await app.cancel(other)
        queue.clock.advance(60)
        await queue.drain()
        assert await app.result(job) == expected


@pytest.mark.parametrize("reverse", [False, True])
async def test_a_stored_signal_beats_a_running_step(app, replay_steps, reverse):
    @app.job
    async def flow(ctx):
        calls = {"stop": partial(ctx.wait, "stop"), "work": partial(ctx.step, "work", asyncio.sleep, 0.05)}
        return (await ctx.first(**ordered(calls, reverse=reverse)))[0]

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(flow)
        await app.signal(job, "stop")
        await queue.drain()
        assert await app.result(job) == "stop"


async def test_the_branch_of_a_timeout_sends_the_message_that_another_awaits(app, replay_steps):
    @app.job
    async def flow(ctx):
        async def remind():
            await ctx.receive("answer", "answer", timeout_s=10)
            await ctx.step("send", app.send, ctx.job.id, "go", "reminded")

        return (await asyncio.gather(ctx.receive("go", "go"), remind()))[0]

    with in_memory(app, replay_steps=replay_steps) as queue:
        job = await app.enqueue(flow)
        await queue.drain(for_s=20)
        assert await app.result(job) == "reminded"
