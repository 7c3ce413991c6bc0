"""Carries out the calls of `app.jobs` in PostgreSQL. Unlike the console, it continues a search to its end."""

from collections.abc import AsyncIterator, Awaitable, Sequence
from datetime import datetime
from typing import Final, Protocol

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import CHANGES, Action, ActionOutcome, ActionResult, Actor, result_of
from rota.queue.admin.bulk import in_other_states, selection
from rota.queue.admin.io.actions import CHUNK_MAX, JobActions
from rota.queue.admin.io.matching import MatchingJobs
from rota.queue.admin.io.retries import preview, read_dependents
from rota.queue.admin.io.statements import admin_statements
from rota.queue.history.retry_plan import StepChoice
from rota.queue.io.rows import job_from_row
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.job import JobRow, RetryOutcome
from rota.queue.monitor.io.search import EXAMINED_MAX, UNBOUNDED, JobSearch
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.overview import EVERYTHING
from rota.queue.monitor.search import HIGHEST_ID, SearchFilter
from rota.queue.monitor.waits import Waiting

PROGRAM: Final = Actor("the program", tenant=None)

Found = tuple[JobRow, Sequence[Waiting]]
"""A job, and the events that it waits for."""


class JobSource(Protocol):
    """The queue as `app.jobs` uses it. `rota.testing` has the other implementation."""

    def page(self, wanted: SearchFilter, *, limit: int, below: JobId) -> Awaitable[list[Found]]:
        """Returns the newest matching jobs below an id. There are fewer than `limit` only if no more match."""
        ...

    def count(self, wanted: SearchFilter) -> Awaitable[int]:
        """Counts all matching jobs."""
        ...

    def clock(self) -> Awaitable[datetime]:
        """Returns the queue's current time."""
        ...

    def retry(self, wanted: SearchFilter, *, choice: StepChoice, dependents: bool) -> Awaitable[list[ActionResult]]:
        """Retries all matching jobs. `dependents` adds the jobs that have ended with any matching job."""
        ...

    def cancel(self, wanted: SearchFilter, *, reason: str, children: bool) -> Awaitable[list[ActionResult]]:
        """Cancels all matching jobs. `children` adds their descendants, and those of matching jobs that have ended."""
        ...


class DatabaseJobSource:
    """Implements `JobSource` with the search and the actions of the console."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._store = Store(database)
        self._search = JobSearch(database, EVERYTHING)

    async def page(self, wanted: SearchFilter, *, limit: int, below: JobId | None) -> list[Found]:
        """Returns the newest matching jobs below an id."""
        jobs: list[JobRow] = []
        # A job may change its state or be deleted between the two statements.
        while below is not None and len(jobs) < limit:
            found = await self._search.ids(wanted, limit=limit - len(jobs), below=below, examined_max=UNBOUNDED)
            rows = await admin_statements(self._database).fetch("whole_jobs.sql", found.ids)
            jobs += [job for job in map(job_from_row, rows) if job.state in wanted.possible_states]
            below = found.next
        waits = await WaitQueries(self._database).waits(jobs)
        return [(job, waits.get(job.id, ())) for job in jobs]

    async def count(self, wanted: SearchFilter) -> int:
        """Counts the jobs themselves, because the summaries lag behind."""
        return sum([len(ids) async for ids in self._all_ids(wanted)])

    async def clock(self) -> datetime:
        """Returns the database's current time."""
        return await self._store.clock()

    async def retry(self, wanted: SearchFilter, *, choice: StepChoice, dependents: bool) -> list[ActionResult]:
        """Retries all matching jobs, in several transactions."""
        jobs = await self._matching(Action.RETRY, wanted)
        results = [result async for results in jobs.apply(choice=choice) for result in results]
        if dependents:
            matching = {result.id for result in results} | await self._in_other_states(Action.RETRY, wanted)
            plans = await preview(self._database, [], dependents=await read_dependents(self._database, matching))
            results += [result_of(plan) for plan in plans.values() if plan.outcome is not RetryOutcome.QUEUED]
            results += await JobActions(self._database).retry_ready(plans.values(), actor=PROGRAM)
        return await self._as_after_commit(results)

    async def _as_after_commit(self, results: list[ActionResult]) -> list[ActionResult]:
        """In the caller's transaction, a job that the commit cancels again looks queued to its own dependents."""
        again = [str(result.id) for result in results if result.outcome is ActionOutcome.CANCELLED_AGAIN]
        rows = await queue_statements(self._database).fetch("cancelled_again.sql", again) if again else []
        cancelled = {row["id"] for row in rows}
        return [
            ActionResult(result.id, ActionOutcome.CANCELLED_AGAIN)
            if result.outcome is ActionOutcome.RETRIED and result.id in cancelled
            else result
            for result in results
        ]

    async def cancel(self, wanted: SearchFilter, *, reason: str, children: bool) -> list[ActionResult]:
        """Cancels all matching jobs, in several transactions."""
        if children:
            # A handler may cancel its own job. It must not be stopped before it reaches the children.
            return await self._database.run_whole(self._cancel_with_children(wanted, reason))
        jobs = await self._matching(Action.CANCEL, wanted)
        return [result async for results in jobs.apply(reason=reason) for result in results]

    async def _cancel_with_children(self, wanted: SearchFilter, reason: str) -> list[ActionResult]:
        results = await self.cancel(wanted, reason=reason, children=False)
        changed = {result.id for result in results if result.outcome in CHANGES}
        parents = sorted(changed | await self._in_other_states(Action.CANCEL, wanted))
        for start in range(0, len(parents), CHUNK_MAX):
            chunk = parents[start : start + CHUNK_MAX]
            results += await JobActions(self._database).cancel_families(chunk, actor=PROGRAM, reason=reason)
        return results

    async def _matching(self, action: Action, wanted: SearchFilter) -> MatchingJobs:
        selected = selection(action, wanted, actor=PROGRAM, as_of=await self.clock())
        assert selected is not None, "`for_action` has checked the states"
        return MatchingJobs(self._database, action, selected, actor=PROGRAM)

    async def _in_other_states(self, action: Action, wanted: SearchFilter) -> set[JobId]:
        if (others := in_other_states(action, wanted)) is None:
            return set()
        return {job_id async for ids in self._all_ids(others) for job_id in ids}

    async def _all_ids(self, wanted: SearchFilter) -> AsyncIterator[list[JobId]]:
        below: JobId | None = HIGHEST_ID
        while below is not None:
            found = await self._search.ids(wanted, limit=EXAMINED_MAX, below=below, examined_max=UNBOUNDED)
            yield found.ids
            below = found.next
