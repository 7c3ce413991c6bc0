"""Absurd. A client has one connection, which all of its tasks share."""

from collections.abc import Callable
from functools import partial
from typing import Any

import psycopg
import uvloop
from absurd_sdk import Absurd, AsyncAbsurd

from bench.steps import job


def chain(params: list[int], ctx: Any) -> int:
    """Runs steps in a thread."""
    (number, size), step = params, 0
    while step < size:
        step = ctx.step(f"step-{step}", partial(job.run, number, step))
    return step


async def achain(params: list[int], ctx: Any) -> int:
    """Runs steps in a coroutine."""
    (number, size), step = params, 0
    while step < size:
        step = await ctx.step(f"step-{step}", partial(job.arun, number, step))
    return step


def waiter(params: list[int], ctx: Any) -> int:
    """Waits in a thread. Events belong to the queue, so each task has its own name for one."""
    ctx.step("before", partial(job.run, params[0], job.BEFORE_WAIT))
    return job.run(ctx.await_event(f"{job.SIGNAL}-{params[0]}", timeout=job.WAIT_S), job.RESUMED)


async def awaiter(params: list[int], ctx: Any) -> int:
    """Waits in a coroutine."""
    await ctx.step("before", partial(job.arun, params[0], job.BEFORE_WAIT))
    return job.run(await ctx.await_event(f"{job.SIGNAL}-{params[0]}", timeout=job.WAIT_S), job.RESUMED)


def fill(kind: str, jobs: int, size: int) -> None:
    """Installs the schema that `absurdctl init` would, without needing psql, and spawns the tasks."""
    from absurdctl import BUNDLED_SCHEMA_SQL

    with psycopg.connect(job.ADDRESS) as conn:
        conn.execute(BUNDLED_SCHEMA_SQL)
        app = Absurd(conn)
        app.create_queue()
        for number in range(jobs):
            app.spawn(kind, [number, size], queue="default")


def work() -> None:
    """Runs a worker."""
    app = (AsyncAbsurd if job.IS_ASYNC else Absurd)(job.ADDRESS)
    app.register_task("chain")(achain if job.IS_ASYNC else chain)
    app.register_task("waiter")(awaiter if job.IS_ASYNC else waiter)
    # The synchronous worker does not return.
    uvloop.run(app.start_worker(concurrency=job.CONCURRENCY, poll_interval=job.POLL_S))


def sender() -> Callable[[int], object]:
    """Returns the function that emits a task's event."""
    app = Absurd(job.ADDRESS)
    return lambda number: app.emit_event(f"{job.SIGNAL}-{number}", number)
