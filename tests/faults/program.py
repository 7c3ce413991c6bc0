"""The application for the chaos tests, whose workers are killed, suspended and disconnected.

Each handler records its steps in the folder named by FAULTS_RECORDS. Its random durations are seeded with the job's ID,
so a job behaves the same in every try.
"""

import asyncio
import os
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from random import Random

import rota
from tests.faults.records import END, MOVE, START, STOPPED, Recorder

LEASE_S = 2.0
HEARTBEAT_S = 0.5
MANY_TRIES = 100
"""Enough tries for a job to succeed, however often the test kills its worker."""
SOON = rota.Fixed(0.1)

if "FAULTS_CLOCK_S" in os.environ:
    # Simulates a machine with a wrong clock, by shifting the time of day that Python code sees.
    true_time, off_s = time.time, float(os.environ["FAULTS_CLOCK_S"])
    time.time = lambda: true_time() + off_s

# The first traceback imports modules. Under load, that can outlast the time that so short a lease leaves for a stop.
traceback.format_exception(RuntimeError())

app = rota.App()
recorder = Recorder(Path(os.environ["FAULTS_RECORDS"]))


@contextmanager
def recorded(ctx: rota.Context) -> Iterator[Random]:
    """Records the handler's start, and either its end or that it was stopped."""
    recorder.record(START, ctx.job)
    try:
        yield Random(ctx.id.int)
    except BaseException:
        recorder.record(STOPPED, ctx.job)
        raise
    recorder.record(END, ctx.job)


@app.job(limit=8, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=MANY_TRIES, retry=SOON)
async def quick(ctx: rota.Context) -> None:
    """Takes a few milliseconds, in three steps."""
    with recorded(ctx) as random:
        await asyncio.sleep(random.uniform(0.001, 0.01))
        recorder.record(MOVE, ctx.job)
        await asyncio.sleep(random.uniform(0.001, 0.01))


@app.job(limit=10, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=MANY_TRIES, retry=SOON)
async def steady(ctx: rota.Context) -> dict[str, int]:
    """Takes a few hundred milliseconds, and reports progress."""
    with recorded(ctx) as random:
        pieces = random.randint(2, 6)
        for piece in range(pieces):
            await asyncio.sleep(0.07)
            ctx.progress(piece / pieces, text=f"piece {piece}")
            recorder.record(MOVE, ctx.job)
    return {"pieces": pieces}


@app.job(limit=4, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=MANY_TRIES, retry=SOON)
def plain(ctx: rota.Context) -> None:
    """A plain function in a thread."""
    with recorded(ctx) as random:
        for _ in range(2):
            time.sleep(random.uniform(0.001, 0.01))
            ctx.progress()
            recorder.record(MOVE, ctx.job)
        if ctx.should_stop:
            raise rota.LeaseLost("told to stop")


@app.job(limit=8, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=MANY_TRIES, retry=rota.Exponential(0.05, 0.5))
async def shaky(ctx: rota.Context) -> rota.Retry | None:
    """Fails once or twice before it succeeds, by raising or by returning `Retry`."""
    with recorded(ctx) as random:
        await asyncio.sleep(random.uniform(0.001, 0.01))
    if ctx.job.tries > random.randint(1, 2):
        return None
    if random.random() < 0.5:
        return rota.Retry(after_s=0.05, error="not yet")
    raise ValueError("not yet")


@app.job(limit=8, lease_s=LEASE_S, heartbeat_s=HEARTBEAT_S, max_tries=2, retry=SOON)
async def doomed(ctx: rota.Context) -> None:
    """Always fails."""
    with recorded(ctx) as random:
        await asyncio.sleep(random.uniform(0.001, 0.01))
    raise ValueError("never")
