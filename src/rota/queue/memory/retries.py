"""Manual retries in memory: the facts of retry_facts.sql, and the changes of the SQL function `apply_retries`."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from itertools import chain

from msgspec import structs

from rota.model.ids import JobId
from rota.queue.history.deleted_dependents import deleted_plan
from rota.queue.history.retry_plan import (
    APPLIED,
    NO_CHOICE,
    RetryChanges,
    RetryFacts,
    RetryPlan,
    StepChoice,
    as_retried,
    plan_of,
    plan_retries,
)
from rota.queue.job import ENDED, Dedupe, JobRow, Retried, RetryOutcome, Scope, State
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.leases import MemoryLeases
from rota.queue.memory.recorded_calls import MemoryRecordedCalls
from rota.queue.memory.rows import LastRun, MemoryRows
from rota.queue.memory.steps import MemorySteps
from rota.queue.steps import Step, StepState, StepType


class MemoryRetries:
    """Offers the retries of `Store` and of `rota.queue.io.retries` as synchronous calls."""

    def __init__(
        self,
        rows: MemoryRows,
        enqueuer: MemoryEnqueue,
        batches: MemoryBatches,
        leases: MemoryLeases,
        *,
        dependencies: MemoryDependencies,
        steps: MemorySteps,
        calls: MemoryRecordedCalls,
    ) -> None:
        self._rows = rows
        self._enqueuer = enqueuer
        self._batches = batches
        self._leases = leases
        self._dependencies = dependencies
        self._steps = steps
        self._calls = calls

    def plan_retry(self, job_id: JobId, choice: StepChoice = NO_CHOICE, *, now: datetime | None = None) -> RetryPlan:
        """Returns what `retry` would do. Raises `JobNotFound` if there is no such job."""
        return plan_of(job_id, self._plans([job_id], choice, self._rows.time(now)))

    def retry(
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
            JobNotFound: The job does not exist.
            StepError: The job has no step `from_step`. Nothing was changed.
        """
        choice = StepChoice(from_step, restart, keep_steps, keep_signals)
        return as_retried(plan_of(job_id, self.retry_jobs([job_id], choice, now=now)), choice)

    def retry_jobs(
        self,
        ids: Sequence[JobId],
        choice: StepChoice = NO_CHOICE,
        *,
        dependents: Collection[JobId] = (),
        by_filter: bool = False,
        now: datetime | None = None,
    ) -> dict[JobId, RetryPlan]:
        """Retries those jobs that exist, and returns each plan with its real outcome."""
        at = self._rows.time(now)
        planned = partial(self._plans, choice=choice, at=at, dependents=dependents, by_filter=by_filter)
        plans = {}
        # Each job is planned again in its turn, because an earlier one may have taken its key.
        for job_id in planned(sorted(ids, reverse=True)):
            plan = planned([job_id])[job_id]
            if plan.outcome in APPLIED:
                self._apply(plan.changes, at)
            if plan.outcome is RetryOutcome.QUEUED and job_id in self._rows.ended:
                plan = structs.replace(plan, outcome=RetryOutcome.CANCELLED)
            plans[job_id] = plan
        for deleted in self._dependencies.deleted_dependents.values():
            for job_id in deleted.keys() & ids & set(dependents):
                plans[job_id] = deleted_plan(job_id, deleted[job_id].kind, deleted[job_id].state)
        return plans

    def ended_dependents(self, ids: Iterable[JobId]) -> list[JobId]:
        """Returns the cancelled dependents and the failed parents of these jobs, and theirs, the nearest first."""
        reached = list(dict.fromkeys(ids))
        given = len(reached)
        joined = {}
        for row in self._rows.ended.values():
            if row.state is State.FAILED:
                joins = self._steps.failed_joins(row.id)
                joined[row.id] = set(chain.from_iterable(joins.values()))
        for job_id in reached:  # The list grows, so this is a breadth-first search.
            cancelled = self._dependencies.cancelled_with(job_id)
            parents = [parent for parent, jobs in joined.items() if job_id in jobs]
            deleted = list(self._dependencies.deleted_dependents.get(job_id, ()))
            reached += [one for one in cancelled + parents + deleted if one not in reached]
        return reached[given:]

    def _plans(
        self,
        ids: Iterable[JobId],
        choice: StepChoice,
        at: datetime,
        *,
        dependents: Collection[JobId] = (),
        by_filter: bool = False,
    ) -> dict[JobId, RetryPlan]:
        jobs = [self._facts(row, at) for row in map(self._rows.find, ids) if row is not None]
        return plan_retries(jobs, choice, dependents=dependents, by_filter=by_filter)

    def _facts(self, row: JobRow, at: datetime) -> RetryFacts:
        rows = self._rows
        steps = [step for step in self._steps.load(row.id).steps if step.number is not None]
        has_finished_steps = any(step.state is StepState.DONE for step in steps)
        run = rows.last_runs.get(row.id, LastRun())
        expires_at, expires_s = rows.dependents_deadlines.get(row.id, (None, None))
        joins = {}
        for name, jobs in self._steps.failed_joins(row.id).items():
            joins[name] = [job_id for job_id in jobs if self._has_failed(job_id)]
        return RetryFacts(
            id=row.id,
            kind=row.kind,
            state=row.state,
            now=at,
            run_after=row.run_after,
            epoch=row.lease_epoch,
            step_count=len(steps),
            ready=self._ready(row.id, steps),
            sent_after=self._calls.preceding_steps(row.id),
            has_finished_steps=has_finished_steps,
            steps=steps,
            failed_step=run.failed_step,
            undo_jobs=list(run.undo_jobs),
            has_progress=row.progress != rows.again_progress.get(row.id),
            progress_step=rows.progress_steps.get(row.id),
            ended_with_dependency=row.id in rows.dependents_deadlines,
            expires_at=expires_at,
            expires_s=expires_s,
            holder=self._key_holder(self._as_retried(row, at), at),
            newer=self._newer(row, any_payload=has_finished_steps),
            after=self._dependencies.cancelling(row.id),
            joins=joins,
        )

    def _ready(self, job_id: JobId, steps: Sequence[Step]) -> dict[str, int]:
        by_name = {step.name: step for step in steps}
        spawns = {step.child_id: step.number or 0 for step in steps if step.child_id and step.result is None}
        ready = {}
        for step in steps:
            if step.type is StepType.RECEIVE and self._steps.mailbox(job_id).would_end(step, by_name):
                ready[step.name] = 0
            elif step.type is StepType.JOIN:
                jobs = self._steps.dependencies(job_id, step.name)
                if all(one.state is not None for one in jobs):
                    ready[step.name] = max((spawns.get(one.id, 0) for one in jobs), default=0)
        return ready

    def _has_failed(self, job_id: JobId) -> bool:
        row = self._rows.find(job_id)
        return row is None or (row.state in ENDED and row.state is not State.DONE)

    def _newer(self, row: JobRow, *, any_payload: bool) -> JobId | None:
        """Returns the latest later job with the replace key of this ended one."""
        key = self._rows.replace_keys.get(row.id)
        if key is None or row.state not in ENDED:
            return None
        newer = []
        for job_id, other_key in self._rows.replace_keys.items():
            if other_key == key and job_id > row.id:
                other = self._rows.find(job_id) or self._rows.deleted_versions.get(job_id)
                if other is not None and _is_same_work(other, row) and (any_payload or other.payload != row.payload):
                    newer.append(job_id)
        return max(newer, default=None)

    def _key_holder(self, row: JobRow, at: datetime) -> JobId | None:
        """Returns the open job that has the unique key of an ended one."""
        if row.state not in ENDED or row.dedupe_key is None or row.dedupe_scope not in (Scope.OPEN, Scope.QUEUED):
            return None
        return self._enqueuer.key_holder(Dedupe(row.dedupe_key, row.dedupe_scope), at)

    def _as_retried(self, row: JobRow, at: datetime) -> JobRow:
        """Returns an ended job with the keys that it has after a retry, like the SQL fragment of this name."""
        if row.state in ENDED and row.dedupe_key == f"pass:{row.kind}":
            return replace(row, dedupe_key=None, dedupe_scope=None, order_key=row.dedupe_key)
        holder = self._key_holder(row, at)
        if holder is not None and row.order_key and row.order_key == self._rows.open[holder].order_key:
            return replace(row, dedupe_key=None, dedupe_scope=None)
        return row

    def _apply(self, changes: RetryChanges, at: datetime) -> None:
        if changes.state is State.QUEUED:
            row = self._make_due(self._rows.open[changes.id], at)
        else:
            row = self._reopen(self._as_retried(self._rows.ended[changes.id], at), changes, at)
        if changes.clears_progress:
            row = self._rows.write(row, progress=self._rows.again_progress.get(row.id))
        if changes.steps is not None:
            self._steps.apply_changes(row.id, changes.steps, row.run_after)
        self._rows.wake([row.kind], at)
        if changes.state is not State.QUEUED:
            self._dependencies.job_retried(row)
            cancelled = self._dependencies.settle(row.id, at)
            if cancelled is not None:
                self._batches.job_ended(cancelled, at)

    def _make_due(self, row: JobRow, at: datetime) -> JobRow:
        run_after = min(self._dependencies.run_after(row), self._rows.parked_at.get(row.id, at), at)
        self._steps.retry_now(row.id, at)
        return self._rows.write(row, run_after=self._dependencies.reschedule(row.id, run_after))

    def _reopen(self, row: JobRow, changes: RetryChanges, at: datetime) -> JobRow:
        run_after = max(at, changes.run_after or at, self._leases.runs_until.pop(row.id, at))
        if changes.expires_s is not None:
            self._rows.expires_s[row.id] = changes.expires_s
        self._steps.retried(row.id)
        return self._rows.write(
            row,
            state=State.QUEUED,
            run_after=run_after,
            expires_at=changes.expires_at,
            tries=0,
            finished_at=None,
            result=None,
        )


def _is_same_work(newer: JobRow, row: JobRow) -> bool:
    """Returns whether two jobs with one key are of the same task and tenant."""
    shares_tenant = newer.tenant == row.tenant or None in (newer.tenant, row.tenant)
    return shares_tenant and newer.kind == row.kind
