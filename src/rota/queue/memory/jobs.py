"""Jobs in memory, as applications and operators use them: cancelling, moving and reading."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime

from msgspec import structs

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
        enqueuer.on_added = self._cancel_late_child
        enqueuer.on_replacing = self._cancel_replaced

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
        if children:
            wanted = self._with_descendants(wanted, force=force)
            for job_id in wanted:
                if self._rows.find(job_id) is not None:
                    self._rows.cancelled_parents.setdefault(job_id, reason)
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

    def _cancel_replaced(self, job_id: JobId, at: datetime) -> None:
        """Cancels the started jobs of its key that a job replaces, as the SQL function `replaced_by` selects them."""
        if job_id not in self._rows.open:
            return
        others = [row.id for row in self._rows.of_serial_key(self._rows.serial_keys[job_id]) if row.id != job_id]
        started = [one for one in others if one in self._rows.serial_turns and one not in self._rows.stand_ins]
        self.cancel(started, reason=f"Replaced by job {job_id}", now=at)

    def _with_descendants(self, ids: set[JobId], *, force: bool) -> set[JobId]:
        """Adds the descendants of these jobs. Without `force`, it spares those that are part of a compensation."""
        family = set(ids)
        while True:
            children = [row for row in self._rows.open_and_ended() if row.parent_id in family]
            found = {row.id for row in children if force or not self._undoes(row)}
            if found <= family:
                return family
            family |= found

    def _cancel_late_child(self, job_id: JobId, at: datetime) -> None:
        """Cancels a new job whose parent was cancelled with its children, like the trigger of this name."""
        row = self._rows.open.get(job_id)
        if row is None or row.parent_id is None:
            return
        requests = self._rows.compensation_requests
        if (request := requests.get(row.parent_id)) is not None:
            if not self._steps.has_begun_compensation(row.parent_id):
                requests[row.parent_id] = structs.replace(request, children=request.children | {job_id})
            elif self._rows.open[row.parent_id].cancel_asked_at is None:
                return
        if row.parent_id not in self._rows.cancelled_parents:
            return
        reason = self._rows.cancelled_parents[job_id] = self._rows.cancelled_parents[row.parent_id]
        self._batches.end_job(row, State.CANCELLED, at, last_error=reason)

    def _ask_to_compensate(self, row: JobRow, reason: str, at: datetime) -> None:
        if row.compensation_asked_at is not None:
            return
        children = frozenset(child.id for child in self._rows.open_and_ended() if child.parent_id == row.id)
        self._rows.compensation_requests[row.id] = CompensationRequest(reason, row.lease_epoch, children)
        self._rows.write(row, compensation_asked_at=at, last_error=reason, run_after=min(row.run_after, at))
        if row.state is State.QUEUED:
            self._rows.wake([row.kind], at)

    def _undoes(self, row: JobRow) -> bool:
        """Returns whether a job is part of its parent's compensation."""
        if row.parent_id is None:
            return False
        request = self._rows.compensation_requests.get(row.parent_id)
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
        states = {}
        due_kinds = []
        for job_id in sorted(ids):
            row = self._rows.open.get(job_id)
            if row is None:
                continue
            states[job_id] = row.state
            if row.state is State.QUEUED:
                due_at = run_after if delay_s is None else after(at, delay_s)
                moved = self._move(row, priority, due_at, queue)
                if moved.run_after <= at:
                    due_kinds.append(moved.kind)
        self._rows.wake(due_kinds, at)
        return states

    def _move(self, row: JobRow, priority: int | None, run_after: datetime | None, queue: str | None) -> JobRow:
        """Changes a queued job. None keeps its value."""
        if priority is None:
            priority = row.priority
        if run_after is None:
            run_after = self._dependencies.run_after(row)
        run_after = self._dependencies.reschedule(row.id, run_after)
        deadline = row.expires_at
        if deadline and run_after != NEVER:
            # A deadline that was given as a duration moves with the job, but never to an earlier time.
            deadline = max(deadline, self._rows.deadline_from(row, run_after) or deadline)
        return self._rows.write(
            row, run_after=run_after, priority=priority, queue=queue or row.queue, expires_at=deadline
        )

    # History

    def tries(self, ids: Iterable[JobId], *, now: datetime | None = None) -> list[Try]:
        """Returns the stored tries of these jobs, by job and epoch."""
        return self._history.tries_of(set(ids), at=self._rows.time(now), running=list(self._rows.open.values()))

    # Results

    def results(self, ids: Iterable[JobId]) -> dict[JobId, Answer]:
        """Returns the state and result of each job that exists, or whose key has kept them."""
        answers = {}
        for job_id in ids:
            row = self._dependencies.find(job_id)
            if row is None:
                continue
            result = row.result
            if result:
                result = noted(result, row._result_notes)
            error = row.last_error if row.state in ENDED else None
            answers[job_id] = Answer(row.state, result, error, row.kind)
        return answers

    # Reading jobs

    def show(self, lowest: JobId, highest: JobId | None = None, *, limit: int = 10) -> list[JobRow]:
        """Returns the job `lowest`, or the jobs with ids from `lowest` to `highest`, newest first."""
        at = self._rows.clock()
        if highest is None:
            highest = lowest
        found = [replace(row, now=at) for row in self._rows.open_and_ended() if lowest <= row.id <= highest]
        return sorted(found, key=lambda row: row.id, reverse=True)[:limit]
