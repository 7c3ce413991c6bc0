"""The raw SQL baseline with one commit per completion, spread over eight connections."""

import asyncio
from collections import deque
from typing import Any

import asyncpg
import msgspec

from bench.queue.adapters import raw
from bench.queue.adapters.raw import DONE, PENDING, bulks, close, enqueue_one, open, setup
from bench.queue.meter import Meter

__all__ = ["DONE", "PENDING", "bulks", "close", "enqueue_one", "open", "setup", "worker"]

WRITERS = 8
FINISH = "UPDATE raw_jobs SET state = 'done', finished_at = now() WHERE id = $1"


async def worker(dsn: str, meter: Meter) -> None:
    """Claims, runs and finishes jobs until the process is killed."""
    claims = await asyncpg.connect(dsn)
    finishes = [await asyncpg.connect(dsn) for _ in range(WRITERS)]
    decode = msgspec.json.Decoder(raw.Noop).decode
    claim, completed = await claims.prepare(raw.CLAIM), deque[int]()
    writing: list[asyncio.Task[None]] = []
    while True:
        rows = await claim.fetch()
        for row in rows:
            await raw.noop(decode(row["payload"]), meter)
            completed.append(row["id"])
        await asyncio.gather(*writing)
        writing = [asyncio.create_task(_write(connection, completed)) for connection in finishes] if rows else []
        if not rows:
            await asyncio.sleep(raw.POLL_S)


async def _write(connection: Any, completed: deque[int]) -> None:
    finish = await connection.prepare(FINISH)
    while completed:
        await finish.fetch(completed.popleft())
