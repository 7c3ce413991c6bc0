"""Reads the error groups that the triggers of schema/failures.sql maintain."""

from datetime import datetime

from rota.io.postgres.database import Database
from rota.queue.io.statements import queue_statements
from rota.queue.job import State
from rota.queue.monitor.error_groups import (
    GROUP_JOBS_MAX,
    MESSAGE_JOBS_MAX,
    AffectedJob,
    ErrorDetails,
    ErrorFilter,
    ErrorGroup,
    ErrorOrder,
    GroupMessages,
    count_messages,
    counted_tenants,
)
from rota.queue.monitor.overview import Viewer


class ErrorGroups:
    """The error groups of one viewer. No count, time or sample comes from a job that the viewer may not see."""

    def __init__(self, database: Database, viewer: Viewer) -> None:
        self._sql = queue_statements(database)
        self._viewer = viewer

    async def page(
        self,
        wanted: ErrorFilter,
        *,
        order: ErrorOrder = ErrorOrder.LAST_SEEN,
        offset: int = 0,
        limit: int = 50,
        now: datetime | None = None,
    ) -> list[ErrorGroup]:
        """Returns the matching groups."""
        rows = await self._sql.fetch(
            "error_groups.sql",
            counted_tenants(self._viewer, wanted.tenant),
            wanted.fingerprint,
            wanted.kind,
            wanted.text,
            wanted.within_s,
            wanted.failed_only,
            order.value,
            offset,
            limit,
            now,
            self._viewer.tenant,
        )
        return [ErrorGroup(**row) for row in rows]

    async def details(self, fingerprint: str, *, tenant: str | None = None) -> ErrorDetails | None:
        """Returns a group with its newest jobs and a traceback, or None if the viewer sees no such group.

        A tenant's viewer gets only a traceback of that tenant's jobs, because any other may quote another tenant.
        """
        groups = await self.page(ErrorFilter(fingerprint=fingerprint, tenant=tenant))
        if not groups:
            return None
        tenants = counted_tenants(self._viewer, tenant)
        rows = await self._sql.fetch("error_group_jobs.sql", fingerprint, tenants, GROUP_JOBS_MAX, self._viewer.tenant)
        jobs = [
            AffectedJob(
                row["id"], row["tenant"], State(row["state"]), row["failed_tries"], row["error"], row["failed_at"]
            )
            for row in rows
        ]
        messages = await self._messages(fingerprint, tenants)
        for row in rows:
            if row["traceback"]:
                return ErrorDetails(groups[0], jobs, row["traceback"], traceback_job_id=row["id"], messages=messages)
        return ErrorDetails(groups[0], jobs, traceback=None, traceback_job_id=None, messages=messages)

    async def _messages(self, fingerprint: str, tenants: list[str] | None) -> GroupMessages:
        rows = await self._sql.fetch(
            "error_group_messages.sql", fingerprint, tenants, MESSAGE_JOBS_MAX + 1, self._viewer.tenant
        )
        jobs = [(row["message"], State(row["state"])) for row in rows[:MESSAGE_JOBS_MAX] if row["message"]]
        return count_messages(jobs, complete=len(rows) <= MESSAGE_JOBS_MAX)
