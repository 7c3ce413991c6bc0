"""Rota with a fleet limit and a rate limit that are never reached, to measure the cost of enforcing them."""

from bench.queue.adapters import rota
from bench.queue.adapters.rota import DONE, PENDING, bulks, close, enqueue_one, open, setup
from bench.queue.meter import Meter
from rota import Rate

__all__ = ["DONE", "PENDING", "bulks", "close", "enqueue_one", "open", "setup", "worker"]


async def worker(dsn: str, meter: Meter) -> None:
    """Runs a worker until SIGTERM."""
    await rota.worker(dsn, meter, fleet_limit=50_000, rate=Rate(1_000_000, per_s=60))
