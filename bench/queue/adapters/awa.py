"""Awa with its queue storage, a concurrency of 1,024, and notifications plus a 50 ms poll interval.

Awa's documentation recommends this concurrency for empty jobs. Jobs have no deadline, like Rota's in this benchmark,
which lets Awa store a batch of claims in one row.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from bench.queue.meter import Meter

# The view `awa.jobs` builds a row for every job before it applies a filter, so these queries read Awa's counters.
# Awa truncates completed jobs within seconds and adds their number to a rollup.
DONE = """
    SELECT (SELECT coalesce(sum(completed_count), 0) FROM awa.receipt_completion_batches)
         + (SELECT count(*) FROM awa.done_entries WHERE state = 'completed')
         + (SELECT coalesce(sum(pruned_completed_count), 0) FROM awa.queue_terminal_rollups)"""
_ENQUEUED = "SELECT sum(awa.sequence_next_value(seq_name) - 1) FROM awa.queue_enqueue_heads"
PENDING = f"SELECT EXISTS (SELECT WHERE ({_ENQUEUED}) > ({DONE}))"


@dataclass
class Noop:
    """The payload of a job that does nothing."""

    number: int
    sent_at: float


async def setup(dsn: str) -> None:
    """Installs the schema and activates the queue storage, which the bulk enqueue needs before any worker starts."""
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
    payloads = [Noop(number, 0.0) for number in range(count)]

    async def add() -> None:
        await client.enqueue_many_copy(payloads, queue="noop")

    return add


bulks = {"described": _prepare_bulk}


async def worker(dsn: str, meter: Meter) -> None:
    """Runs jobs until the process is killed."""
    client = await open(dsn)

    @client.task(Noop, queue="noop")
    async def noop(job: Any) -> None:
        meter.handled({"number": job.args.number, "sent_at": job.args.sent_at})

    queue = {"name": "noop", "max_workers": 1024, "deadline_duration_ms": 0}
    await client.start([queue], poll_interval_ms=50)
    await asyncio.Event().wait()
