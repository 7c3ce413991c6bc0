"""The methods of `Store` that read and retry jobs."""

from collections.abc import Iterable, Sequence
from datetime import datetime

import msgspec

from rota.errors import JobNotFound, StepError
from rota.io.postgres.database import Connection
from rota.model.ids import JobId
from rota.queue.history.retry_plan import NO_CHOICE, RetryFacts, RetryPlan, StepChoice, plan_retry
from rota.queue.io.rows import job_from_row, result_from_row
from rota.queue.io.store.part import StorePart
from rota.queue.job import Answer, Dedupe, FailedJob, JobFilter, JobRow, Retried, State

_REFUSED = ("needs_choice", "leased")
"""The statements decide the other outcomes under a lock. A running job may fail before they start."""


class Jobs(StorePart):
    """A part of `Store`."""

    async def page(
        self, wanted: JobFilter, *, limit: int, below: JobId | None = None, now: datetime | None = None
    ) -> list[JobRow]:
        """Returns one page of matching jobs, newest first. For the next page, pass its last id as `below`."""
        rows = await self._sql.fetch(
            "list.sql",
            None if wanted.kinds is None else list(wanted.kinds),
            None if wanted.states is None else [state.value for state in wanted.states],
            wanted.tenant,
            wanted.older_s,
            wanted.newer_s,
            below,
            limit,
            now,
        )
        return [job_from_row(row) for row in rows]

    async def find(self, key: Dedupe, *, now: datetime | None = None) -> JobId | None:
        """Returns the job that holds a key, which an enqueue with that key would return."""
        rows = await self._sql.fetch("find.sql", key.key, key.word, now)
        return JobId(rows[0]["id"]) if rows else None

    async def show(self, lowest: JobId, highest: JobId | None = None, *, limit: int = 10) -> list[JobRow]:
        """Returns the job `lowest`, or the jobs with ids from `lowest` to `highest`, with payloads and results."""
        rows = await self._sql.fetch("show.sql", lowest, highest or lowest, limit)
        return [job_from_row(row) for row in rows]

    async def by_execution(self, execution_id: str) -> JobId | None:
        """Returns the newest job that another task framework knows by this ID."""
        if not execution_id.isprintable():
            return None
        (row,) = await self._sql.fetch("by_execution.sql", execution_id)
        return None if row["id"] is None else JobId(row["id"])

    async def results(self, ids: Iterable[JobId]) -> dict[JobId, Answer]:
        """Returns the state and result of each job. Jobs that do not exist are omitted."""
        return {
            JobId(row["id"]): Answer(State(row["state"]), result_from_row(row), row["last_error"], row["kind"])
            for row in await self._sql.fetch("results.sql", list(ids))
        }

    async def failed_count(
        self,
        *,
        kinds: Sequence[str] | None = None,
        since_s: float | None = None,
        runners: bool = False,
        now: datetime | None = None,
    ) -> dict[str, int]:
        """Counts failed jobs by kind, optionally only those of `kinds` or those of the last `since_s` seconds.

        It counts the jobs of workers or, with `runners`, those of runners, which cannot be retried.
        """
        rows = await self._sql.fetch("failed_count.sql", None if kinds is None else list(kinds), since_s, now, runners)
        return {row["kind"]: row["count"] for row in rows}

    async def failed(
        self,
        *,
        kinds: Sequence[str] | None = None,
        since_s: float | None = None,
        above: JobId | None = None,
        limit: int = 1000,
        now: datetime | None = None,
    ) -> list[FailedJob]:
        """Returns one page of failed jobs, ordered by id. For the next page, pass its last id as `above`."""
        rows = await self._sql.fetch("failed.sql", None if kinds is None else list(kinds), since_s, above, limit, now)
        return [FailedJob(JobId(row["id"]), row["keyed"]) for row in rows]

    async def retry_many(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[JobId]:
        """Requeues failed jobs and returns their ids. Jobs with an open- or queued-scope key are left to `retry`."""
        ids = [plan.id for plan in await self._plans(ids, NO_CHOICE) if plan.outcome not in _REFUSED]
        return sorted(JobId(row["id"]) for row in await self._sql.fetch("retry_many.sql", sorted(ids), now))

    async def retry(
        self,
        job_id: JobId,
        *,
        from_step: str | None = None,
        restart: bool = False,
        keep_steps: bool = False,
        now: datetime | None = None,
    ) -> Retried:
        """Requeues an ended job, or makes a queued job due immediately. A job with steps continues where it stopped.

        Args:
            job_id: The job.
            from_step: Clears this step and all later ones, so that they run again.
            restart: Clears all steps.
            keep_steps: Continues even if steps have run after the failure.
            now: For tests.

        Raises:
            JobNotFound: The job does not exist, or has been pruned.
            StepError: The job has no step `from_step`. Nothing was changed.
        """
        if from_step is None and not restart:
            for plan in await self._plans([job_id], StepChoice(keep_steps=keep_steps)):
                if plan.outcome in _REFUSED:
                    return Retried(job_id, plan.outcome)
            return await self._retry(job_id, now=now)
        async with self.database.transaction() as conn:
            retried = await self._retry(job_id, now=now, conn=conn)
            first = None if restart else from_step
            if retried.outcome == "queued" and not await self._sql.fetch("clear_steps.sql", job_id, first, conn=conn):
                raise StepError(f"Job {job_id} has no step {from_step!r}. `rota jobs show {job_id}` lists its steps.")
        return retried

    async def _plans(self, ids: Iterable[JobId], choice: StepChoice) -> list[RetryPlan]:
        rows = await self._sql.fetch("retry_facts.sql", [*map(str, ids)], choice.from_step)
        return [plan_retry(msgspec.json.decode(row["facts"], type=RetryFacts), choice) for row in rows]

    async def _retry(self, job_id: JobId, *, now: datetime | None, conn: Connection | None = None) -> Retried:
        rows = await self._sql.fetch("retry.sql", job_id, now, conn=conn)
        rows = rows or await self._sql.fetch("retry.sql", job_id, now, conn=conn)
        if not rows:
            raise JobNotFound(f"There is no job {job_id}. It may have ended longer ago than its retention.")
        holder = rows[0]["holder"]
        return Retried(job_id, rows[0]["outcome"], None if holder is None else JobId(holder))
