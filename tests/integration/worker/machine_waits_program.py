"""Tasks with a short timeout that wait for a machine, some of them beside other work."""

import asyncio
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import rota

TIMEOUT_S = 2.0
app = rota.App()
ONLY_WAIT, ALSO_WORK = [], []


def task(group, *, timeout_s=TIMEOUT_S, **options):
    def declare(function):
        group.append(function.__name__)
        return app.job(timeout_s=timeout_s, max_tries=1, **options)(function)

    return declare


def note_start(ctx):
    Path(f"{ctx.job.kind}.started").touch()


async def use(ctx):
    """Waits for the machine that the test keeps busy."""
    note_start(ctx)
    if os.environ["MACHINE"] == "exec":
        await ctx.run("busy")
    else:
        async with ctx.session("video.compile") as session:
            await session.stat("nothing")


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


@task(ONLY_WAIT, limit=1)
async def holds_a_connection(ctx):
    async with ctx.connection():
        await use(ctx)


@task(ONLY_WAIT)
async def gathers(ctx):
    turns = asyncio.Semaphore(2)

    async def in_turn():
        async with turns:
            await use(ctx)

    heartbeat = asyncio.create_task(asyncio.sleep(600))
    await asyncio.gather(in_turn(), in_turn(), in_turn())
    heartbeat.cancel()


@task(ONLY_WAIT)
async def races_a_signal(ctx):
    await ctx.first(work=limited(ctx, in_group, use(ctx), use(ctx)), stop=ctx.wait("stop"))


@task(ONLY_WAIT, timeout_s=None)
async def in_a_step(ctx):
    await limited(ctx, use, ctx)


@task(ONLY_WAIT)
async def through_the_app(ctx):
    note_start(ctx)
    if os.environ["MACHINE"] == "exec":
        async with app.exec("busy"):
            pass
    else:
        async with app.session("video.compile"):
            pass


@task(ALSO_WORK)
async def sleeps_too(ctx):
    await asyncio.gather(use(ctx), asyncio.sleep(600))


@task(ALSO_WORK, timeout_s=None)
async def step_hangs_too(ctx):
    await limited(ctx, in_group, use(ctx), asyncio.Event().wait())


@task(ALSO_WORK)
async def own_timeout(ctx):
    async with asyncio.timeout(1):
        await use(ctx)


if os.environ["MACHINE"] == "exec":

    @task(ONLY_WAIT)
    def plain(ctx):
        use_sync(ctx)

    @task(ONLY_WAIT)
    def plain_with_a_pool(ctx):
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(use_sync, [ctx, ctx]))

    @task(ONLY_WAIT)
    def plain_step(ctx):
        ctx.step_sync("limited", use_sync, ctx, timeout_s=TIMEOUT_S, max_tries=1)

    @task(ONLY_WAIT, timeout_s=None)
    def step_of_a_thread(ctx):
        ctx.step_sync("limited", use_sync, ctx, timeout_s=TIMEOUT_S, max_tries=1)

    @task(ONLY_WAIT, isolation="process")
    async def isolated(ctx):
        await asyncio.gather(use(ctx), limited(ctx, use_sync, ctx))

    @task(ONLY_WAIT)
    async def step_with_its_own_loop(ctx):
        await limited(ctx, lambda: asyncio.run(use(ctx)), read_only=True)

    @task(ONLY_WAIT)
    async def reports_its_position(ctx):
        async def report(run):
            while True:
                await run.position()
                await asyncio.sleep(0.1)

        note_start(ctx)
        async with ctx.exec("busy") as run:
            reporter = asyncio.create_task(report(run))
            await run.started()
            reporter.cancel()

    @task(ONLY_WAIT)
    async def pipes(ctx):
        note_start(ctx)
        async with ctx.exec("busy") as first:
            await first.started()
            await ctx.run("copy", input=first.stdout)

    @task(ALSO_WORK)
    async def command_runs_too(ctx):
        async with ctx.exec("hang"):
            await use(ctx)

    @task(ALSO_WORK)
    def plain_command_hangs(ctx):
        ctx.run_sync("hang")

    @task(ALSO_WORK)
    def plain_works_too(ctx):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(use_sync, ctx)
            hang()

    @task(ALSO_WORK, isolation="process")
    async def isolated_works_too(ctx):
        await asyncio.gather(use(ctx), asyncio.to_thread(hang))
