"""A worker's part in deleting journals: at once for the jobs that it runs, and by a periodic sweep for all others.

It polls the state of the jobs that have opened a workspace, so completing any other job costs nothing extra.
"""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from typing import Final
from uuid import UUID

from rota.errors import ObjectError, RotaError, SettingsError
from rota.interfaces.sessions import Session, SessionRequest, Sessions
from rota.interfaces.workspaces import Workspace, WorkspaceRequest, Workspaces
from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.io.health.housekeeping import HousekeepingFailures
from rota.io.logs.log import get_logger
from rota.io.postgres.database import Database
from rota.io.postgres.statements import Statements
from rota.objects.store import ObjectStore
from rota.runners.journal.io.job_records import StoredJobRecords
from rota.runners.journal.io.sweep import JournalSweeper, open_jobs
from rota.runners.journal.keys import JournalKeys

POLL_S: Final = 1.0
"""The interval between queries for the state of the jobs that have a journal."""
SWEEP_S: Final = 60.0
"""The interval between sweeps. Each lists the markers, and reads those whose execution is not an open job."""
SWEEPERS: Final = 5
"""How many workers sweep per interval, on average. In a larger fleet, they are drawn at random."""
STOP_S: Final = 5.0
"""How long a stopping worker spends on the journals of its last jobs."""

log = get_logger("rota.objects")


class WorkerJournals:
    """Implements `rota.worker.io.journals.Journals`.

    Args:
        open_store: Returns the store that holds the journals, or `None` if there is none. It is called in a thread.
    """

    def __init__(self, open_store: Callable[[], ObjectStore | None]) -> None:
        self._open_store = open_store
        self._store: ObjectStore | None = None
        self._is_active = True
        self._watched: set[JournalKeys] = set()
        self._wake = asyncio.Event()

    def sessions(self, sessions: Sessions, database: Database) -> Sessions:
        """Returns a client whose workspaces mark their journals as belonging to jobs in `database`."""

        async def adopt(request: WorkspaceRequest) -> str:
            if self._is_active:
                self._watched.add(JournalKeys(request.project, request.session.execution_id))
                self._wake.set()
            return (await open_jobs(database, ())).queue

        return _JobSessions(sessions, sessions, adopt, database) if isinstance(sessions, Workspaces) else sessions

    async def run(
        self, database: Database, holder: str, backoff: Backoff, *, failures: HousekeepingFailures | None = None
    ) -> None:
        """Deletes journals until it is cancelled."""
        if self._store is None:
            # A handler that uses an invalid store gets the error.
            with contextlib.suppress(SettingsError, ObjectError):
                self._store = await asyncio.to_thread(self._open_store)
        if self._store is None:
            self._is_active = False
            self._watched.clear()
            return
        sweeper, sweep_at = JournalSweeper(self._store, database, failures=failures), 0.0
        while True:
            self._wake.clear()
            await self._delete_ended(sweeper, database, holder)
            if lease_clock() >= sweep_at:
                if await _should_sweep(database):
                    await sweeper.sweep()
                sweep_at = lease_clock() + SWEEP_S
            backoff.reset()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(POLL_S if self._watched else sweep_at - lease_clock()):
                    await self._wake.wait()

    async def stop(self, database: Database, holder: str) -> None:
        """Deletes the journals of the jobs that have just ended, and closes the store."""
        if self._store is None:
            return
        try:
            with contextlib.suppress(RotaError, TimeoutError):
                async with asyncio.timeout(STOP_S):
                    await self._delete_ended(JournalSweeper(self._store, database), database, holder)
        finally:
            await self._store.close()

    async def _delete_ended(self, sweeper: JournalSweeper, database: Database, holder: str) -> None:
        if not (watched := set(self._watched)):
            return
        holders = (await open_jobs(database, {keys.execution for keys in watched})).holders
        # A job that waits for a retry is watched by the worker that opens its workspace next.
        gone = {keys for keys in watched if holders.get(keys.execution) != holder}
        try:
            await sweeper.delete_ended(gone)
        except ObjectError as error:
            log.warning("journals were not swept", error=str(error))
        self._watched -= gone


async def _should_sweep(database: Database) -> bool:
    (row,) = await Statements(database, "rota.runners.journal.io.sql").fetch("count_workers.sql", None)
    return random.random() * int(row["workers"]) < SWEEPERS  # noqa: S311 - not a secret


@dataclass(frozen=True, slots=True)
class _JobSessions:
    """The sessions of a worker's handlers. `adopt` provides `WorkspaceRequest.queue`."""

    sessions: Sessions
    workspaces: Workspaces
    adopt: Callable[[WorkspaceRequest], Awaitable[str]]
    database: Database

    def session(self, ask: SessionRequest) -> AbstractAsyncContextManager[Session]:
        return self.sessions.session(ask)

    def workspace(self, request: WorkspaceRequest) -> AbstractAsyncContextManager[Workspace]:
        records = StoredJobRecords(self.database, UUID(request.session.execution_id))
        adopted = replace(request, queue=lambda: self.adopt(request), records=records)
        return self.workspaces.workspace(adopted)

    def stop(self) -> Awaitable[None]:
        return self.sessions.stop()
