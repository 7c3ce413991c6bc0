"""The program of Rota 0.4.0. Adapt it to changes of the interface, but never its stored data."""

import asyncio
import os
import sys

import pydantic

import rota

app = rota.App()
ORIGIN = "recorded" if "DEPOT_RECORDING" in os.environ else "new"
"""A result that says "recorded" shows that a step did not run again later."""
CARRIER = rota.KeyLimit("carrier", concurrency=1)


class Parcel(pydantic.BaseModel):
    origin: str


class FragileParcel(Parcel):
    padding: int


class OutOfStock(Exception):
    pass


def pack() -> Parcel:
    return FragileParcel(origin=ORIGIN, padding=3)


def reserve() -> None:
    raise OutOfStock(ORIGIN)


@app.task(queue="depot")
async def ship() -> list:
    ctx = rota.current()
    parcel = await ctx.step("pack", pack)
    try:
        await ctx.step("reserve", reserve, raises=OutOfStock)
    except OutOfStock as error:
        shortage = str(error)
    await ctx.wait("pickup")
    return [type(parcel).__name__, parcel.model_dump(), shortage, ORIGIN]


@app.task(queue="depot")
async def count_stock(shelves: list[str]) -> list:
    if not shelves:
        raise rota.Again(payload={"shelves": [ORIGIN]})
    await rota.current().wait("pickup")
    return [*shelves, ORIGIN]


@app.task(queue="depot")
def label(name: str) -> list:
    return [name, ORIGIN]


async def add_work() -> None:
    """Adds the jobs that a worker of the queues depot and returns sees during the recording."""
    await ship.aenqueue()
    await count_stock.aenqueue([])
    await label.using(queue="returns").aenqueue("paused")
    await app.hold_key("carrier", for_s=3600)
    await label.using(key_limit=CARRIER).aenqueue("held")
    await app.schedules.set("inventory", label.using(order_key="shelf:1").new("scheduled"), cron="0 8 1 1 *")


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]]())
