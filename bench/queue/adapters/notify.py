"""The baseline for wake-up latency: LISTEN and NOTIFY, without a queue or a job."""

import asyncio
import time
from typing import Any

import asyncpg

from bench.queue.meter import Meter

CHANNEL = "bench_wake"


async def open(dsn: str) -> Any:
    """Opens a producer's connection."""
    return await asyncpg.connect(dsn)


async def close(connection: Any) -> None:
    """Closes the connection."""
    await connection.close()


async def enqueue_one(connection: Any, number: int, sent_at: float) -> None:
    """Sends a notification in place of a job."""
    await connection.execute("SELECT pg_notify($1, $2)", CHANNEL, f"{number} {sent_at}")


async def worker(dsn: str, meter: Meter) -> None:
    """Listens for notifications until the process is killed."""

    def on_notification(_connection: Any, _pid: int, _channel: str, payload: str) -> None:
        now = time.monotonic()
        number, sent_at = payload.split()
        meter.started()
        meter.waited(int(number), now - float(sent_at))

    connection = await asyncpg.connect(dsn)
    await connection.add_listener(CHANNEL, on_notification)
    await asyncio.Event().wait()
