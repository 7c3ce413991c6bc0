"""Counts the jobs that need exec slots but that no worker has claimed yet. Only the database knows about them.

If no database is configured or it does not answer, there is no count. An embedded database is not started just for
this.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from math import inf
from typing import Final

from rota.app import App
from rota.errors import RotaError
from rota.interfaces.commands import Call
from rota.io.clock import lease_clock
from rota.io.postgres.database import Database
from rota.queue.fleet.capacity_report import kinds_using_service
from rota.queue.io.store import Store
from rota.queue.monitor.io.unclaimed import Unclaimed, read_unclaimed
from rota.settings import Settings
from rota.settings.databases import EMBEDDED

QUERY_TIMEOUT_S: Final = 1.0
"""The time limit for the query, so that it does not hold up the display of a queue position."""
CACHE_S: Final = 5.0
"""How long a count is cached. Workers also report which services their jobs need only every few seconds."""


async def count_by_service(settings: Settings) -> Unclaimed | None:
    """Returns a function that counts the due jobs that need any of the given services; `None` without a database."""
    try:
        async with _database(settings) as database:
            return None if database is None else await read_unclaimed(database)
    except RotaError, OSError:
        return None


class UnclaimedCounter:
    """Counts the due jobs that compete for the same slots as a call and have a higher priority.

    The caller may ask every second and each query opens a connection, so the count is cached.

    Args:
        settings: Locate the database.
        clock: A monotonic clock, in seconds.
    """

    def __init__(self, settings: Settings, *, clock: Callable[[], float] = lease_clock) -> None:
        self._settings = settings
        self._clock = clock
        self._count = 0
        self._expires_at = -inf

    async def count(self, call: Call) -> int:
        """Returns a count that is at most `CACHE_S` old, or 0 if the database is unavailable."""
        if self._clock() >= self._expires_at:
            self._count = await _count_higher_priority(self._settings, call)
            self._expires_at = self._clock() + CACHE_S
        return self._count


async def _count_higher_priority(settings: Settings, call: Call) -> int:
    try:
        async with asyncio.timeout(QUERY_TIMEOUT_S), _database(settings) as database:
            if database is None:
                return 0
            store = Store(database)
            kinds = kinds_using_service(call.service, [row.facts for row in await store.servers() if row.live])
            return await store.unclaimed_above(call.priority, kinds=kinds)
    except RotaError, OSError, TimeoutError:
        # A position based on the exec servers' queues alone is better than none.
        return 0


@asynccontextmanager
async def _database(settings: Settings) -> AsyncIterator[Database | None]:
    dsn = settings.databases.get(settings.database or "", settings.dsn)
    if dsn is None or dsn.startswith(EMBEDDED):
        yield None
        return
    async with App(settings=settings) as app:
        yield await app._database()
