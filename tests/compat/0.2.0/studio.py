"""The program of Rota 0.2.0. Adapt it to changes of the interface, but never its stored data."""

import asyncio
import os
import sys
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import rota

app = rota.App()
RECORDING = "STUDIO_RECORDING" in os.environ
"""Set while the stored data is written. A result then says "recorded", which shows whether a step ran again later."""
ORIGIN = "recorded" if RECORDING else "new"
SPEC = {"requested": {"durationSec": 90}}


@dataclass
class Payment:
    amount: Decimal
    origin: str


@app.enqueue_middleware
def add_request(job: rota.PendingJob):
    job.metadata["request"] = {"by": "Zoë", "origin": ORIGIN}
    yield


@app.lifespan
async def greeting():
    yield {"greeting": "Hello"}


def pay() -> Payment:
    return Payment(Decimal("19.90"), ORIGIN)


def origin() -> str:
    return ORIGIN


@app.job
async def sell(ctx: rota.Context) -> list:
    payment = await ctx.step("pay", pay)
    await ctx.sleep("cool-off", 0.1)
    signals = [await ctx.wait(name) for name in ("offer", "approval", "address")]
    return [str(payment.amount * 2), payment.origin, *signals, await ctx.step("ship", origin)]


@app.job
def remind(ctx: rota.Context, forever: bool) -> list[str]:
    before = ctx.step_sync("before", origin)
    ctx.sleep_sync("rest", datetime(2100, 1, 1, tzinfo=UTC) if forever else timedelta(minutes=1))
    return [before, ctx.step_sync("after", origin)]


@app.job
async def scene(ctx: rota.Context, name: str) -> str:
    if name == "broken":
        raise rota.Fail("no footage")
    if name == "slow":
        await ctx.wait("approval")
    return f"{name} {ORIGIN}"


@app.job
async def film(ctx: rota.Context) -> list[str]:
    children = [await ctx.spawn(name, scene, name) for name in ("quick", "broken", "slow")]
    return [each if isinstance(each, str) else type(each).__name__ for each in await ctx.join("scenes", children)]


@app.task(timeout_s=timedelta(minutes=5))
def announce(name: str, *, price: Decimal = Decimal(0)) -> list:
    ctx = rota.current()
    return [f"{ctx.state['greeting']}, {name}: {price * 2}", ctx.metadata["request"]]


@app.job
async def apologize(ctx: rota.Context, failure: rota.JobFailure) -> str:
    return f"{failure.kind}: {failure.error_class}"


@app.job(fail_on=[LookupError], on_failure=apologize)
async def book(ctx: rota.Context) -> list[str]:
    flight = await ctx.step("flight", origin)
    if RECORDING:
        raise LookupError("no room")
    return [flight, await ctx.step("hotel", origin)]


@app.job
async def draft(ctx: rota.Context) -> list:
    async def write() -> None:
        async with ctx.workspace(project="studio") as ws:
            await ws.write("notes/grüße.txt", "replaced")
            await ws.write("notes/grüße.txt", ORIGIN)
            await ws.stage("notes/upload.txt", source="uploads/grüße 1.txt")
            await ws.delete("src")

    await ctx.step("write", write)
    await ctx.wait("review")
    async with ctx.workspace(project="studio") as ws:
        paths = sorted(entry.path for entry in await ws.list() if entry.path.startswith(("notes/", "src")))
        return [[path, (await ws.read(path)).decode()] for path in paths]


async def add_work() -> None:
    sale = await app.enqueue(sell, tenant="studio")
    await app.signal(sale, "offer", {"percent": 5})
    await app.signal(sale, "address", "Köln")
    await app.enqueue(remind, False)
    never = await app.enqueue(remind, True)
    await app.enqueue(book)
    movie = await app.enqueue(film)
    await announce.using(after=[sale, movie]).aenqueue("premiere", price=Decimal("7.50"))
    await announce.using(after=[never]).aenqueue("sequel")
    await announce.using(after=[never], if_failed="run").aenqueue("review")
    await app.webhooks.emit("film.planned", {"title": "Grüße"}, tenant="studio")


async def use_credits() -> None:
    """Ends one session, and keeps a second one open until the process is killed."""
    for seconds in (0, 600):
        async with app.session("video.compile", tenant="studio", spec=SPEC) as session:
            await session.stat("in.txt")
            print("session is open", flush=True)
            await asyncio.sleep(seconds)


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
