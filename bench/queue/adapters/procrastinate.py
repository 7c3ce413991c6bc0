"""Procrastinate with 4 to 20 connections, a concurrency of 20 and NOTIFY. It writes completions one by one."""

from collections.abc import Awaitable, Callable
from typing import Any

from bench.queue.meter import Meter

PENDING = """
    SELECT EXISTS (SELECT FROM procrastinate_jobs
                   WHERE status IN ('todo', 'doing') AND (scheduled_at IS NULL OR scheduled_at <= now()))"""
DONE = "SELECT count(*) FROM procrastinate_jobs WHERE status = 'succeeded'"


def _app_and_task(dsn: str, meter: Meter | None = None) -> tuple[Any, Any]:
    import procrastinate

    app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=dsn, min_size=4, max_size=20))

    @app.task(name="noop", queue="default")
    async def noop(payload: dict[str, Any]) -> None:
        assert meter is not None, "a producer must not run jobs"
        meter.handled(payload)

    return app, noop


async def setup(dsn: str) -> None:
    """Installs the schema."""
    app, _ = _app_and_task(dsn)
    async with app.open_async():
        await app.schema_manager.apply_schema_async()


async def open(dsn: str) -> Any:
    """Opens a producer's client: the app and its task."""
    app, noop = _app_and_task(dsn)
    await app.open_async()
    return app, noop


async def close(client: Any) -> None:
    """Closes the app."""
    await client[0].close_async()


async def enqueue_one(client: Any, number: int, sent_at: float) -> None:
    """Enqueues one job and commits."""
    await client[1].defer_async(payload={"number": number, "sent_at": sent_at})


async def _prepare_bulk(client: Any, count: int) -> Callable[[], Awaitable[None]]:
    async def add() -> None:
        await client[1].batch_defer_async(*({"payload": {"number": number, "sent_at": 0.0}} for number in range(count)))

    return add


bulks = {"described": _prepare_bulk}


async def worker(dsn: str, meter: Meter) -> None:
    """Runs jobs until the worker is stopped."""
    app, _ = _app_and_task(dsn, meter)
    async with app.open_async():
        await app.run_worker_async(concurrency=20)
