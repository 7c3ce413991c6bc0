"""Chancy with its async executor, a concurrency of 200, eager polling and the default plugins."""

import logging
from collections.abc import Awaitable, Callable
from typing import Any

from bench.queue.meter import Meter

PENDING = """
    SELECT EXISTS (SELECT FROM chancy_jobs WHERE state NOT IN ('succeeded', 'failed') AND scheduled_at <= now())"""
DONE = "SELECT count(*) FROM chancy_jobs WHERE state = 'succeeded'"
_meters: list[Meter] = []


async def noop(*, payload: dict[str, Any]) -> None:
    """Records the start of the job and does nothing else."""
    _meters[0].handled(payload)


def _app(dsn: str) -> Any:
    from chancy import Chancy

    logging.getLogger("chancy").setLevel(logging.WARNING)
    return Chancy(dsn, log=logging.getLogger("chancy"))


def _job(number: int, sent_at: float) -> Any:
    from chancy import Job

    payload = {"number": number, "sent_at": sent_at}
    return Job(func="bench.queue.adapters.chancy.noop", kwargs={"payload": payload}, queue="noop")


async def setup(dsn: str) -> None:
    """Installs the schema and declares the queue."""
    from chancy import Chancy, Queue

    async with _app(dsn) as app:
        await app.migrate()
        await app.declare(
            Queue("noop", executor=Chancy.Executor.Async, concurrency=200, polling_interval=1, eager_polling=True)
        )


async def open(dsn: str) -> Any:
    """Opens a producer's client."""
    app = _app(dsn)
    await app.__aenter__()
    return app


async def close(client: Any) -> None:
    """Closes the client."""
    await client.__aexit__(None, None, None)


async def enqueue_one(client: Any, number: int, sent_at: float) -> None:
    """Enqueues one job and commits."""
    await client.push(_job(number, sent_at))


async def _prepare_bulk(client: Any, count: int) -> Callable[[], Awaitable[None]]:
    async def add() -> None:
        async for _ in client.push_many([_job(number, 0.0) for number in range(count)], batch_size=count):
            pass

    return add


bulks = {"described": _prepare_bulk}


async def worker(dsn: str, meter: Meter) -> None:
    """Runs jobs until the worker is stopped."""
    from chancy import Worker

    _meters.append(meter)
    async with _app(dsn) as app, Worker(app) as running:
        await running.wait_for_shutdown()
