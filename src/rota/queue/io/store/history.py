"""The methods of `Store` that keep and prune the history of jobs."""

from collections.abc import Iterable, Sequence
from datetime import datetime

from rota.io.postgres.database import Connection
from rota.model.ids import Holder, JobId
from rota.model.lease import Lease
from rota.queue.history.retention import SCAN_ROWS, Pruned, Rule
from rota.queue.history.tries import (
    LOG_LINES_KEPT,
    LOG_LINES_MAX,
    LOG_RUNS_KEPT,
    LogEntry,
    OverlapReport,
    StoredLogEntry,
    Try,
    TryEnd,
)
from rota.queue.io.store.part import StorePart


class History(StorePart):
    """A part of `Store`."""

    async def prune(
        self,
        rule: Rule,
        *,
        since: datetime | None = None,
        limit: int = 1000,
        look_at: int = SCAN_ROWS,
        rows_max: int | None = None,
        now: datetime | None = None,
    ) -> Pruned:
        """Deletes ended jobs whose retention period is over.

        Args:
            rule: Which jobs to delete, and after how long.
            since: A time before which all such jobs are known to be deleted.
            limit: The most jobs to delete.
            look_at: Roughly the most ended jobs to scan, including those of other rules.
            rows_max: The most of their steps, stream items and other rows to delete. Workers delete the rest.
            now: For tests.

        Returns:
            The number deleted, and a time `before`. If the number is below `limit`, all that ended earlier are gone.
        """
        (row,) = await self._sql.fetch(
            "prune.sql", rule.kinds, list(rule.others), rule.failed, rule.keep_s, since, limit, now, look_at, rows_max
        )
        return Pruned(**row)

    async def prune_batches(
        self, *, keep_s: float, scan_s: float | None = None, limit: int = 1000, now: datetime | None = None
    ) -> int:
        """Deletes batches closed over `keep_s` seconds ago, and expired throttle keys, at most `limit` of each.

        With `scan_s`, it leaves the batches whose retention ended longer ago than that.
        """
        removed: int = (await self._sql.fetch("prune_batches.sql", keep_s, limit, now, scan_s))[0]["removed"]
        return removed

    async def tries(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[Try]:
        """Returns the stored tries of these jobs, by job and epoch. A job that succeeded at once has none."""
        return [
            Try(**{**row, "job_id": JobId(row["job_id"]), "ended": TryEnd(row["ended"])})
            for row in await self._sql.fetch("tries.sql", list(ids), now)
        ]

    async def stopped(
        self,
        stops: Iterable[OverlapReport],
        *,
        holder: Holder,
        conn: Connection | None = None,
        now: datetime | None = None,
    ) -> dict[Lease, float]:
        """Records when `holder` really stopped the runs whose leases it had lost.

        Returns:
            For each recorded run, how many seconds it overlapped with other holders' runs. A run is omitted if it was
            already recorded, or if its lease has not been swept yet.
        """
        ordered = sorted(stops, key=lambda report: report.lease)
        rows = await self._sql.fetch(
            "stopped.sql",
            [report.lease.job_id for report in ordered],
            [report.lease.epoch for report in ordered],
            holder,
            [report.ago_s for report in ordered],
            now,
            conn=conn,
        )
        return {Lease(JobId(row["id"]), row["epoch"]): row["overlap_s"] for row in rows}

    async def log(self, lines: Sequence[LogEntry], *, clock: float, now: datetime | None = None) -> None:
        """Stores the log records of handlers. `clock` is the current reading of the lease clock."""
        await self._sql.fetch(
            "log.sql",
            [entry.lease.job_id for entry in lines],
            [entry.lease.epoch for entry in lines],
            [entry.number for entry in lines],
            [max(0.0, clock - entry.logged_at) for entry in lines],
            [entry.level for entry in lines],
            [entry.event for entry in lines],
            [entry.fields for entry in lines],
            LOG_RUNS_KEPT,
            LOG_LINES_KEPT,
            now,
        )

    async def logs(
        self, ids: Iterable[JobId], *, limit: int = LOG_LINES_MAX, events: Sequence[str] | None = None
    ) -> list[StoredLogEntry]:
        """Returns the last `limit` log records of each of these jobs, oldest first, optionally only these `events`."""
        return [
            StoredLogEntry(**{**row, "job_id": JobId(row["job_id"])})
            for row in await self._sql.fetch("logs.sql", list(ids), limit, events)
        ]
