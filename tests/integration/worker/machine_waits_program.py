"""Tasks with a short timeout that wait for a machine, some of them beside other work."""

import asyncio
import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import rota

TIMEOUT_S = 2.0
app = rota.App()
SUCCEED, TIME_OUT = [], []


def task(group, *, timeout_s=TIMEOUT_S, **options):
    def declare(function):
        group.append(function.__name__)
        return app.job(timeout_s=timeout_s, max_tries=1, **options)(function)

    return declare


def note_start(ctx):
    Path(f"{ctx.job.kind}.started").touch()


async def use(ctx, **options):
    """Waits for the machine that the test keeps busy."""
    note_start(ctx)
    if os.environ["MACHINE"] == "exec":
        await ctx.run("busy", **options)
    else:
        async with ctx.session("video.compile", **options) as session:
            await session.stat("nothing")


async def give_up(ctx):
    with suppress(rota.NoSlot, rota.NoRunner):
        await use(ctx, wait_s=0.5)


def use_sync(ctx):
    note_start(ctx)
    ctx.run_sync("busy")


async def in_group(*coroutines):
    async with asyncio.TaskGroup() as group:
        for coroutine in coroutines:
            group.create_task(coroutine)


def limited(ctx, function, *args, **options):
    return ctx.step("limited", function, *args, timeout_s=TIMEOUT_S, max_tries=1, **options)


def hang():
    while True:
        time.sleep(0.05)
        rota.current().progress()


@task(SUCCEED, limit=1)
async def holds_a_connection(ctx):
    async with ctx.connection():
        await use(ctx)


@task(SUCCEED)
async def gathers(ctx):
    turns = asyncio.Semaphore(2)

    async def in_turn():
        async with turns:
            await use(ctx)

    heartbeat = asyncio.create_task(asyncio.sleep(600))
    await asyncio.gather(in_turn(), in_turn(), in_turn())
    heartbeat.cancel()


@task(SUCCEED)
async def races_a_signal(ctx):
    await ctx.first(work=limited(ctx, in_group, use(ctx), use(ctx)), stop=ctx.wait("stop"))


@task(SUCCEED, timeout_s=None)
async def in_a_step(ctx):
    await limited(ctx, use, ctx)


@task(SUCCEED)
async def through_the_app(ctx):
    note_start(ctx)
    if os.environ["MACHINE"] == "exec":
        async with app.exec("busy"):
            pass
    else:
        async with app.session("video.compile"):
            pass


@task(SUCCEED)
async def works_too(ctx):
    call = asyncio.create_task(use(ctx))
    while not call.done():
        await asyncio.sleep(0.1)
    await call


@task(TIME_OUT, timeout_s=None)
async def step_hangs_beside_a_wait(ctx):
    await asyncio.gather(use(ctx), limited(ctx, asyncio.Event().wait))


@task(TIME_OUT)
async def hangs_after_a_step_has_left_its_call(ctx):
    calls = []

    async def leave():
        calls.append(asyncio.create_task(give_up(ctx)))
        await asyncio.sleep(0.1)

    await limited(ctx, leave)
    await asyncio.Event().wait()


@task(TIME_OUT)
async def own_timeout(ctx):
    async with asyncio.timeout(1):
        await use(ctx)


if os.environ["MACHINE"] == "exec":

    @task(SUCCEED)
    def plain(ctx):
        use_sync(ctx)

    @task(SUCCEED)
    def plain_with_a_pool(ctx):
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(use_sync, [ctx, ctx]))

    @task(SUCCEED)
    def plain_step(ctx):
        ctx.step_sync("limited", use_sync, ctx, timeout_s=TIMEOUT_S, max_tries=1)

    @task(SUCCEED, timeout_s=None)
    def step_of_a_thread(ctx):
        ctx.step_sync("limited", use_sync, ctx, timeout_s=TIMEOUT_S, max_tries=1)

    @task(SUCCEED, isolation="process")
    async def isolated(ctx):
        await asyncio.gather(use(ctx), limited(ctx, use_sync, ctx))

    @task(SUCCEED)
    async def step_with_its_own_loop(ctx):
        await limited(ctx, lambda: asyncio.run(use(ctx)), read_only=True)

    @task(SUCCEED)
    async def reports_its_position(ctx):
        note_start(ctx)
        async with ctx.exec("busy") as run:
            while await run.position() is not None:
                await asyncio.sleep(0.1)

    @task(SUCCEED, timeout_s=None)
    async def step_awaits_an_earlier_call(ctx):
        note_start(ctx)
        async with ctx.exec("busy") as run:
            await limited(ctx, run.started)

    @task(SUCCEED)
    async def pipes(ctx):
        note_start(ctx)
        async with ctx.exec("busy") as first:
            await ctx.run("copy", input=first.stdout)

    @task(SUCCEED)
    async def holds_another_slot(ctx):
        async with ctx.exec("hang") as run:
            await run.started()
            await use(ctx)
            run.cancel()

    @task(SUCCEED)
    def plain_through_the_app(ctx):
        note_start(ctx)
        asyncio.run(app.run("busy"))

    @task(TIME_OUT)
    def plain_command_hangs(ctx):
        ctx.run_sync("hang")

    @task(TIME_OUT)
    def plain_hangs_beside_a_wait(ctx):
        ThreadPoolExecutor(1).submit(ctx.run_sync, "busy", wait_s=0.5)
        hang()
