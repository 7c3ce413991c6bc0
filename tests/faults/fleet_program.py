"""The application of the fleet test. Run as a module, it is the producer.

Handlers record their steps in FAULTS_RECORDS. A `held` job keeps working until a file with its ID appears in
FAULTS_GATES, so the test can make sure that a fault hits it.
"""

import asyncio
import itertools
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg

import rota
from tests.faults.records import END, MOVE, START, Recorder

STEP_S = 0.1
SHORT_LEASE = {"lease_s": 5.0, "heartbeat_s": 1.0, "max_tries": 1000, "retry": rota.Fixed(0.1)}
"""Shorter than the partition and the failover, so that workers must stop these jobs on their own."""
LIBPQ_FAILOVER = {
    "target_session_attrs": "read-write",
    "connect_timeout": 2,
    "tcp_user_timeout": 10_000,
    "keepalives_idle": 5,
    "keepalives_interval": 1,
}
"""The parameters that the manual recommends for an application's own connections."""

app = rota.App()
gates = Path(os.environ["FAULTS_GATES"])
recorder = Recorder(Path(os.environ["FAULTS_RECORDS"]))


async def work(ctx, *, steps=None, session=None):
    """Takes this many steps, or else works until the job's gate opens. With a session, each step is an op."""
    for step in itertools.count():
        if step == steps or (gates / str(ctx.id)).exists():
            return
        if session is not None:
            await session.stat("missing.txt")
        ctx.progress()
        recorder.record(MOVE, ctx.job)
        await asyncio.sleep(STEP_S)


async def run(ctx, *, steps=None, on_runner=False):
    recorder.record(START, ctx.job)
    if on_runner:
        async with ctx.session("video.compile") as session:
            await work(ctx, steps=steps, session=session)
    else:
        await work(ctx, steps=steps)
    recorder.record(END, ctx.job)


@app.job(limit=20, **SHORT_LEASE)
async def plain(ctx: rota.Context) -> None:
    await run(ctx, steps=2)


@app.job(limit=3, **SHORT_LEASE)
async def session(ctx: rota.Context) -> None:
    await run(ctx, steps=2, on_runner=True)


@app.job(limit=1, **SHORT_LEASE)
async def held(ctx: rota.Context) -> None:
    await run(ctx)


@app.job(limit=1, **SHORT_LEASE)
async def held_session(ctx: rota.Context) -> None:
    await run(ctx, on_runner=True)


@app.job(queue="long", lease_s=300, heartbeat_s=1, max_tries=1)
async def held_long_lease(ctx: rota.Context) -> None:
    """Has the default lease, which outlasts a failover."""
    await run(ctx)


@app.job(queue="long", isolation="process", lease_s=300, max_tries=3, retry=rota.Fixed(0.1))
def query(ctx: rota.Context) -> None:
    """Connects from a new process, which does not know yet where the primary is."""
    recorder.record(START, ctx.job)
    with ctx.connection() as conn:
        assert not conn.fetchval("SELECT pg_is_in_recovery()")
    recorder.record(END, ctx.job)


def produce(path, enqueue, *, every_s):
    """Enqueues until the gate `producers` opens, and writes down each job whose commit was acknowledged."""
    with path.open("a", buffering=1) as acknowledged:
        while not (gates / "producers").exists():
            try:
                acknowledged.write(f"{enqueue().id}\n")
            except (rota.DatabaseAway, psycopg.OperationalError) as error:
                print(path.name, error, flush=True)
            time.sleep(every_s)


def enqueue_in_own_transaction():
    with psycopg.connect(app.settings.require_dsn(), **LIBPQ_FAILOVER) as conn:
        return app.sync.enqueue(plain, conn=conn)


def main(folder):
    producers = {
        "pool": (lambda: app.sync.enqueue(plain), 0.05),
        # These jobs are still queued when a fault comes.
        "delayed": (lambda: app.sync.enqueue(plain, delay_s=3), 0.1),
        "transaction": (enqueue_in_own_transaction, 0.2),
        "sessions": (lambda: app.sync.enqueue(session), 0.5),
    }
    with ThreadPoolExecutor(len(producers)) as threads:
        running = [
            threads.submit(produce, folder / name, enqueue, every_s=every_s)
            for name, (enqueue, every_s) in producers.items()
        ]
    for each in running:
        each.result()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
