"""Rota, with further jobs that the peers do not run. Some workloads also import it with an older Rota.

- `parent` spawns `size` children and joins them. The children record the steps 1 to `size`.
- `bounded_parent` spawns and joins each of them in a branch of its own, behind a semaphore.
- `looper` runs `size` steps, and sleeps after each.
- `sleeper` sleeps.
- `plain` and `plain_alone` have no steps. The second commits each job separately.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Final
from uuid import UUID

import uvloop

import rota
from bench.steps import job
from rota.io.logs import log
from rota.io.postgres import migrate

CHILDREN_AT_ONCE: Final = 10
TURN_S: Final = 1e-6
"""This sleep makes the job wait and is over at once, so that no turn waits for the worker's next poll."""

app = rota.App(settings=rota.Settings(dsn=job.ADDRESS, log_level="warning"))


def chain(ctx: rota.Context, payload: tuple[int, int]) -> int:
    """Runs steps in a thread."""
    (number, size), step = payload, 0
    while step < size:
        step = ctx.step_sync(f"step-{step}", job.run, number, step)
    return step


async def achain(ctx: rota.Context, payload: tuple[int, int]) -> int:
    """Runs steps in a coroutine."""
    (number, size), step = payload, 0
    while step < size:
        step = await ctx.step(f"step-{step}", job.arun, number, step)
    return step


async def waiter(ctx: rota.Context, payload: tuple[int, int]) -> int:
    """Waits for a signal."""
    await ctx.step("before", job.arun, payload[0], job.BEFORE_WAIT)
    return job.run(await ctx.wait(job.SIGNAL, timeout_s=job.WAIT_S), job.RESUMED)


async def receiver(ctx: rota.Context, payload: tuple[int, int]) -> int:
    """Waits for a message."""
    await ctx.step("before", job.arun, payload[0], job.BEFORE_WAIT)
    return job.run(await ctx.receive("receive", job.SIGNAL, timeout_s=job.WAIT_S), job.RESUMED)


def streamer(ctx: rota.Context, payload: tuple[int, int]) -> None:
    """Waits for its reader, and emits items from a step."""

    def emit() -> None:
        for item in job.items(payload[1]):
            ctx.emit(item)

    ctx.wait_sync(job.SIGNAL, timeout_s=job.WAIT_S)
    ctx.step_sync("emit", emit)


async def parent(ctx: rota.Context, payload: tuple[int, int]) -> int:
    """Spawns children one by one, and checks their results."""
    number, size = payload
    await ctx.step("before", job.arun, number, 0)
    children = [await ctx.spawn(f"child-{step}", "plain", (number, step)) for step in range(1, size + 1)]
    if await ctx.join("children", children) != list(range(2, size + 2)):
        raise rota.Fail("the join returned wrong results")
    return job.run(number, size + 1)


async def bounded_parent(ctx: rota.Context, payload: tuple[int, int]) -> int:
    """Keeps a few children open at a time, and checks their results."""
    (number, size), places = payload, asyncio.Semaphore(CHILDREN_AT_ONCE)

    async def run_child(step: int) -> object:
        async with places:
            child = await ctx.spawn(f"child-{step}", "plain", (number, step))
            return (await ctx.join(f"join-{step}", [child]))[0]

    await ctx.step("before", job.arun, number, 0)
    if await asyncio.gather(*map(run_child, range(1, size + 1))) != list(range(2, size + 2)):
        raise rota.Fail("the joins returned wrong results")
    return job.run(number, size + 1)


async def looper(ctx: rota.Context, payload: tuple[int, int]) -> int:
    """Alternates between a step and a short sleep."""
    (number, size), step = payload, 0
    while step < size:
        step = await ctx.step(f"step-{step}", job.arun, number, step)
        await ctx.sleep(f"sleep-{step}", TURN_S)
    return step


async def sleeper(ctx: rota.Context, _payload: tuple[int, int]) -> None:
    """Sleeps past the end of the measurement."""
    await ctx.sleep("sleep", job.WAIT_S)


async def plain(_ctx: rota.Context, payload: tuple[int, int]) -> int:
    """Records that it has run."""
    return job.run(*payload)


app.job("chain", limit=job.CONCURRENCY)(achain if job.IS_ASYNC else chain)
app.job("plain_alone", limit=job.CONCURRENCY, ends_alone=True)(plain)
for handler in (waiter, receiver, streamer, parent, bounded_parent, looper, sleeper, plain):
    app.job(handler.__name__, limit=job.CONCURRENCY)(handler)


def fill(kind: str, jobs: int, size: int) -> None:
    """Installs Rota's schema and adds the jobs."""
    asyncio.run(migrate.up(app.target))
    app.sync.enqueue_many([app.new(kind, (number, size)) for number in range(jobs)])


def work() -> None:
    """Runs a worker."""

    async def run() -> None:
        async with app:
            await app.worker(ends_process=True).run()

    log.setup(app.settings)
    uvloop.run(run())


def sender() -> Callable[[int], object]:
    """Returns the function that signals a job. Like a peer's sender, it is synchronous."""
    ids = _job_ids()
    return lambda number: app.sync.signal(ids[number], job.SIGNAL, number)


def messenger() -> Callable[[int], object]:
    """Returns the function that sends a job a message."""
    ids = _job_ids()
    return lambda number: app.sync.send(ids[number], job.SIGNAL, number)


def read() -> Iterator[int]:
    """Yields the items of job 0."""
    return (item.value for item in app.sync.stream(_job_ids()[0]))


def _job_ids() -> dict[int, UUID]:
    import psycopg

    with psycopg.connect(job.ADDRESS) as conn:
        return dict(conn.execute("SELECT (payload ->> 0)::integer, id FROM rota.jobs").fetchall())
