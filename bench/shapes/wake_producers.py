"""Many connections that enqueue single jobs, beside a worker that listens for notifications or one that only polls."""

import asyncio
import statistics
import time
from typing import Final

import asyncpg

from bench.fleet.deployment import deployed
from bench.report import Line, Target
from bench.server import Server
from bench.shapes.drains import PROGRAM

PRODUCERS: Final = 32
KINDS: Final = 20
SECONDS: Final = 5.0
SAMPLE_S: Final = 0.05
BLOCKED: Final = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'object' AND datname = current_database()"
"""The connections that wait for the lock of NOTIFY."""

LINES: Final = [
    Line(
        "producers",
        f"{PRODUCERS} producers, listening : polling worker",
        "producers.listening.rate",
        "producers.polling.rate",
        "jobs/s",
        target=Target("producers", 0.8),
    ),
    Line("producers", "producers that wait for NOTIFY's lock", "producers.listening.blocked", None, "", digits=1),
]


async def enqueue(server: Server, *, listens: bool, quick: bool) -> dict[str, float]:
    """Returns the rate of enqueues, and the mean number of producers that wait for the lock of NOTIFY."""
    async with deployed(server) as deployment:
        await deployment.grow(1, PROGRAM, BENCH_KINDS=str(KINDS), ROTA_POOLER="none" if listens else "transaction")
        connections = await asyncio.gather(*(asyncpg.connect(deployment.dsn) for _ in range(PRODUCERS)))
        try:
            began, blocked = time.monotonic(), []
            until = began + (SECONDS / 10 if quick else SECONDS)
            counts = asyncio.gather(*(_produce(one, first, until) for first, one in enumerate(connections)))
            while not counts.done():
                blocked.append(await deployment.observer.fetchval(BLOCKED))
                await asyncio.wait({counts}, timeout=SAMPLE_S)
            return {"rate": sum(await counts) / (time.monotonic() - began), "blocked": statistics.fmean(blocked)}
        finally:
            await asyncio.gather(*(one.close() for one in connections))


async def _produce(connection: asyncpg.Connection, first: int, until: float) -> int:
    count = 0
    while time.monotonic() < until:
        await connection.fetchval("SELECT id FROM rota.enqueue($1)", f"task{(first + count) % KINDS}")
        count += 1
    return count
