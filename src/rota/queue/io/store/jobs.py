"""The methods of `Store` that read and retry jobs."""

from collections.abc import Collection, Iterable, Sequence
from datetime import datetime

from rota.model.ids import JobId
from rota.queue.history.retry_plan import NO_CHOICE, RetryPlan, StepChoice, as_retried, plan_of
from rota.queue.io.retries import read_plans, retry_jobs
from rota.queue.io.rows import job_from_row, result_from_row
from rota.queue.io.store.part import StorePart
from rota.queue.job import Answer, Dedupe, FoundJob, JobFilter, JobRow, Retried, State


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

    async def find(self, key: Dedupe, *, now: datetime | None = None) -> FoundJob | None:
        """Returns the job that holds a key, which an enqueue with that key would return."""
        rows = await self._sql.fetch("find.sql", key.key, key.word, now)
        return FoundJob(JobId(rows[0]["id"]), rows[0]["tenant"]) if rows else None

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
        """Returns the state and result of each job that exists, or whose key has kept them."""
        return {
            JobId(row["id"]): Answer(State(row["state"]), result_from_row(row), row["last_error"], row["kind"])
            for row in await self._sql.fetch("results.sql", list(ids))
        }

    async def _plan_retry(
        self, job_id: JobId, choice: StepChoice = NO_CHOICE, *, now: datetime | None = None
    ) -> RetryPlan:
        """Returns what `retry` would do. Raises `JobNotFound` if there is no such job."""
        return plan_of(job_id, await read_plans(self._sql.fetch, [job_id], choice, now=now))

    async def retry(
        self,
        job_id: JobId,
        *,
        from_step: str | None = None,
        restart: bool = False,
        keep_steps: bool = False,
        keep_signals: bool = False,
        now: datetime | None = None,
    ) -> Retried:
        """Requeues an ended job, or makes a queued job due immediately. The options are those of `StepChoice`.

        Raises:
            JobNotFound: The job does not exist, or has been pruned.
            StepError: The job has no step `from_step`. Nothing was changed.
        """
        choice = StepChoice(from_step, restart, keep_steps, keep_signals)
        return as_retried(plan_of(job_id, await self._retry_jobs([job_id], choice, now=now)), choice)

    async def _retry_jobs(
        self,
        ids: Sequence[JobId],
        choice: StepChoice = NO_CHOICE,
        *,
        dependents: Collection[JobId] = (),
        now: datetime | None = None,
    ) -> dict[JobId, RetryPlan]:
        """Retries those jobs that exist, and returns each plan with its real outcome."""
        return await retry_jobs(self._sql.fetch, ids, choice, dependents=dependents, now=now)
