"""Counts the jobs that need exec slots but that no worker has claimed yet. The exec servers do not know about them."""

from collections.abc import Callable, Iterable

from rota.io.postgres.database import Database
from rota.queue.fleet.capacity_report import count_unclaimed
from rota.queue.io.store import Store
from rota.queue.job import State
from rota.queue.monitor.io.queries import MonitorQueries

Unclaimed = Callable[[Iterable[str]], int]


async def read_unclaimed(database: Database) -> Unclaimed:
    """Returns a function that counts the due jobs that need any of the given services."""
    counts = await MonitorQueries(database).counts(ended=False)
    reports = [row.facts for row in await Store(database).servers() if row.live]
    due = {row.kind: row.due for row in counts if row.state is State.QUEUED}
    return lambda services: count_unclaimed(services, due, reports)
