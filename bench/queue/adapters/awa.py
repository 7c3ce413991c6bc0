"""Awa with its queue storage, a concurrency of 256, and notifications plus a 5 ms poll interval."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from bench.queue.meter import Meter

PENDING = "SELECT EXISTS (SELECT FROM awa.jobs WHERE state IN ('available', 'running', 'retryable'))"


@dataclass
class Noop:
    """The payload of a job that does nothing."""

    number: int
    sent_at: float


async def setup(dsn: str) -> None:
    """Installs the schema."""
    client = await open(dsn)
    await client.migrate()
    await client.install_queue_storage()
    await close(client)


async def open(dsn: str) -> Any:
    """Opens a producer's client."""
    from awa import AsyncClient

    parts = urlsplit(dsn)
    # For a Unix socket, Awa accepts the directory and the user only as query parameters, with a dummy host.
    user = f"&user={parts.username}" if not parts.hostname else ""
    return AsyncClient(dsn if parts.hostname else f"postgresql://localhost{parts.path}?{parts.query}{user}")


async def close(client: Any) -> None:
    """Closes the client."""
    await client.close()


async def enqueue_one(client: Any, number: int, sent_at: float) -> None:
    """Enqueues one job and commits."""
    await client.insert(Noop(number, sent_at), queue="noop")


async def _prepare_bulk(client: Any, count: int) -> Callable[[], Awaitable[None]]:
    async def add() -> None:
        await client.enqueue_many_copy([Noop(number, 0.0) for number in range(count)], queue="noop")

    return add


bulks = {"described": _prepare_bulk}


async def worker(dsn: str, meter: Meter) -> None:
    """Runs jobs until the process is killed."""
    client = await open(dsn)

    @client.task(Noop, queue="noop")
    async def noop(job: Any) -> None:
        meter.handled({"number": job.args.number, "sent_at": job.args.sent_at})

    await client.start([("noop", 256)], poll_interval_ms=5)
    await asyncio.Event().wait()
