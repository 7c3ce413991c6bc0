"""The program of Rota 0.7.0. Adapt it to changes of the interface, but never its stored data."""

import json
import os
import sys
from datetime import UTC, datetime, timedelta

import psycopg

import rota

app = rota.App()
RECORDING = "INN_RECORDING" in os.environ
"""Set while the stored data is written. A result then says "recorded", which shows whether a step ran again later."""
ORIGIN = "recorded" if RECORDING else "new"
ARRIVAL = datetime(2200, 1, 1, tzinfo=UTC)
HOUR = timedelta(hours=1)
SUITE = rota.replace_key("price:suite")

task = app.task(queue="inn", max_tries=1)


def origin() -> str:
    return ORIGIN


def reserve_table() -> str:
    if RECORDING:
        raise ConnectionError("the kitchen is closed")
    return ORIGIN


@task
async def stay(guest: str) -> list:
    ctx = rota.current()
    cents = await ctx.wait("paid", type=int)
    room = await ctx.step("room", origin)
    try:
        table = await ctx.step("table", reserve_table)
    except rota.StepFailed:
        await ctx.step("vacate", origin)
        await repay.aenqueue(cents)
        raise
    return [guest, cents, room, table]


@task
async def repay(cents: int) -> list:
    return [cents, ORIGIN]


@task
async def welcome(guest: str) -> None: ...


@task
async def set_price(cents: int) -> list:
    if RECORDING and cents == 9000:
        raise rota.Fail("the portal is down")
    return [cents, ORIGIN]


@task
async def inspect_rooms(floor: int) -> list:
    """Continues at the room that its progress names, and runs again for the second floor."""
    ctx = rota.current()
    first = json.loads(ctx.job.progress or "{}").get("next_room", 1)

    async def inspect() -> list[int]:
        rooms = list(range(first, 3 * floor + 1))
        for room in rooms:
            if RECORDING and room == 6:
                raise PermissionError("the door is locked")
            ctx.progress(next_room=room + 1)
        return rooms

    keys = await ctx.step("keys", origin)
    rooms = await ctx.step("rooms", inspect)
    if floor == 1:
        raise rota.Again(payload={"floor": 2})
    return [keys, rooms]


@task
async def wash() -> str:
    return (await rota.current().run("wash", input=b"linen")).output.decode()


@task
async def wake(room: int) -> None: ...


@task
async def host_party() -> None:
    await rota.current().spawn("call", wake.using(run_after=ARRIVAL).new(8))


def add_work() -> None:
    booking = stay.enqueue("Zoë")
    app.sync.signal(booking, "paid", 12000)
    welcome.using(after=[booking], run_after=ARRIVAL, expires=ARRIVAL + HOUR).enqueue("Zoë")
    set_price.using(dedupe=SUITE).enqueue(9000)
    inspect_rooms.enqueue(1)
    wash.enqueue()
    host_party.enqueue()
    wake.using(dedupe=rota.open_key("wake:7"), run_after=ARRIVAL).enqueue(7)


def raise_price() -> None:
    set_price.using(dedupe=SUITE).enqueue(9500)


def postpone_call() -> None:
    """Replaces the wake-up call of room 7 in one transaction, after a cancellation that is rolled back."""
    key = rota.open_key("wake:7")
    with psycopg.connect(os.environ["ROTA_DSN"]) as conn:
        old = app.sync.find(key, conn=conn)
        app.sync.cancel(old, conn=conn)
        print(app.sync.status(old, conn=conn).state, app.sync.status(old).state)
        conn.rollback()

        (call,) = app.sync.jobs.list(task=wake, state="queued", payload={"room": 7}, conn=conn)
        changes = app.sync.jobs.cancel(task=wake, payload={"room": 7}, reason="postponed", conn=conn)
        new = wake.using(dedupe=key, run_after=call.run_after + HOUR, conn=conn).enqueue(7)
        print(len(changes.changed), app.sync.jobs.count(ids=[new], newer_s=HOUR, conn=conn))
        print(app.sync.jobs.count(ids=[new], older_s=HOUR, conn=conn), app.sync.jobs.count(ids=[old], since_s=HOUR))


def cancel_party() -> None:
    print(len(app.sync.jobs.cancel(task=host_party, children=True).changed))


def retry_stay() -> None:
    print(*app.sync.jobs.retry(task=stay).skipped.values())
    with psycopg.connect(os.environ["ROTA_DSN"]) as conn:
        changes = app.sync.jobs.retry(
            task=stay, queue="inn", restart=True, keep_signals=True, dependents=True, conn=conn
        )
    print(len(changes.changed))


if __name__ == "__main__":
    globals()[sys.argv[1]]()
