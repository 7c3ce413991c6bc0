"""Runs reads on a replica if it has replayed everything that the primary has committed, and on the primary otherwise.

Each read first compares the WAL positions of the two servers. Users therefore see their own actions and new jobs on
every console server, and nothing has to remember who changed what.
"""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Final

from rota.app import App
from rota.console.io.state import LoopState
from rota.console.replica.status import ReplicaStatus
from rota.errors import DatabaseAway
from rota.io import timeouts
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Database, Target
from rota.io.postgres.statements import Statements

CHECK_S: Final = 2.0
"""The interval of the checks in the background, which notice that a replica has recovered."""
POLL_S: Final = 0.02
"""How often a read asks whether the replica has caught up."""
READ_S_MAX: Final = 10.0
"""A read that takes longer on the replica is repeated on the primary."""

log = get_logger("rota.console")


@dataclass(frozen=True, slots=True)
class _ReplicaTarget(Target):
    @property
    def source(self) -> str:
        return "ROTA_CONSOLE_REPLICA_DSN" + ("" if self.name is None else f"_{self.name.upper()}")


class Replica:
    """The replica of one database, in one event loop.

    Args:
        app: The app of the primary.
        dsn: The replica's address.
        tasks: Owns the queries, so that one which hangs can be left behind.

    Attributes:
        status: The result of the last check or read, or None before the first.
    """

    def __init__(self, app: App, dsn: str, tasks: LoopState) -> None:
        self._app = app
        self._tasks = tasks
        primary = app.target
        self._pool = Database(
            _ReplicaTarget(dsn, primary.schema, primary.pooler, name=primary.name), size=app.settings.pool_size
        )
        self.status: ReplicaStatus | None = None

    async def read[T](self, primary: Database, query: Callable[[Database], Coroutine[Any, Any, T]]) -> T:
        """Returns the result of `query`, which must not write or read an unlogged table. It may be called twice."""
        # A page over several databases needs the rest of the timeout to read from the primary.
        timeout_s = self._app.settings.console_database_timeout_s / 2
        if self.status in (None, ReplicaStatus.CURRENT) and await self._catch_up(primary, timeout_s):
            try:
                return await self._tasks.within(READ_S_MAX, query(self._pool))
            except Exception as error:
                # This includes a query that the standby cancels because it conflicts with recovery.
                self._report(ReplicaStatus.UNAVAILABLE, error)
        return await query(primary)

    async def watch(self) -> None:
        """Keeps `status` current until it is cancelled, so that no request waits for a replica that is of no use."""
        while True:
            with contextlib.suppress(Exception):  # The requests report a failure of the primary.
                await self._catch_up(await self._app._database(), self._app.settings.console_database_timeout_s)
            await asyncio.sleep(CHECK_S)

    async def stop(self) -> None:
        """Closes the connections."""
        await self._pool.stop()

    async def _catch_up(self, primary: Database, timeout_s: float) -> bool:
        """Waits until the replica has replayed what the primary has committed by now, and returns whether it has."""
        try:
            (wanted,) = await _statements(primary).fetch("primary_position.sql")
        except DatabaseAway:
            raise
        except Exception as error:
            # Some hosted variants of PostgreSQL have no WAL positions.
            self._report(ReplicaStatus.MISMATCHED, error)
            return False
        try:
            status = await self._wait_for(wanted, timeout_s)
        except Exception as error:
            self._report(ReplicaStatus.UNAVAILABLE, error)
            return False
        self._report(status)
        return status is ReplicaStatus.CURRENT

    async def _wait_for(self, wanted: Any, timeout_s: float) -> ReplicaStatus:
        settings, sql = self._app.settings, _statements(self._pool)
        with timeouts.running_clock() as waited_s:
            while True:
                is_last = waited_s() >= settings.console_replica_wait_s
                (found,) = await self._tasks.within(timeout_s, sql.fetch("replica_position.sql"))
                if found["position"] is None or any(found[name] != wanted[name] for name in ("system", "database")):
                    return ReplicaStatus.MISMATCHED
                if found["position"] >= wanted["position"]:
                    return ReplicaStatus.CURRENT
                if is_last:
                    return ReplicaStatus.BEHIND
                await asyncio.sleep(POLL_S)

    def _report(self, status: ReplicaStatus, error: Exception | None = None) -> None:
        previous, self.status = self.status, status
        if status is previous:
            return
        replica = self._pool.target.shown
        if status is not ReplicaStatus.CURRENT:
            reason = None if error is None else str(error) or "It does not answer in time."
            log.warning("replica is not used", replica=replica, status=status.value, error=reason)
        elif previous is not None:
            log.info("replica is used again", replica=replica)


def _statements(database: Database) -> Statements:
    return Statements(database, "rota.console.replica.io.sql")
