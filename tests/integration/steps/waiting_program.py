"""Handlers that wait for the signal `go` in ways that Rota cannot, or need not, recognize."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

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
