"""Carries out the calls of `app.jobs` in PostgreSQL. Unlike the console, it continues a search to its end."""

from collections.abc import Awaitable, Sequence
from typing import Final, Protocol

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import Action, ActionResult, Actor
from rota.queue.admin.bulk import selection, spared_runs
from rota.queue.admin.io.matching import MatchingJobs
from rota.queue.admin.io.statements import admin_statements
from rota.queue.history.retry_plan import StepChoice
from rota.queue.io.rows import job_from_row
from rota.queue.io.store import Store
from rota.queue.job import JobRow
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

    def apply(
        self, action: Action, wanted: SearchFilter, *, choice: StepChoice, reason: str | None
    ) -> Awaitable[list[ActionResult]]:
        """Retries or cancels all matching jobs."""
        ...


class DatabaseJobSource:
    """Implements `JobSource` with the search and the actions of the console."""

    def __init__(self, database: Database) -> None:
        self._database = database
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
        count = 0
        below: JobId | None = HIGHEST_ID
        while below is not None:
            found = await self._search.ids(wanted, limit=EXAMINED_MAX, below=below, examined_max=UNBOUNDED)
            count, below = count + len(found.ids), found.next
        return count

    async def apply(
        self, action: Action, wanted: SearchFilter, *, choice: StepChoice, reason: str | None
    ) -> list[ActionResult]:
        """Retries or cancels all matching jobs, in several transactions."""
        store = Store(self._database)
        selected = selection(action, wanted, actor=PROGRAM, as_of=await store.clock())
        assert selected is not None, "`states_for` has checked the states"
        jobs = MatchingJobs(self._database, selected, actor=PROGRAM, excluded=spared_runs(await store.passes(), wanted))
        return [result async for results in jobs.apply(action, reason=reason, choice=choice) for result in results]
