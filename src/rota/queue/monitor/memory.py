"""The monitoring queries for the in-memory store."""

from collections import Counter
from collections.abc import Iterable
from datetime import datetime
from uuid import UUID

from rota.ids import JobId
from rota.queue.job import ENDED, JobRow, Scope, State
from rota.queue.memory.store import MemoryStore
from rota.queue.monitor.overview import (
    COUNTS_MAX,
    ERROR_MAX,
    EVERYTHING,
    FAILED_MAX,
    EndedCount,
    Failure,
    JobCount,
    KeyHolder,
    Viewer,
)


class MemoryQueries:
    """Synchronous versions of the methods of `MonitorQueries`, for the in-memory store."""

    def __init__(self, store: MemoryStore) -> None:
        self._store = store

    def counts(self, *, ended: bool, viewer: Viewer = EVERYTHING, now: datetime) -> list[JobCount]:
        """See `MonitorQueries.counts`."""
        rows = [row for row in self._rows(viewer) if ended or row.state not in ENDED]
        found = []
        for (kind, state), count in Counter((row.kind, row.state) for row in rows).items():
            group = [row for row in rows if (row.kind, row.state) == (kind, state)]
            due = [row.run_after for row in group if state is State.QUEUED and row.run_after <= now]
            overdue = [row for row in group if row.lease_until is not None and row.lease_until < now]
            oldest = (now - min(due)).total_seconds() if due else None
            found.append(JobCount(kind, state, count, len(due), oldest, len(overdue)))
        found.sort(key=lambda one: (-one.count, one.kind, one.state))
        return found[:COUNTS_MAX]

    def ended(self, *, within_s: float, viewer: Viewer = EVERYTHING, now: datetime) -> list[EndedCount]:
        """See `MonitorQueries.ended`."""
        recent = Counter(
            (row.kind, row.state)
            for row in self._rows(viewer)
            if row.finished_at is not None and (now - row.finished_at).total_seconds() < within_s
        )
        return [EndedCount(kind, state, count) for (kind, state), count in sorted(recent.items())]

    def failed(self, *, viewer: Viewer = EVERYTHING, limit: int = FAILED_MAX) -> list[Failure]:
        """See `MonitorQueries.failed`."""
        rows = [(row.finished_at, row.id, row) for row in self._rows(viewer) if row.state is State.FAILED]
        return [
            Failure(row.id, row.kind, row.tenant, row.tries, at, (row.last_error or "")[:ERROR_MAX])
            for at, _, row in sorted(rows, key=lambda entry: entry[:2], reverse=True)[:limit]
            if at is not None
        ]

    def key_holders(self, key: str) -> list[KeyHolder]:
        """See `MonitorQueries.key_holders`."""
        rows = [row for row in self._rows(EVERYTHING) if row.dedupe_key == key]
        found = [
            KeyHolder(row.id, row.dedupe_scope, exists=True)
            for row in rows
            if (row.dedupe_scope is Scope.OPEN and row.state not in ENDED)
            or (row.dedupe_scope is Scope.QUEUED and row.state is State.QUEUED)
        ]
        forever = self._store.forever_holder(key)
        if forever is not None:
            found.append(KeyHolder(forever, Scope.FOREVER, exists=forever in [row.id for row in rows]))
        return found

    def _rows(self, viewer: Viewer) -> Iterable[JobRow]:
        lowest, highest = JobId(UUID(int=0)), JobId(UUID(int=2**128 - 1))
        return [
            row
            for row in self._store.show(lowest, highest, limit=2**31)
            if viewer.tenant is None or row.tenant is None or row.tenant == viewer.tenant
        ]
