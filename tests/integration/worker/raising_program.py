"""Handlers for test_raised_outcomes.py. The payload names what they raise."""

import asyncio
import os
from contextlib import contextmanager
from datetime import timedelta

import rota
from rota.testing import drain

app = rota.App()


class Transient(Exception):
    pass


class Busy(Transient):
    pass


class Gone(Transient):
    pass


class Declined(rota.Fail):
    def __init__(self, card):
        super().__init__(f"card {card} declined")
        self.card = card


RULES = {"retry_on": [Transient, ConnectionError], "fail_on": Gone}


def caused(outcome):
    outcome.__cause__ = KeyError("no such card")
    return outcome


def not_now(after_s):
    return rota.NotNow(f"wait {after_s}", after_s=timedelta(seconds=after_s))


RAISES = {
    "fail": lambda: [caused(rota.Fail("void"))],
    "subclass": lambda: [Declined(7)],
    "retry": lambda: [rota.Retry(after_s=timedelta(hours=2), error="closed")],
    "bare retry": lambda: [rota.Retry],
    "retry with a cause": lambda: [caused(rota.Retry())],
    "snooze": lambda: [rota.Snooze(timedelta(hours=3), "later")],
    "give back": lambda: [rota.GiveBack("no GPU", 14_400)],
    "again": lambda: [rota.Again(18_000)],
    "cancelled": lambda: [rota.Cancelled],
    "listed": lambda: [ConnectionResetError("reset")],
    "subclass of listed": lambda: [Busy("busy")],
    "unlisted": lambda: [ValueError("bug")],
    "in both": lambda: [Gone("gone")],
    "not now": lambda: [not_now(7200)],
    "group of not now": lambda: [not_now(7200), not_now(10_800)],
    "group of snoozes": lambda: [rota.Snooze(7200, "short"), rota.Snooze(10_800, "long"), not_now(60)],
    "group of fail and error": lambda: [Busy(), rota.Fail("void")],
    "group of snooze and error": lambda: [rota.Snooze(7200), Busy()],
    "group of listed": lambda: [Busy(), ConnectionError()],
    "group with unlisted": lambda: [Busy(), ExceptionGroup("inner", [ValueError()])],
}


@contextmanager
def transaction():
    yield


def nested(error):
    with transaction():
        raise error


async def awaiting(ctx: rota.Context, name: str):
    async def task(error):
        nested(error)

    errors = RAISES[name]()
    if len(errors) == 1:
        await task(errors[0])
    async with asyncio.TaskGroup() as group:
        for error in errors:
            group.create_task(task(error))


def blocking(ctx: rota.Context, name: str):
    if name == "die":
        os._exit(3)
    errors = RAISES[name]()
    nested(errors[0] if len(errors) == 1 else ExceptionGroup("several", errors))


@app.job(isolation="process", **RULES)
def in_main(ctx: rota.Context, name: str):
    blocking(ctx, name)


async def main():
    jobs = [await app.enqueue(in_main, name) for name in ("subclass of listed", "in both")]
    await drain(app, timeout_s=timedelta(minutes=2))
    print(*[(await (await app._store()).show(job.id))[0].state for job in jobs])


if __name__ == "__main__":
    asyncio.run(main())
