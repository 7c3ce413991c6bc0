"""The handlers of test_tries.py, which child processes import."""

import asyncio
import threading
import time
from contextlib import suppress
from pathlib import Path

import rota
from rota.steps.io import threads


class Declined(Exception):
    def __init__(self, *, code):
        super().__init__("declined")
        self.code = code


def declines(ctx, joins: bool):
    def debit():
        raise Declined(code=conn.fetchval("INSERT INTO data DEFAULT VALUES RETURNING id"))

    with ctx.connection() as conn:
        conn.execute("BEGIN" if joins else "SELECT")
        try:
            ctx.step_sync("debit", debit, conn=conn, raises=Declined)
        except Declined as error:
            code = error.code
        conn.execute("COMMIT" if joins else "SELECT")
    ctx.sleep_sync("pause", 0.05)
    return code


class Hotel:
    """A booking that lands some time after it has been asked to stop."""

    def __init__(self, path):
        self.path, self.begun = Path(path), threading.Event()

    def note(self, line):
        with self.path.open("a") as trail:
            print(line, file=trail)

    def book(self):
        self.note("begin")
        self.begun.set()
        while not rota.current().should_stop:
            time.sleep(0.005)
        time.sleep(0.1)
        self.note("book")
        return "incomplete"

    async def delegate(self):
        booking = asyncio.ensure_future(asyncio.to_thread(self.book))
        await asyncio.sleep(0)
        self.begun.wait()
        self.begun.clear()
        await booking


async def books_awaiting(ctx, payload):
    how, hotel = payload[0], Hotel(payload[1])
    book = (asyncio.to_thread, hotel.book) if "to_thread" in how else (hotel.book,)
    with suppress(rota.StepFailed):
        if how == "timeout":
            await ctx.step("book", hotel.book, timeout_s=0.02, max_tries=2)
        elif how == "timeout of to_thread":
            await ctx.step("book", hotel.delegate, timeout_s=0.02, max_tries=2)
        elif how.startswith("cancel"):
            call = ctx.step("book", *book)
            task = asyncio.create_task(ctx.first(only=call) if "nested" in how else call)
            await asyncio.to_thread(hotel.begun.wait)
            task.cancel()
        else:
            await ctx.first(slow=ctx.step("book", *book), fast=ctx.step("other", hotel.begun.wait))
    if how == "race and suspension":
        await ctx.sleep("pause", 0.01)
    await ctx.step("undo", hotel.note, "undo")


def books_blocking(ctx, payload):
    how, hotel = payload[0], Hotel(payload[1])
    with suppress(rota.StepFailed):
        if how.startswith("timeout"):
            ctx.step("book", hotel.book if how == "timeout" else hotel.delegate, timeout_s=0.02, max_tries=2)
        else:
            ctx.first(slow=lambda: ctx.step("book", hotel.book), fast=lambda: ctx.step("other", hotel.begun.wait))
    if how == "race and suspension":
        ctx.sleep("pause", 0.01)
    ctx.step("undo", hotel.note, "undo")


async def fans_out(ctx, timeout_s):
    """Returns the most functions that ran at once."""
    threads.BLOCKED_S = 1000
    running, full = set(), threading.Barrier(32)

    def work(number):
        running.add(number)
        count = len(running)
        full.wait()
        time.sleep(0.02)
        running.remove(number)
        return count

    return max(await asyncio.gather(*(ctx.step(f"s{n}", work, n, timeout_s=timeout_s or None) for n in range(512))))
