"""Jobs in memory, as applications and operators use them: cancelling, moving and reading."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime

from rota.model.ids import JobId
from rota.queue.history.tries import Try
from rota.queue.job import ENDED, Answer, JobRow, State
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

    # Results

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
