"""Handlers that wait for the signal `go` in ways that Rota cannot, or need not, recognize."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import anyio


async def behind_a_future(ctx, call=None):
    """Waits as agent frameworks do: another task makes the call, and passes its result on."""
    future = asyncio.get_running_loop().create_future()
    task = asyncio.create_task(call or ctx.wait("go"))
    task.add_done_callback(lambda _: future.done() or future.set_result(None))
    await future
    return task.result()


async def hidden(ctx):
    return await ctx.step("after", str, await behind_a_future(ctx))


async def in_gather(ctx):
    return (await asyncio.gather(ctx.wait("go"), ctx.sleep("nap", 0.1)))[0]


async def beside_a_ticker(ctx):
    async def tick():
        while True:
            ctx.progress()
            await asyncio.sleep(0.05)

    async with asyncio.TaskGroup() as group:
        ticker = group.create_task(tick())
        answer = await ctx.wait("go")
        ticker.cancel()
    return answer


async def polling(ctx):
    task = asyncio.create_task(ctx.wait("go"))
    while not (await asyncio.wait([task], timeout=0.1))[0]:
        ctx.progress()
    return task.result()


async def in_anyio(ctx):
    send, receive = anyio.create_memory_object_stream()

    async def tool():
        await send.send(await ctx.wait("go"))

    async with send, receive, anyio.create_task_group() as group:
        group.start_soon(tool)
        return await receive.receive()


def in_a_thread(ctx):
    with ThreadPoolExecutor(1) as pool:
        answer = pool.submit(ctx.wait_sync, "go")
        while not answer.done():
            time.sleep(0.05)
        return answer.result()


def on_its_own_loop(ctx):
    return asyncio.run(hidden(ctx))


SHAPES = [hidden, in_gather, beside_a_ticker, polling, in_anyio, in_a_thread, on_its_own_loop]


async def in_timeout(ctx, seconds):
    async with asyncio.timeout(seconds):
        return await ctx.wait("go")


async def in_wait_for(ctx, seconds):
    return await asyncio.wait_for(ctx.wait("go"), seconds)


async def in_wait(ctx, seconds):
    task = asyncio.create_task(ctx.wait("go"))
    await asyncio.wait([task], timeout=seconds)
    return None if task.cancel() else task.result()


async def race_in_timeout(ctx, seconds):
    async with asyncio.timeout(seconds):
        return (await ctx.first(go=ctx.wait("go"), other=ctx.receive("other", "topic")))[1]


async def group_in_timeout(ctx, seconds):
    async with asyncio.timeout(seconds), asyncio.TaskGroup() as group:
        task = group.create_task(ctx.wait("go"))
    return task.result()


async def in_nested_timeouts(ctx, seconds):
    async with asyncio.timeout(2 * seconds):
        with suppress(TimeoutError):
            return await in_timeout(ctx, seconds)


async def against_a_timer(ctx, seconds):
    return (await ctx.first(go=ctx.wait("go"), late=asyncio.sleep(seconds)))[1]


async def beside_work(ctx, seconds):
    async with asyncio.TaskGroup() as group:
        work = group.create_task(asyncio.sleep(600))
        try:
            with suppress(TimeoutError):
                return await in_wait_for(ctx, seconds)
        finally:
            work.cancel()


TIMED = [in_timeout, in_wait_for, in_wait, race_in_timeout, group_in_timeout, in_nested_timeouts, beside_work]


async def works_after_waiting(ctx, payload):
    """Returns the signal or None, and how many jobs of the same folder were working."""
    shape, folder, answer = globals()[payload[0]], Path(payload[1]), None
    with suppress(TimeoutError):
        answer = await shape(ctx, 0.8)
    (mark := folder / str(ctx.job.id)).touch()
    count = len(list(folder.iterdir()))
    await asyncio.sleep(0.5)
    mark.unlink()
    return [answer, count]


def works_on_its_own_loop(ctx, payload):
    return asyncio.run(works_after_waiting(ctx, payload))
