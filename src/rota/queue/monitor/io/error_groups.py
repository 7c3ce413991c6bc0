"""Reads the error groups that the triggers of schema/failures.sql maintain."""

from collections.abc import Awaitable, Callable, Mapping
from datetime import datetime

from msgspec import structs

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.io.statements import queue_statements
from rota.queue.job import State
from rota.queue.monitor.error_groups import (
    GROUP_JOBS_MAX,
    MASKED_GROUPS_MAX,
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
from rota.queue.monitor.error_texts import message_of
from rota.queue.monitor.overview import Viewer

type Mask = Callable[[Mapping[JobId, str]], Awaitable[Mapping[JobId, str]]]
"""Returns a text of each job without the job's hidden values."""


class ErrorGroups:
    """The error groups of one viewer. No count, time or sample comes from a job that the viewer may not see.

    With `mask`, samples, messages and tracebacks are masked before they are compared or counted.
    """

    def __init__(self, database: Database, viewer: Viewer, *, mask: Mask | None = None) -> None:
        self._mask = mask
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
        if self._mask is None or wanted.text is None:
            return await self._page(wanted, order, offset, limit, now)
        groups = await self._page(wanted, order, 0, MASKED_GROUPS_MAX, now)
        return [group for group in groups if group.contains(wanted.text)][offset : offset + limit]

    async def _page(
        self, wanted: ErrorFilter, order: ErrorOrder, offset: int, limit: int, now: datetime | None
    ) -> list[ErrorGroup]:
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
        groups = [ErrorGroup(**row) for row in rows]
        return groups if self._mask is None else await self._with_masked_samples(groups, wanted.tenant)

    async def _with_masked_samples(self, groups: list[ErrorGroup], tenant: str | None) -> list[ErrorGroup]:
        fingerprints, tenants = [group.fingerprint for group in groups], counted_tenants(self._viewer, tenant)
        rows = await self._sql.fetch(
            "error_group_samples.sql", fingerprints, tenants, GROUP_JOBS_MAX, self._viewer.tenant
        )
        samples: dict[str, str] = {}
        # One job can be the newest of several groups, each time with another error.
        while rows:
            turn = {row["id"]: row for row in rows}
            masked = await self._masked({job_id: row["error"] for job_id, row in turn.items()})
            samples |= {row["fingerprint"]: message_of(masked[job_id]) for job_id, row in turn.items()}
            rows = [row for row in rows if row["fingerprint"] not in samples]
        return [structs.replace(group, error=samples.get(group.fingerprint, "")) for group in groups]

    async def _masked(self, texts: Mapping[JobId, str]) -> Mapping[JobId, str]:
        return texts if self._mask is None else await self._mask(texts)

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
                (traceback,) = (await self._masked({row["id"]: row["traceback"]})).values()
                return ErrorDetails(groups[0], jobs, traceback, traceback_job_id=row["id"], messages=messages)
        return ErrorDetails(groups[0], jobs, traceback=None, traceback_job_id=None, messages=messages)

    async def _messages(self, fingerprint: str, tenants: list[str] | None) -> GroupMessages:
        rows = await self._sql.fetch(
            "error_group_messages.sql", fingerprint, tenants, MESSAGE_JOBS_MAX + 1, self._viewer.tenant
        )
        counted = [row for row in rows[:MESSAGE_JOBS_MAX] if row["error"]]
        errors = await self._masked({row["id"]: row["error"] for row in counted})
        jobs = [(errors[row["id"]], State(row["state"])) for row in counted]
        return count_messages(jobs, complete=len(rows) <= MESSAGE_JOBS_MAX)
