"""The program of Rota 0.1.0. Adapt it to changes of the interface, but never its stored data."""

import asyncio
import os
import sys
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal

import rota

app = rota.App()
RECORDING = "SHOP_RECORDING" in os.environ
"""Set while the stored data is written: some jobs then fail or hang, which leaves open work for later releases."""
UPLOAD = "uploads/grüße 1.txt"


@dataclass
class Order:
    number: int
    total: Decimal
    placed_at: datetime
    note: str = ""


@dataclass
class Printed:
    batch: rota.BatchCounts


@app.job
async def invoice(ctx: rota.Context, order: Order) -> str:
    ctx.progress(0.5, "half")
    ctx.log.info("invoice written", number=order.number)
    return f"{order.number}: {order.total} on {order.placed_at:%Y-%m-%d} {order.note}"


@app.job(max_tries=2, retry=rota.Fixed(0.1))
def charge(ctx: rota.Context) -> str:
    if RECORDING:
        raise ValueError("card declined")
    return "charged"


@app.job(lease_s=120, heartbeat_s=1, retry=rota.Fixed(0.1))
async def crunch(ctx: rota.Context) -> int:
    while RECORDING:
        ctx.progress()
        await asyncio.sleep(0.1)
    return 42


@app.job
async def echo(ctx: rota.Context, value: dict) -> dict:
    return value


@app.job
async def page(ctx: rota.Context, number: int) -> int:
    return number


@app.job
async def printed(ctx: rota.Context, job: Printed) -> str:
    return f"{job.batch.done} of {job.batch.jobs}"


@app.job(exec="upper")
async def shout(ctx: rota.Context, text: str) -> str:
    return (await ctx.run("upper", input=text.encode())).output.decode()


@app.job
async def fetch(ctx: rota.Context, target: str) -> str:
    async with ctx.session("video.compile", target=target) as session:
        await session.stage("in.txt", source=UPLOAD)
        return (await session.read("in.txt")).decode()


@app.job(max_tries=1)
async def abandon(ctx: rota.Context) -> None:
    async with ctx.session("video.compile", idle_s=1) as session:
        while True:
            await asyncio.sleep(3)
            await session.stat("in.txt")


@app.every(hours=24, first_after_s=0)
async def cleanup(ctx: rota.Context) -> None: ...


@app.cron("0 3 * * *", tz="Europe/Berlin")
async def report(ctx: rota.Context, run: rota.PassRun) -> None: ...


def order(number: int) -> Order:
    return Order(number, Decimal("19.90"), datetime(2026, 3, 1, 12, tzinfo=UTC), "für Zoë")


async def add_finished_work() -> None:
    first = await app.enqueue(invoice, order(1), tenant="acme", dedupe=rota.forever_key("order-1"))
    await app.enqueue(invoice, order(2), parent=first.id, priority=5)
    await app.enqueue(charge)
    await app.enqueue(crunch)
    await app.enqueue(shout, "first")
    await app.enqueue(fetch, "CloudPool")
    await app.enqueue(abandon)
    await app.cancel((await app.enqueue(page, 0, delay_s=3600)).id, reason="not needed")
    await app.enqueue_batch([app.new(page, 1), app.new(page, 2, tenant="late")], then=(printed, {}))


async def add_open_work() -> None:
    await app.enqueue(invoice, order(3), dedupe=rota.open_key("order-3"))
    await app.enqueue(echo, {"queued": 1}, dedupe=rota.queued_key("queued"))
    await app.enqueue(echo, {"replace": 1}, dedupe=rota.replace_key("replace"))
    await app.enqueue(echo, {"merge": [1]}, dedupe=rota.merge_key("merge"))
    await app.enqueue(echo, {"debounce": 1}, dedupe=rota.debounce_key("debounce", wait_s=1))
    await app.enqueue(echo, {"throttle": 1}, dedupe=rota.throttle_key("throttle", window_s=60))
    await app.enqueue(page, 3, run_after=datetime(2100, 1, 1, tzinfo=UTC))
    await app.enqueue(shout, "second")
    await app.enqueue(fetch, "CloudPool")
    await app.enqueue(fetch, "OrgRunner", tenant="acme")
    await app.pause(echo, note="provider is down", paused_by="operator")


async def add_duplicates() -> None:
    added = [
        await app.enqueue(invoice, order(1), tenant="acme", dedupe=rota.forever_key("order-1")),
        await app.enqueue(invoice, order(3), dedupe=rota.open_key("order-3")),
        await app.enqueue(echo, {"queued": 2}, dedupe=rota.queued_key("queued")),
        await app.enqueue(echo, {"replace": 2}, dedupe=rota.replace_key("replace")),
        await app.enqueue(echo, {"merge": [2]}, dedupe=rota.merge_key("merge")),
    ]
    print(sum(job.created for job in added))


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
