"""Jobs in memory, as applications and operators use them: cancelling, moving, retrying and reading."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime

from rota.errors import JobNotFound, StepError
from rota.model.ids import JobId
from rota.queue.history.retry_plan import RetryFacts, StepChoice, plan_retry
from rota.queue.history.tries import Try
from rota.queue.job import ENDED, Answer, Dedupe, JobRow, Retried, Scope, State
from rota.queue.memory.batches import MemoryBatches
from rota.queue.memory.compensation import CompensationRequest
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.history import History
from rota.queue.memory.leases import MemoryLeases
from rota.queue.memory.rows import MemoryRows, after
from rota.queue.memory.steps import MemorySteps
from rota.queue.payloads.noted import noted
from rota.queue.steps import NEVER


class MemoryJobs:
    """The operations on existing jobs that need no lease."""

    def __init__(
        self,
        rows: MemoryRows,
        enqueuer: MemoryEnqueue,
        batches: MemoryBatches,
        leases: MemoryLeases,
        history: History,
        *,
        dependencies: MemoryDependencies,
        steps: MemorySteps,
    ) -> None:
        self._dependencies = dependencies
        self._steps = steps
        self._rows = rows
        self._enqueuer = enqueuer
        self._batches = batches
        self._leases = leases
        self._history = history

    # Changing open jobs

    def cancel(
        self,
        ids: Iterable[JobId],
        *,
        children: bool = False,
        reason: str = "Cancelled",
        force: bool = False,
        now: datetime | None = None,
    ) -> dict[JobId, State]:
        """Cancels open jobs, with their descendants if `children` is true.

        Returns `CANCELLED` for a job that was queued, and `LEASED` for one whose worker has been asked to stop it.
        A job that compensates keeps its state, unless `force` is true.
        """
        at = self._rows.time(now)
        states = {}
        notices = set()
        wanted = set(ids)
        while children:
            rows = (*self._rows.open.values(), *self._rows.ended.values())
            found = {row.id for row in rows if row.parent_id in wanted and (force or not self._undoes(row))} - wanted
            if not found:
                break
            wanted |= found
        for job_id in sorted(wanted):
            row = self._rows.open.get(job_id)
            if row is None:
                continue
            if job_id in self._rows.compensating and not force:
                self._ask_to_compensate(row, reason, at)
                states[job_id] = row.state
            elif row.state is State.QUEUED:
                self._batches.end_job(row, State.CANCELLED, at, last_error=reason)
                states[job_id] = State.CANCELLED
            else:
                if row.cancel_asked_at is None:
                    self._rows.write(row, cancel_asked_at=at, last_error=reason)
                notices.add(f"!{row.leased_by}")
                states[job_id] = State.LEASED
        self._rows.notices += sorted(notices)
        return states

    def _ask_to_compensate(self, row: JobRow, reason: str, at: datetime) -> None:
        if row.compensation_asked_at is None:
            rows = (*self._rows.open.values(), *self._rows.ended.values())
            children = frozenset(child.id for child in rows if child.parent_id == row.id)
            self._rows.compensation_requests[row.id] = CompensationRequest(reason, row.lease_epoch, children)
            self._rows.write(row, compensation_asked_at=at, last_error=reason, run_after=min(row.run_after, at))
            if row.state is State.QUEUED:
                self._rows.wake([row.kind], at)

    def _undoes(self, row: JobRow) -> bool:
        """Returns whether a job is part of its parent's compensation."""
        request = None if row.parent_id is None else self._rows.compensation_requests.get(row.parent_id)
        return request is not None and row.id not in request.children

    def move(
        self,
        ids: Iterable[JobId],
        *,
        priority: int | None = None,
        run_after: datetime | None = None,
        delay_s: float | None = None,
        queue: str | None = None,
        now: datetime | None = None,
    ) -> dict[JobId, State]:
        """Changes the priority, due time or queue of queued jobs. Returns the state of each open job; leased ones are
        unchanged.
        """
        at = self._rows.time(now)
        states, due = {}, []
        for job_id in sorted(ids):
            row = self._rows.open.get(job_id)
            if row is None:
                continue
            states[job_id] = row.state
            if row.state is State.QUEUED:
                when = after(at, delay_s) if delay_s is not None else run_after or self._dependencies.run_after(row)
                when = self._dependencies.reschedule(job_id, when)
                deadline = row.expires_at
                if deadline and when != NEVER:
                    deadline = max(deadline, self._rows.deadline_from(row, when) or deadline)
                moved = self._rows.write(
                    row, run_after=when, priority=row.priority if priority is None else priority,
                    queue=queue or row.queue, expires_at=deadline,
                )  # fmt: skip
                due += [moved.kind] if moved.run_after <= at else []
        self._rows.wake(due, at)
        return states

    # History

    def tries(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[Try]:
        """Returns the stored tries of these jobs, by job and epoch."""
        return self._history.tries_of(set(ids), at=self._rows.time(now), running=list(self._rows.open.values()))

    # Results and failed jobs

    def results(self, ids: Iterable[JobId]) -> dict[JobId, Answer]:
        """Returns the state and result of each job. Jobs that do not exist are omitted."""
        found = {job_id: self._rows.open.get(job_id) or self._rows.ended.get(job_id) for job_id in ids}
        return {
            job_id: Answer(
                row.state,
                row.result and noted(row.result, row._result_notes),
                row.last_error if row.state in ENDED else None,
                row.kind,
            )
            for job_id, row in found.items()
            if row is not None
        }

    def retry(
        self,
        job_id: JobId,
        *,
        from_step: str | None = None,
        restart: bool = False,
        keep_steps: bool = False,
        now: datetime | None = None,
    ) -> Retried:
        """Requeues an ended job, or makes a queued job due immediately. A job with steps continues where it stopped.

        The options are those of `StepChoice`.

        Raises:
            JobNotFound: The job does not exist.
            StepError: The job has no step `from_step`. Nothing was changed.
        """
        at = self._rows.time(now)
        row = self._rows.open.get(job_id) or self._rows.ended.get(job_id)
        if row is None:
            raise JobNotFound(f"There is no job {job_id}. It may have ended longer ago than its retention.")
        holder = None
        if row.state in ENDED and row.dedupe_key == f"pass:{row.kind}":
            row = replace(row, dedupe_key=None, dedupe_scope=None, order_key=row.dedupe_key)
        if row.state in ENDED and row.dedupe_key is not None and row.dedupe_scope in (Scope.OPEN, Scope.QUEUED):
            holder = self._enqueuer.key_holder(Dedupe(row.dedupe_key, row.dedupe_scope), at)
            if holder is not None and row.order_key and row.order_key == self._rows.open[holder].order_key:
                row, holder = replace(row, dedupe_key=None, dedupe_scope=None), None
        steps = [step for step in self._steps.load(job_id).steps if step.number is not None]
        choice = StepChoice(None if restart else from_step, restart, keep_steps)
        plan = plan_retry(RetryFacts(job_id, row.kind, row.state, row.last_error, steps, holder), choice)
        if plan.outcome == "no_such_step":
            raise StepError(f"Job {job_id} has no step {from_step!r}. `rota jobs show {job_id}` lists its steps.")
        if plan.outcome != "queued":
            return Retried(job_id, plan.outcome, plan.holder)
        if row.state is State.QUEUED:
            run_after = min(self._dependencies.run_after(row), self._rows.parked_at.get(job_id, at), at)
            self._rows.write(row, run_after=self._dependencies.reschedule(job_id, run_after))
            self._steps.retry_now(job_id, at)
        else:
            self._reopen(row, max(at, self._leases.runs_until.pop(job_id, at)), at)
        if choice.clears:
            first = None if choice.from_step is None else self._steps.number_of(job_id, choice.from_step)
            self._steps.clear(job_id, from_number=first or 0)
        self._rows.wake([row.kind], at)
        return Retried(job_id, State.QUEUED.value)

    def _reopen(self, row: JobRow, run_after: datetime, at: datetime) -> None:
        row = self._rows.write(row, state=State.QUEUED, run_after=run_after, tries=0, finished_at=None, result=None)
        self._steps.continue_steps(row.id, row.last_error, run_after)
        self._dependencies.job_retried(row)
        if (cancelled := self._dependencies.settle(row.id, at)) is not None:
            self._batches.job_ended(cancelled, at)

    # Reading jobs

    def show(self, lowest: JobId, highest: JobId | None = None, *, limit: int = 10) -> list[JobRow]:
        """Returns the job `lowest`, or the jobs with ids from `lowest` to `highest`, newest first."""
        at = self._rows.clock()
        found = [
            replace(row, now=at)
            for row in (*self._rows.open.values(), *self._rows.ended.values())
            if lowest <= row.id <= (highest or lowest)
        ]
        return sorted(found, key=lambda row: row.id, reverse=True)[:limit]
