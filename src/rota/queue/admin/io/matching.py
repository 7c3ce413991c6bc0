"""Counts the jobs that match a filter and applies an action to them, for commands and for stored bulk actions."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import batched

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import (
    Action,
    ActionOutcome,
    ActionResult,
    Actor,
    Subject,
    is_built_in,
    is_periodic,
    outlasts_run_now,
    refusal,
)
from rota.queue.admin.cancel_plan import CancelPlan
from rota.queue.admin.consequences import AffectedJob
from rota.queue.admin.io.actions import CHUNK_MAX, ActionTransaction, JobActions
from rota.queue.admin.io.cancels import read_cancel_plans, read_facts
from rota.queue.admin.io.masked_errors import masked_errors
from rota.queue.admin.next_runs import spared_runs
from rota.queue.history.retry_order import awaited_first
from rota.queue.history.retry_plan import NO_CHOICE, StepChoice
from rota.queue.io.statements import queue_statements
from rota.queue.io.store import Store
from rota.queue.job import State
from rota.queue.monitor.io.search import EXAMINED_MAX, JobSearch
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.overview import Viewer
from rota.queue.monitor.search import HIGHEST_ID, SearchFilter
lazy from rota.queue.admin.io.retries import read_awaited


@dataclass(frozen=True, slots=True)
class Chunk:
    """The jobs of one transaction.

    Attributes:
        ids: The jobs. There may be none, which lets the caller stop during a long search.
        next: Where the search continues after this chunk, or None if it is the last one.
        is_early: Whether the jobs are retried before their turn, because newer jobs wait for them.
    """

    ids: list[JobId]
    next: JobId | None
    is_early: bool = False


class MatchingJobs:
    """The jobs that an action changes among those that `selected`, a result of `bulk.selection`, matches."""

    def __init__(self, database: Database, action: Action, selected: SearchFilter, *, actor: Actor) -> None:
        self._database = database
        self._search = JobSearch(database, Viewer(actor.tenant), mask=masked_errors)
        self._actions = JobActions(database)
        self._selected = selected
        self._actor = actor
        self._action = action
        self._next_runs: dict[JobId, str] | None = None

    async def spared(self) -> set[JobId]:
        """Returns the next runs of schedules that match, and that the action leaves out."""
        runs = await self._spared_runs()
        if not runs or self._selected.kinds:
            return set()
        of_schedules = replace(self._selected, kinds=tuple(runs.values()), states=(State.QUEUED,))
        return runs.keys() & (await self._search.ids(of_schedules, limit=EXAMINED_MAX)).ids

    async def cancel_plans(self, ids: Sequence[JobId], *, dependents_max: int | None = None) -> list[CancelPlan]:
        """Returns the plans that have consequences, of these matching jobs and the spared ones."""
        read = partial(
            read_cancel_plans,
            queue_statements(self._database).fetch,
            self._action,
            actor=self._actor,
            selected_by=self._selected,
            dependents_max=dependents_max,
        )
        selected = dict.fromkeys([*ids, *await self.spared()])
        # Few jobs have consequences. They are planned together at the end, so that no dependent counts twice.
        notable = set[JobId]()
        for chunk in batched(selected, EXAMINED_MAX, strict=False):
            plans = await read(chunk)
            if len(chunk) == len(selected):
                return [plan for plan in plans if plan.has_consequences]
            notable.update(plan.id for plan in plans if plan.has_consequences)
        reached = {one.id for plan in await read(notable) for one in (*plan.dependents, *plan.released)}
        return [plan for plan in await read(sorted(notable | (reached & selected.keys()))) if plan.has_consequences]

    async def refused(self, ids: Sequence[JobId]) -> dict[AffectedJob, ActionOutcome]:
        """Returns those matching jobs that a cancellation, a deletion or Run now would refuse, with the reasons."""
        jobs, _ = await read_facts(queue_statements(self._database).fetch, ids, dependents_max=0)
        waits = await WaitQueries(self._database).waits_by_id(ids) if self._action is Action.RUN_NOW else {}
        refused = {}
        for job in jobs:
            subject = Subject(
                job.state,
                for_runner=job.for_runner,
                built_in=is_built_in(job.kind),
                periodic=is_periodic(job.kind, job.key),
                due=False,  # Run now selects no job that is due.
                may_still_run=job.may_still_run,
                batch_open=job.batch_open,
                waiting=job.parked or outlasts_run_now(waits.get(job.id, ())),
            )
            if outcome := refusal(self._action, subject, actor=self._actor):
                refused[AffectedJob(job.id, job.kind, job.state)] = outcome
        return refused

    async def by_state(self) -> AsyncIterator[tuple[State, list[JobId]]]:
        """Yields all jobs, for an exact count. Each item is a state and further jobs in it."""
        for state in self._selected.states:
            below: JobId | None = HIGHEST_ID
            while below is not None:
                page = await self._page(replace(self._selected, states=(state,)), EXAMINED_MAX, below)
                yield state, page.ids
                below = page.next

    async def apply(
        self, *, reason: str | None = None, to_queue: str | None = None, choice: StepChoice = NO_CHOICE
    ) -> AsyncIterator[list[ActionResult]]:
        """Applies the action to all jobs, and yields the results of each transaction after it has committed."""
        below: JobId | None = HIGHEST_ID
        while below is not None:
            async for chunk in self.next_chunks(size=CHUNK_MAX, below=below):
                async with self._actions.transaction() as transaction:
                    results = await self.apply_in(transaction, chunk, reason=reason, to_queue=to_queue, choice=choice)
                yield results
                below = chunk.next

    async def next_chunks(self, *, size: int, below: JobId) -> AsyncIterator[Chunk]:
        """Yields the newest jobs below an id. For a retry, the matching jobs that they wait for come before them.

        The caller commits each chunk before it takes the next.
        """
        page = await self._page(self._selected, size, below)
        edges = await read_awaited(self._database, page.ids) if self._action is Action.RETRY else []
        awaited = {job_id for _, job_id in edges if job_id < below}
        if not awaited.issubset(page.ids):
            ordered = awaited_first(sorted(awaited, reverse=True), edges)
            for start in range(0, len(ordered), size):
                if ids := await self._search.matches(self._selected, ordered[start : start + size], size):
                    yield Chunk(ids, below, is_early=True)
            page = replace(page, ids=await self._search.matches(self._selected, page.ids, size))
        yield page

    async def apply_in(
        self,
        transaction: ActionTransaction,
        chunk: Chunk,
        *,
        reason: str | None = None,
        to_queue: str | None = None,
        choice: StepChoice = NO_CHOICE,
    ) -> list[ActionResult]:
        """Applies the action to a chunk, and returns the results that count."""
        results = await self._actions.apply_in(
            transaction,
            self._action,
            chunk.ids,
            actor=self._actor,
            states=self._selected.states,
            as_of=self._selected.as_of,
            reason=reason,
            to_queue=to_queue,
            choice=choice,
            by_filter=self._selected.ids is None,
        )
        # An early job that was left unchanged still matches, and is reported in its turn.
        moved = (ActionOutcome.RETRIED, ActionOutcome.CANCELLED_AGAIN)
        return [result for result in results if result.outcome in moved or not chunk.is_early]

    async def _page(self, wanted: SearchFilter, size: int, below: JobId) -> Chunk:
        page = await self._search.ids(wanted, limit=size, below=below)
        spared = await self._spared_runs()
        return Chunk([job_id for job_id in page.ids if job_id not in spared], page.next)

    async def _spared_runs(self) -> dict[JobId, str]:
        """Returns the next runs that the filter does not name, with their tasks. Run now refuses them by itself."""
        if State.QUEUED not in self._selected.states or self._action is Action.RUN_NOW:
            return {}
        if self._next_runs is None:
            passes = await Store(self._database).passes()
            spared = spared_runs(passes, self._selected)
            self._next_runs = {row.open_id: row.name for row in passes if row.open_id and row.open_id in spared}
        return self._next_runs
