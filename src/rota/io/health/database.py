"""Tracks whether a service can use its database, and waits for the database at startup."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from random import Random
from typing import Any, Final

from rota.errors import DatabaseAway, DatabaseError, SchemaError
from rota.io import timeouts
from rota.io.backoff import Backoff
from rota.io.cancellation import cancel_and_wait
from rota.io.health.state import STARTING
from rota.io.logs.log import get_logger

UNAVAILABLE: Final = "database unavailable"
NOT_MIGRATED: Final = "database schema is missing or does not match this release"
REFUSED: Final = "database refuses the connection or the query"

SILENT_S: Final = 5.0
"""A query without a reply for this long counts as an outage. In a partition, its own timeout comes much later."""
CHECK_EVERY_S: Final = 2.0
"""The interval of `monitor`, and the longest delay between two attempts of `wait`."""

Check = Callable[[], Awaitable[object]]
"""Uses the database, and raises if that fails."""

log = get_logger("rota.health")


class DatabaseHealth:
    """The outcome of a service's latest use of its database.

    Args:
        on_change: Called after `cause` has changed.

    Attributes:
        cause: Why the database cannot be used, or None if it can. It is `STARTING` before the first outcome.
        failures: How often a use has failed or hung.
    """

    def __init__(self, on_change: Callable[[], None] = lambda: None) -> None:
        self.cause: str | None = STARTING
        self.failures = 0
        self._on_change = on_change

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Records the outcome of the queries in the block. Exceptions propagate."""
        timer = timeouts.Timer(SILENT_S, lambda: self._record(UNAVAILABLE))
        try:
            yield
        except Exception as error:
            self._record(_cause_of(error))
            raise
        finally:
            timer.cancel()
        self._record(None)

    async def monitor(self, check: Check) -> None:
        """Repeats `check` until cancelled, for a service without a frequent query of its own. It logs nothing."""
        while True:
            with contextlib.suppress(Exception), self.watching():
                await check()
            await asyncio.sleep(CHECK_EVERY_S)

    async def wait(self, check: Check, stopping: asyncio.Event) -> bool:
        """Repeats `check` while it raises `DatabaseError`, and logs each cause once. Other exceptions propagate.

        Returns:
            True when it has succeeded, or False as soon as `stopping` is set.
        """
        retrying = asyncio.create_task(self._retry(check))
        tasks: set[asyncio.Task[Any]] = {retrying, asyncio.create_task(stopping.wait())}
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_and_wait(tasks)
        if not retrying.cancelled():
            retrying.result()
        return not stopping.is_set()

    async def _retry(self, check: Check) -> None:
        backoff, logged = Backoff(Random(), cap_s=CHECK_EVERY_S), set()  # noqa: S311 - jitter
        while True:
            try:
                with self.watching():
                    await check()
                return
            except DatabaseError as error:
                if self.cause not in logged:
                    logged.add(self.cause)
                    log.warning("not ready: waiting for the database", error=str(error))
            await asyncio.sleep(backoff.next_s())

    def _record(self, cause: str | None) -> None:
        self.failures += cause is not None
        if cause != self.cause:
            self.cause = cause
            self._on_change()


def _cause_of(error: Exception) -> str:
    if isinstance(error, DatabaseAway | OSError):
        return UNAVAILABLE
    return NOT_MIGRATED if isinstance(error, SchemaError) else REFUSED
