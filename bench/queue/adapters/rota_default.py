"""Rota with the default concurrency limit of 10, to compare with the high limit of the `rota` adapter."""

from bench.queue.adapters import rota
from bench.queue.adapters.rota import DONE, PENDING, bulks, close, enqueue_one, open, setup
from bench.queue.meter import Meter

__all__ = ["DONE", "PENDING", "bulks", "close", "enqueue_one", "open", "setup", "worker"]


async def worker(dsn: str, meter: Meter) -> None:
    """Runs a worker until SIGTERM."""
    await rota.worker(dsn, meter, limit=None)
