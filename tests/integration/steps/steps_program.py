"""Handlers with steps, at the top level of a module so that a child process can import them.

Each appends what it does to the file that its payload names.
"""

import asyncio
import time
from dataclasses import dataclass
from pathlib import Path

import rota
from rota.worker.io.hooks.calls import run_without_loop


@dataclass
class Receipt:
    cents: int
    tags: tuple[str, ...]


class Declined(Exception):
    pass


def note(trail, text):
    with Path(trail).open("a") as file:
        file.write(f"{text}\n")


def charge(trail, cents) -> Receipt:
    note(trail, "charge")
    return Receipt(cents, ("card",))


async def pack(trail) -> tuple[int, int]:
    await asyncio.sleep(0)
    note(trail, "pack")
    return 1, 2


def flaky(trail, failures):
    step = rota.current().current_step
    note(trail, f"{step.name} {step.tries} {step.key}")
    if step.tries <= failures:
        raise ConnectionError(f"try {step.tries}")
    return step.tries


def decline():
    raise Declined("no funds")


@rota.App().job
async def render(ctx, cents: int) -> Receipt:
    if cents < 0:
        raise rota.Fail("negative")
    return Receipt(cents, ("part",))


async def order(trail, call):
    ctx = rota.current()
    receipt = await call(ctx.step("charge", charge, trail, 7))
    note(trail, repr(receipt))
    await call(ctx.sleep("cool-off", 0.01))
    box = await call(ctx.step("pack", pack, trail))
    approval = await call(ctx.wait("approval", type=Receipt))
    late = await call(ctx.wait("late", timeout_s=0.01, default="nobody"))
    return repr([box, approval, late])


async def family(trail, call):
    ctx = rota.current()
    children = [await call(ctx.spawn(f"part-{cents}", render, cents)) for cents in (2, -1, 1)]
    results = await call(ctx.join("parts", children, check=False))
    return repr([type(one).__name__ if isinstance(one, Exception) else one for one in results])


async def retries(trail, call):
    ctx = rota.current()
    results = [await call(ctx.step(name, flaky, trail, 2)) for name in ("a", "b")]
    for name, function, args in (("c", flaky, (trail, 9)), ("d", decline, ())):
        try:
            await call(ctx.step(name, function, *args, max_tries=2, retry=rota.Fixed(0)))
        except rota.StepFailed as error:
            results.append(str(error).partition(" (")[0])
    await call(ctx.sleep("replay", 0.01))
    return results


async def swallowed(trail, call):
    ctx = rota.current()
    for start in (lambda: ctx.wait("approval"), lambda: ctx.step("charge", charge, trail, 1)):
        try:
            await call(start())
        except rota.Suspended:
            note(trail, "caught")
    return "shipped"


SCENARIOS = {one.__name__: one for one in (order, family, retries, swallowed)}


async def _as_is(value):
    return value


async def awaiting(ctx, payload: tuple[str, str]):
    return await SCENARIOS[payload[0]](payload[1], lambda call: call)


def blocking(ctx, payload: tuple[str, str]):
    return run_without_loop(SCENARIOS[payload[0]](payload[1], _as_is))


def with_own_loop(ctx, payload: tuple[str, str]):
    return asyncio.run(awaiting(ctx, payload))


def outlasts_the_request(trail):
    """Finishes after the worker has asked the job to stop, without having seen that."""
    note(trail, "began")
    while not Path(f"{trail}.go").exists():
        time.sleep(0.01)
    return "finished"


def slow_blocking(ctx, trail: str):
    ctx.step("slow", outlasts_the_request, trail)
    ctx.step("next", note, trail, "next")


async def slow_awaiting(ctx, trail: str):
    await ctx.step("slow", outlasts_the_request, trail)
    await ctx.step("next", note, trail, "next")


def insert(conn, fails):
    conn.execute("INSERT INTO data VALUES ($1)", rota.current().current_step.tries)
    if rota.current().current_step.tries <= fails:
        raise ConnectionError
    return "inserted"


async def insert_async(conn, fails):
    await conn.execute("INSERT INTO data VALUES ($1)", rota.current().current_step.tries)
    if rota.current().current_step.tries <= fails:
        raise ConnectionError
    return "inserted"


def stores_blocking(ctx):
    with ctx.connection() as conn:
        return ctx.step("insert", insert, conn, 1, conn=conn)


async def stores_awaiting(ctx):
    async with ctx.connection() as conn:
        return await ctx.step("insert", insert_async, conn, 1, conn=conn)


def in_open_transaction(ctx):
    with ctx.connection() as conn, conn.transaction():
        return [ctx.step("first", conn.fetchval, "SELECT 1", conn=conn), ctx.step("second", int)]


def notes_its_starts(ctx, trail: str):
    note(trail, "start")
    ctx.step("plain", note, trail, "plain")
    with ctx.connection() as conn:
        ctx.step("committed", note, trail, "committed", conn=conn)


async def _chat(ctx, call):
    receipts = []
    while (receipt := await call(ctx.receive(f"turn-{len(receipts)}", "chat", type=Receipt | None))) is not None:
        receipts.append(receipt)
    approval = await call(ctx.wait("approval", type=int))
    return repr([*receipts, approval, await call(ctx.receive("more", "chat", timeout_s=0, default="nothing"))])


async def chat(ctx):
    return await _chat(ctx, lambda work: work)


def chat_sync(ctx):
    async def returned(value):
        return value

    return run_without_loop(_chat(ctx, returned))
