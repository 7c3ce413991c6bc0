"""The program of Rota 0.6.0. Adapt it to changes of the interface, but never its stored data."""

import sys
from datetime import date

import rota

app = rota.App()
fields = rota.Blueprint()


@app.task(queue="stones", limit=1, max_tries=2, retry=rota.Fixed(3600))
async def grind(sack: int) -> str:
    return (await rota.current().run("grind", input=bytes(sack))).output.decode()


@fields.task(queue="mill")
async def harvest() -> str:
    ctx = rota.current()
    day = await ctx.step("day", lambda: date(2027, 8, 1))  # Without a type, it becomes a string, and the job warns.
    await ctx.wait("dry")
    return day


app.include(fields)


@app.task(queue="mill")
async def sift() -> str:
    labels = {"require_labels": {"region": "eu"}, "prefer_labels": ["gpu"]}
    async with rota.current().session("video.compile", wait_s=1, **labels) as session:
        await session.stage("in.txt", source="uploads/grüße 1.txt")
        return (await session.read("in.txt")).decode()


def add_work() -> None:
    for sack in (1, 2, 3):
        grind.enqueue(sack)
    harvest.using(metadata={"farm": 7}).enqueue()
    sift.enqueue()


def print_harvests() -> None:
    for job in app.sync.jobs.list(task=harvest, metadata={"farm": 7}):
        print(job.id, job.state)


if __name__ == "__main__":
    globals()[sys.argv[1]]()
