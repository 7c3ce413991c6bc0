"""The program of Rota 0.3.0. Adapt it to changes of the interface, but never its stored data."""

import asyncio
import os
import sys
from datetime import UTC, datetime

import rota

app = rota.App()
RECORDING = "BANK_RECORDING" in os.environ
"""Set while the stored data is written. A result then says "recorded", which shows whether a step ran again later."""
ORIGIN = "recorded" if RECORDING else "new"
NEVER = datetime(2100, 1, 1, tzinfo=UTC)
CHAT = rota.open_key("chat:zoë")
TITLE = """
import { composition } from "rota-canvas";

export default composition({ width: 32, height: 18, fps: 10, durationInFrames: 1, draw() {} });
"""


def origin() -> str:
    return ORIGIN


@app.task
async def post(entry: int) -> list:
    if RECORDING and entry == 2:
        raise rota.Fail("the ledger is closed")
    return [entry, ORIGIN]


@app.task
async def quote(name: str) -> list:
    await asyncio.sleep(0.05)
    return [name, ORIGIN]


@app.task(at_most_once=True)
def notify(name: str) -> list:
    return [name, ORIGIN]


@app.task
def statement(account: str) -> list:
    ctx = rota.current()
    return [account, ctx.job.tenant, ctx.metadata["schedule"]["name"], ORIGIN]


@app.task
async def chat() -> list:
    ctx = rota.current()
    lines: list[str] = []
    while (line := await ctx.receive(f"line-{len(lines)}", "say", type=str)) != "bye":
        lines.append(line)
        ctx.emit([line, ORIGIN])
    return lines


@app.task
async def loan() -> list:
    ctx = rota.current()
    decided = await ctx.first(offer=ctx.wait("offer"), late=ctx.sleep("soon", 0.1))
    timed_out = False
    try:
        async with asyncio.timeout(0.2):
            await ctx.wait("discount")
    except TimeoutError:
        timed_out = True
    patched = await ctx.patched("scoring")
    undecided = await ctx.first(signed=ctx.wait("signature"), late=ctx.sleep("never", NEVER))
    return [decided[0], timed_out, patched, *undecided]


def refund(debit: str) -> None:
    rota.current().emit([debit, ORIGIN])


@app.task(compensate=True)
async def transfer() -> None:
    ctx = rota.current()
    debit = await ctx.step("debit", origin)
    try:
        await ctx.wait("confirmation")
    except rota.JobCancelled:
        await ctx.step("refund", refund, debit)
        raise


@app.task(queue="adverts")
async def advert() -> list:
    ctx = rota.current()

    async def built_files(build: bool) -> dict[str, str]:
        async with ctx.workspace(project="bank") as ws:
            if build:
                await ws.write("src/compositions/Title.ts", TITLE)
                await ws.exec("npx remotion still Title out/title.png", check=True)
            return {"origin": ORIGIN, "picture": (await ws.read("out/title.png")).hex()}

    before = await ctx.step("build", built_files, True)
    await ctx.wait("review")
    after = await ctx.step("compare", built_files, False)
    return [before["origin"], after["origin"], before["picture"] == after["picture"]]


async def add_work() -> None:
    """Adds the jobs that a worker of the default queue starts during the recording."""
    for entry in (1, 2, 3, 4):
        await post.using(order_key="account:zoë", priority=entry).aenqueue(entry)
    mutex = rota.KeyLimit("exchange", concurrency=1, rate=rota.Rate(100, per_s=60))
    await quote.using(key_limit=mutex).aenqueue("EUR")
    for name in ("USD", "JPY", "CHF"):
        await quote.using(key_limit=mutex, queue="night").aenqueue(name)
    await notify.using(queue="night", expires=NEVER).aenqueue("in time")
    await notify.using(queue="letters").aenqueue("by post")
    await chat.using(dedupe=CHAT).aenqueue()
    await app.send(CHAT, "say", "Grüße", key="first")
    await loan.aenqueue()
    await transfer.aenqueue()
    await app.schedules.set("often", statement.new("giro"), every_s=2, tenant="bank")
    await app.schedules.set("yearly", statement.new("savings"), cron="0 8 1 1 *", tz="Asia/Tokyo")


async def add_late_work() -> None:
    """Adds what no worker sees during the recording."""
    await notify.using(expires=0.1).aenqueue("too late")


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
