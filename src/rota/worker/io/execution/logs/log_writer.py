"""Stores the `ctx.log` records of a worker's jobs in the database, in batches and after a short delay.

Records come from the event loop, from threads and from child processes. Logging never blocks or fails a job. If the
database is unavailable for long, the oldest records are dropped.
"""

import asyncio
import json
import threading
from collections import deque
from contextlib import suppress
from random import Random
from typing import Any, Final

import asyncpg

from rota.errors import RotaError
from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.error_classes import is_outage
from rota.model.lease import Lease
from rota.queue.arguments import mistakes
from rota.queue.history.tries import JobLog, LogEntry, without_repeated_warnings
from rota.queue.io.store import Store

COLLECT_S: Final = 0.25
"""How long records are collected for one statement."""
BATCH_MAX: Final = 1000
"""The most records in one statement."""
PENDING_MAX: Final = 20_000
"""The most records that are buffered while the database is unavailable: about ten megabytes at most."""

log = get_logger("rota.worker")


class LogWriter:
    """Buffers and writes the log records of one worker's jobs. `add`, `add_entry` and `close` are thread-safe.

    Args:
        store: The queue.
        random: The source of backoff jitter.
    """

    def __init__(self, store: Store, *, random: Random) -> None:
        self._store = store
        self._random = random
        self._lock = threading.Lock()
        self.logs: dict[Lease, JobLog] = {}
        """The open logs. Most runs log nothing."""
        self._pending: deque[LogEntry] = deque(maxlen=PENDING_MAX)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._has_work = asyncio.Event()

    def add(self, lease: Lease, level: str, event: str, fields: dict[str, Any]) -> None:
        """Buffers a record from a handler that runs in this process."""
        with self._lock:
            job_log = self.logs.get(lease)
            if job_log is None:
                job_log = self.logs[lease] = JobLog(lease)
            entry = job_log.record(level, event, fields, now=lease_clock())
        if entry is not None:
            self.add_entry(entry)

    def add_entry(self, entry: LogEntry) -> None:
        """Buffers a record that is already numbered and encoded."""
        with self._lock:
            first = not self._pending
            self._pending.append(entry)
        if first and self._loop is not None:
            # A thread that outlives the worker may find the loop closed.
            try:
                self._loop.call_soon_threadsafe(self._has_work.set)
            except RuntimeError:
                self._loop = None

    def close(self, lease: Lease) -> None:
        """Closes the log of a run that has ended."""
        if lease in self.logs:
            with self._lock:
                entry = self.logs.pop(lease).close(now=lease_clock())
            if entry is not None:
                self.add_entry(entry)

    async def run(self) -> None:
        """Writes records until cancelled."""
        self._loop = asyncio.get_running_loop()
        backoff = Backoff(self._random)
        while True:
            if not self._pending:
                await self._has_work.wait()
                self._has_work.clear()
                await asyncio.sleep(COLLECT_S)
            if await self.write():
                backoff.reset()
            else:
                await asyncio.sleep(backoff.next_s())

    async def write(self) -> bool:
        """Writes all buffered records. Returns False if the database is unavailable."""
        while batch := self._next():
            try:
                if warned := {entry.lease.job_id for entry in batch if entry.event in mistakes.EVENTS}:
                    batch = without_repeated_warnings(batch, await self._store.logs(warned, events=[*mistakes.EVENTS]))
                await self._store.log(batch, clock=lease_clock())
            except asyncio.CancelledError:
                # A stopping worker writes once more. Records that were already stored are not duplicated.
                self._put_back(batch)
                raise
            except (RotaError, OSError) as error:
                self._put_back(batch)
                if is_outage(error):
                    log.debug("lines of jobs wait for the database", count=len(batch), error=str(error))
                else:
                    log.warning("lines of jobs could not be written; trying again", count=len(batch), error=str(error))
                return False
            except asyncpg.exceptions.PostgresError as error:
                log.warning("lines of jobs cannot be kept", count=len(batch), error=str(error))
            _log_warnings(batch)
        return True

    def _put_back(self, batch: list[LogEntry]) -> None:
        with self._lock:
            room = PENDING_MAX - len(self._pending)
            self._pending.extendleft(reversed(batch[max(0, len(batch) - room) :]))

    def _next(self) -> list[LogEntry]:
        with self._lock:
            return [self._pending.popleft() for _ in range(min(BATCH_MAX, len(self._pending)))]


def _log_warnings(batch: list[LogEntry]) -> None:
    """Logs the warnings about mistakes, which are known to be new only when they are stored."""
    for entry in batch:
        if entry.event in mistakes.EVENTS:
            with suppress(Exception):  # One of the application's log handlers may raise.
                log.warning(entry.event, job_id=str(entry.lease.job_id), **json.loads(entry.fields or "{}"))
