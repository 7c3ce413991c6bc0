"""Carries out the calls of `app.jobs` in the in-memory queue."""

import json
from datetime import datetime
from functools import partial

from rota.model.ids import JobId
from rota.queue.admin.actions import Action, ActionResult, result_of
from rota.queue.admin.bulk import in_other_states, selection
from rota.queue.admin.cancel_plan import CancelFacts, Dependent, as_applied, plan_cancels
from rota.queue.admin.consequences import result_of_cancel
from rota.queue.admin.io.job_source import PROGRAM, Found
from rota.queue.admin.next_runs import spared_runs
from rota.queue.arguments.metadata import metadata_of
from rota.queue.history.retry_plan import StepChoice
from rota.queue.job import JobRow, State
from rota.queue.memory.store import MemoryStore
from rota.queue.monitor.error_texts import error_matches
from rota.queue.monitor.fields import FieldTests, FilterError, evidence, value_at
from rota.queue.monitor.search import SearchFilter
from rota.queue.monitor.waits import is_deferred
from rota.queue.payloads.comparison import parse_json
from rota.testing.steps import waits_of
from rota.testing.turns import rows_of


class MemoryJobSource:
    """Implements `rota.queue.admin.io.job_source.JobSource` for the filters that `check_conditions` returns."""

    def __init__(self, store: MemoryStore) -> None:
        self._store = store

    async def page(self, wanted: SearchFilter, *, limit: int, below: JobId) -> list[Found]:
        """Returns the newest matching jobs below an id."""
        jobs = [job for job in self._matching(wanted) if job.id < below][:limit]
        return [(job, waits_of(self._store.steps, job.id) if is_deferred(job) else ()) for job in jobs]

    async def count(self, wanted: SearchFilter) -> int:
        """Counts all matching jobs."""
        return len(self._matching(wanted))

    async def clock(self) -> datetime:
        """Returns the queue's current time."""
        return self._store.clock()

    async def retry(self, wanted: SearchFilter, *, choice: StepChoice, dependents: bool) -> list[ActionResult]:
        """Retries all matching jobs."""
        ids = self._selected(Action.RETRY, wanted)
        others = self._store.ended_dependents(ids + self._in_other_states(Action.RETRY, wanted)) if dependents else []
        plans = self._store._retry_jobs(ids, choice, by_filter=wanted.ids is None)
        plans |= self._store._retry_jobs(others, dependents=others)
        return [result_of(plan) for plan in plans.values()]

    async def cancel(self, wanted: SearchFilter, *, reason: str, children: bool) -> list[ActionResult]:
        """Cancels all matching jobs."""
        ids = self._selected(Action.CANCEL, wanted)
        parents = ids + self._in_other_states(Action.CANCEL, wanted) if children else ids
        still_open = dict(self._store.rows.open)
        dependents = [
            Dependent(awaited_id=job_id, id=other.id, kind=other.kind)
            for job_id in still_open
            for other in self._store.would_end_with(job_id)
        ]
        # A matching job may be cancelled as the dependent of another, before its own turn.
        states = dict.fromkeys(ids, State.CANCELLED) | self._store.cancel(parents, children=children, reason=reason)
        jobs = [
            CancelFacts(id=job.id, kind=job.kind, state=job.state) for job in still_open.values() if job.id in states
        ]
        plans = plan_cancels(Action.CANCEL, jobs, dependents, actor=PROGRAM)
        return [result_of_cancel(as_applied(plan, states[plan.id])) for plan in plans]

    def _selected(self, action: Action, wanted: SearchFilter) -> list[JobId]:
        selected = selection(action, wanted, actor=PROGRAM, as_of=self._store.clock())
        assert selected is not None, "`for_action` has checked the states"
        spared = spared_runs(self._store.passes(), wanted)
        return [job.id for job in self._matching(selected) if job.id not in spared]

    def _in_other_states(self, action: Action, wanted: SearchFilter) -> list[JobId]:
        others = in_other_states(action, wanted)
        return [] if others is None else [job.id for job in self._matching(others)]

    def _matching(self, wanted: SearchFilter) -> list[JobRow]:
        tests = FieldTests(wanted, {})
        for match, error in tests.mistakes.items():
            wider = evidence(wanted, match)
            try:
                found = self._passing(wider, FieldTests(wider, {}))
            except FilterError:  # That job may have the value, and the whole filter may leave it out.
                continue
            if not found:
                raise error
        return self._passing(wanted, tests)

    def _passing(self, wanted: SearchFilter, tests: FieldTests) -> list[JobRow]:
        return [
            job
            for job in reversed(rows_of(self._store))
            if job.state in wanted.possible_states
            and (not wanted.kinds or job.kind in wanted.kinds)
            and wanted.tenant in (None, job.tenant or "")
            and (wanted.caller_tenant is None or job.tenant in (None, wanted.caller_tenant))
            and (wanted.ids is None or job.id in wanted.ids)
            and (not wanted.queues or not self._store.fleet.queues_of(job).isdisjoint(wanted.queues))
            and error_matches(wanted, job.last_error)
            and _is_in_time(job, wanted)
            and (not wanted.has_fields or _has_fields(job, tests))
        ]


def _is_in_time(job: JobRow, wanted: SearchFilter) -> bool:
    if wanted.since is not None and job.created_at < wanted.since:
        return False
    if wanted.until is not None and job.created_at > wanted.until:
        return False
    return wanted.ended_since is None or (job.finished_at is not None and job.finished_at >= wanted.ended_since)


def _has_fields(job: JobRow, tests: FieldTests) -> bool:
    payload, metadata = parse_json(job.payload or "{}"), parse_json(json.dumps(metadata_of(job.trace)))
    return tests.matches(job, partial(value_at, payload), partial(value_at, metadata))
