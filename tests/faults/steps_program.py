"""The application for the fault test of steps: orders with steps, children, a sleep, a transaction and a signal.

Each execution of a step returns a token that no other has: its lease epoch and its time. The process appends it to a
file in the folder named by FAULTS_RECORDS, and again whenever a handler receives it. An order's number selects
its path.
"""

import asyncio
import os
import re
import signal
import time
from contextlib import suppress
from pathlib import Path

import rota

RAN, RECEIVED = "ran", "received"
EARLY, BY_CHILD, LATE = "early", "by child", "late"
"""When an order is signalled: with its enqueue, by a child while the order starts to wait, or once it is suspended."""
CRASHES = {
    101: "in a step",
    402: "after a step",
    703: "between spawns",
    164: "after the join",
    465: "in the transaction",
    766: "after the transaction",
    227: "after the signal",
}
"""The orders that kill their worker, and where. Each does so once, so that every run of the test has these crashes."""
PARTS = 2
OPTIONS = {"lease_s": 2.0, "heartbeat_s": 0.5, "max_tries": 1000, "retry": rota.Fixed(0.1)}
BOOK = "INSERT INTO ledger VALUES ($1, $2)"

app = rota.App()


def kind_of(number):
    return "order_in_thread" if number % 10 == 0 else "order"


def signalled(number):
    return (EARLY, BY_CHILD, LATE)[number % 3]


def approval_of(number):
    return {"order": number, "sent": signalled(number)}


def part_fails(number, index):
    return number % 7 == 0 and index == 0


def folder():
    return Path(os.environ["FAULTS_RECORDS"])


def record(what, number, name, token):
    with (folder() / f"{os.getpid()}.tokens").open("ab", buffering=0) as file:
        file.write(f"{what} {number} {name} {token}\n".encode())
    return token


def ran(ctx, number, name):
    return record(RAN, number, name, f"{ctx.job.lease.epoch}:{time.monotonic_ns()}")


def received(number, name, token):
    return {name: record(RECEIVED, number, name, token)}


def crash_point(number, where):
    if CRASHES.get(number) == where:
        with suppress(FileExistsError):
            (folder() / f"{number}.crash").touch(exist_ok=False)
            os.kill(os.getpid(), signal.SIGKILL)


def work(ctx, number, name):
    """A plain step. For one order in eleven, its first try fails."""
    token = ran(ctx, number, name)
    if number % 11 == 0 and ctx.current_step.tries == 1:
        raise ValueError("the first try fails")
    crash_point(number, "in a step")
    return token


async def slow_work(ctx, number, name):
    await asyncio.sleep(0.002)
    return work(ctx, number, name)


async def step(ctx, number, name, function=slow_work):
    return received(number, name, await ctx.step(name, function, ctx, number, name))


def received_parts(number, outcomes):
    """Returns the children's tokens. That of a failed child is in its error."""
    tokens = {}
    for index, outcome in enumerate(outcomes):
        if isinstance(outcome, rota.JobFailed):
            tokens |= received(number, f"failed-part-{index}", re.search(r"token (\d+:\d+)", str(outcome))[1])
        else:
            tokens |= received(number, f"part-{index}", outcome)
    return tokens


@app.job(limit=10, **OPTIONS)
async def order(ctx: rota.Context, number: int) -> dict:
    async def book(conn):
        token = ran(ctx, number, "book")
        await conn.execute(BOOK, number, token)
        return token

    first, second = await asyncio.gather(step(ctx, number, "reserve"), step(ctx, number, "price", work))
    tokens = first | second
    crash_point(number, "after a step")
    parts = []
    for index in range(PARTS):
        parts.append(await ctx.spawn(f"part-{index}", part, (number, index)))
        crash_point(number, "between spawns")
    tokens |= received_parts(number, await ctx.join("parts", parts, check=False))
    crash_point(number, "after the join")
    if number % 4 == 0:
        await ctx.sleep("pause", 0.2)
    async with ctx.connection() as conn, conn.transaction():
        token = await ctx.step("book", book, conn, conn=conn)
        crash_point(number, "in the transaction")
    crash_point(number, "after the transaction")
    tokens |= received(number, "book", token)
    if signalled(number) == BY_CHILD:
        await ctx.spawn("approver", approver, (number, str(ctx.id)))
    approval = await ctx.wait("approval")
    crash_point(number, "after the signal")
    return {"approval": approval, "tokens": tokens | await step(ctx, number, "ship")}


@app.job(limit=4, **OPTIONS)
def order_in_thread(ctx: rota.Context, number: int) -> dict:
    def book(conn):
        token = ran(ctx, number, "book")
        conn.execute(BOOK, number, token)
        return token

    def step_sync(name):
        return received(number, name, ctx.step_sync(name, work, ctx, number, name))

    tokens = step_sync("reserve") | step_sync("price")
    parts = [ctx.spawn_sync(f"part-{index}", part, (number, index)) for index in range(PARTS)]
    tokens |= received_parts(number, ctx.join_sync("parts", parts, check=False))
    if number % 4 == 0:
        ctx.sleep_sync("pause", 0.2)
    with ctx.connection() as conn:
        tokens |= received(number, "book", ctx.step_sync("book", book, conn, conn=conn))
    if signalled(number) == BY_CHILD:
        ctx.spawn_sync("approver", approver, (number, str(ctx.id)))
    approval = ctx.wait_sync("approval")
    return {"approval": approval, "tokens": tokens | step_sync("ship")}


@app.job(limit=10, **OPTIONS)
async def part(ctx: rota.Context, payload: tuple[int, int]) -> str:
    number, index = payload
    name = f"part-{index}"

    async def fail():
        raise rota.Fail(f"token {ran(ctx, number, f'failed-{name}')}")

    if part_fails(number, index):
        await ctx.step(name, fail)
    return (await step(ctx, number, name))[name]


@app.job(limit=10, **OPTIONS)
async def approver(ctx: rota.Context, payload: tuple[int, str]) -> bool:
    """Signals its parent in a transactional step. A second signal would return False, or be refused."""
    number, parent = payload

    async def approve(conn):
        return await app.signal(parent, "approval", approval_of(number), conn=conn)

    async with ctx.connection() as conn:
        return await ctx.step("approve", approve, conn, conn=conn)
