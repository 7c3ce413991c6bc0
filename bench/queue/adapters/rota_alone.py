"""Rota with one commit per completion (`ends_alone`), and as many connections as graphile-worker uses."""

from bench.queue.adapters import rota
from bench.queue.adapters.rota import DONE, PENDING, bulks, close, enqueue_one, open, setup
from bench.queue.meter import Meter

__all__ = ["DONE", "PENDING", "bulks", "close", "enqueue_one", "open", "setup", "worker"]

POOL = 25


async def worker(dsn: str, meter: Meter) -> None:
    """Runs a worker until SIGTERM."""
    await rota.worker(dsn, meter, job_pool_size=POOL, ends_alone=True)
