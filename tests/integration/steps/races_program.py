"""Handlers with races and timeouts, at the top level of a module so that a child process can import them."""

import asyncio
import time
from datetime import datetime
from functools import partial

import rota


def slow() -> str:
    while not rota.current().should_stop:
        time.sleep(0.01)
    return "slow"


async def never() -> None:
    await asyncio.Event().wait()


async def awaiting(ctx: rota.Context) -> list[str]:
    stop = asyncio.create_task(ctx.wait("stop"))
    await asyncio.sleep(0.2)
    try:
        await asyncio.wait_for(ctx.step("primary", never), 0.1)
    except TimeoutError:
        await ctx.step("fallback", int)
    winner, _ = await ctx.first(paid=ctx.wait("paid"), late=ctx.sleep("deadline", 0.1))
    try:
        await ctx.step("slow", slow, timeout_s=0.05, max_tries=1)
    except rota.StepFailed as failure:
        error_class = failure.error_class
    await ctx.wait("approval")
    stop.cancel()
    return [winner, error_class]


def blocking(ctx: rota.Context) -> list[str]:
    winner, _ = ctx.first_sync(
        paid=lambda: ctx.wait("paid"), late=lambda: ctx.sleep("deadline", 0.1), other=lambda: ctx.wait("other")
    )
    try:
        ctx.step_sync("slow", slow, timeout_s=0.05, max_tries=1)
    except rota.StepFailed as failure:
        error_class = failure.error_class
    ctx.wait_sync("approval")
    return [winner, error_class]


def auction(ctx: rota.Context, close: datetime) -> list[list[int]]:
    """Returns the bids that came in time on two topics, whose races list the sleep first and last."""
    accepted = []
    for topic, step in (("first", 1), ("last", -1)):
        bids = []
        while True:
            calls = [
                ("closed", partial(ctx.sleep, f"{topic}-close-{len(bids)}", close)),
                ("bid", partial(ctx.receive, f"{topic}-bid-{len(bids)}", topic)),
            ]
            winner, amount = ctx.first_sync(**dict(calls[::step]))
            if winner == "closed":
                break
            bids.append(amount)
        accepted.append(bids)
    ctx.sleep_sync("replay", 0.01)
    return accepted
