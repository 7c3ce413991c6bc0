"""Batches in memory: the equivalent of the table `batches` and its statements.

A batch is closed, and its follow-up enqueued, when none of its jobs is open.
"""

import json
from collections import Counter
from collections.abc import Iterable
from datetime import datetime
from typing import Any
from uuid import UUID

from msgspec import structs

from rota.errors import BatchNotFound
from rota.model.ids import BatchId, JobId
from rota.queue.job import ENDED, BatchStatus, JobRow, NewJob, State
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.placeholders import placeholder_in_place_of
from rota.queue.memory.rows import MemoryRows
from rota.queue.memory.steps import MemorySteps
from rota.queue.placeholders import REPEATS, WAITS_FOR_BATCH, seems_endless
from rota.queue.steps import NEVER, StepState, StepType


class MemoryBatches:
    """Keeps the batches. Jobs are ended through `end_job`, because ending a job may close its batch."""

    def __init__(
        self, rows: MemoryRows, enqueuer: MemoryEnqueue, dependencies: MemoryDependencies, steps: MemorySteps
    ) -> None:
        self._rows = rows
        self._enqueuer = enqueuer
        self._dependencies = dependencies
        self._steps = steps
        self._batches: dict[BatchId, BatchStatus] = {}
        self._follow_ups: dict[BatchId, NewJob | None] = {}
        self._creators: dict[BatchId, JobId] = {}
        self._polls: dict[BatchId, tuple[datetime, datetime]] = {}
        """When the creator of each batch has first and last read it."""

    def begin_batch(
        self,
        batch_id: BatchId,
        *,
        jobs: int,
        then: NewJob | None,
        created_by: JobId | None = None,
        now: datetime | None = None,
    ) -> None:
        """Creates a batch. Its jobs refer to it by their `batch_id`."""
        then_kind = None if then is None else then.kind
        self._batches[batch_id] = BatchStatus(
            id=batch_id,
            created_at=self._rows.time(now),
            ended_at=None,
            jobs=jobs,
            open=0,
            done=0,
            failed=0,
            cancelled=0,
            expired=0,
            then_kind=then_kind,
            then_id=None,
        )
        self._follow_ups[batch_id] = then
        if created_by is not None:
            self._creators[batch_id] = created_by

    def close_batches(
        self, ids: Iterable[BatchId] | None = None, *, limit: int = 100, now: datetime | None = None
    ) -> dict[BatchId, JobId | None]:
        """Closes those of the given batches (by default, of all) that have no open job, and enqueues their
        follow-ups.
        """
        at = self._rows.time(now)
        if ids is None:
            ids = self._batches
        closed: dict[BatchId, JobId | None] = {}
        for batch_id in sorted(ids):
            if len(closed) == limit:
                break
            stored = self._batches.get(batch_id)
            if stored is None or stored.ended_at is not None:
                continue
            status = self.batch(batch_id)
            if status.open:
                continue
            then_id = self._enqueue_follow_up(status, at)
            self._batches[batch_id] = structs.replace(status, ended_at=at, then_id=then_id)
            closed[batch_id] = then_id
        return closed

    def _enqueue_follow_up(self, status: BatchStatus, at: datetime) -> JobId | None:
        """Enqueues the follow-up of a batch, if it has one. A payload that is an object gets the batch's counts."""
        then = self._follow_ups[status.id]
        if then is None:
            return None
        payload = json.loads(then.payload)
        if isinstance(payload, dict):
            payload["batch"] = {
                "id": str(status.id),
                "jobs": status.jobs,
                "done": status.done,
                "failed": status.failed,
                "cancelled": status.cancelled,
                "expired": status.expired,
            }
        return self._enqueuer.enqueue(structs.replace(then, payload=json.dumps(payload)), now=at).id

    def batch(self, batch_id: BatchId) -> BatchStatus:
        """Returns the status of a batch, or raises `BatchNotFound`."""
        status = self._batches.get(batch_id)
        if status is None:
            raise BatchNotFound(f"There is no batch {batch_id}. It may have ended longer ago than its retention.")
        still_open = sum(row.batch_id == batch_id for row in self._rows.open.values())
        if status.ended_at is not None:
            return structs.replace(status, open=still_open)
        counts = Counter(row.state.value for row in self._rows.ended.values() if row.batch_id == batch_id)
        return structs.replace(status, open=still_open, **{state.value: counts[state.value] for state in sorted(ENDED)})

    def followed_by(self, job_id: JobId) -> BatchStatus | None:
        """Returns the batch whose follow-up this open job is, if there is one."""
        if job_id not in self._rows.open:
            return None
        return next((batch for batch in self._batches.values() if batch.then_id == job_id), None)

    def holder_repeats(self, row: JobRow, at: datetime) -> None:
        """Notes a `rota.Again` for each placeholder that waits for this job, also through further duplicates."""
        waiting = [row.id]
        for job_id in waiting:  # The list grows by the jobs that have left their work to one in it.
            waiting += [first for first, duplicate in self._rows.stand_ins.items() if duplicate == job_id]
        for job_id in waiting:
            placeholder = self._dependencies.placeholders.get(job_id)
            if placeholder is not None:
                placeholder.repeats_since = placeholder.repeats_since or at
                if seems_endless(placeholder.repeats_since, at):
                    self._fail_placeholder(job_id, REPEATS, at)

    def polled(self, batch_id: BatchId, job_id: JobId) -> None:
        """Records that a job reads a batch. The batch stops waiting for a creator that keeps doing so."""
        if self._creators.get(batch_id) != job_id:
            return
        at = self._rows.clock()
        first, _ = self._polls.get(batch_id, (at, at))
        self._polls[batch_id] = first, at
        if seems_endless(first, at):
            self.break_cycles(job_id, at)

    def break_cycles(self, job_id: JobId, at: datetime) -> None:
        """A job has begun to wait. Fails the placeholders that wait for the creator of their batch, and it for them."""
        if not self._creators:
            return
        for batch_id in sorted({row.batch_id for row in self._waiting_for(job_id) if row.batch_id}):
            creator = self._waiting_creator(batch_id)
            for row in self._behind_serial_keys(self._waiting_for(creator)):
                if row.batch_id == batch_id:
                    self._leave_batch(row)
            for row in self._waiting_for(creator):
                if row.batch_id == batch_id and row.id in self._dependencies.placeholders:
                    self._fail_placeholder(row.id, WAITS_FOR_BATCH, at)

    def _behind_serial_keys(self, rows: list[JobRow]) -> list[JobRow]:
        """Returns those of these jobs that wait for the serial key of another one of them."""
        followers = {job_id for row in rows for job_id in self._serial_followers(row.id)}
        return [row for row in rows if row.id in followers]

    def _serial_followers(self, job_id: JobId) -> list[JobId]:
        return self._rows.serial_followers(job_id) if self._rows.serial_turns.get(job_id) else []

    def _leave_batch(self, row: JobRow) -> None:
        """Takes a job that has not started out of its batch, and leaves a placeholder in its position."""
        new_id = JobId(UUID(int=row.id.int ^ 1))
        self._rows.write(row, batch_id=None)
        self._rows.open[new_id] = placeholder_in_place_of(row, new_id)
        self._dependencies.hold_placeholder(new_id, row.id, row.created_at)

    def _waiting_creator(self, batch_id: BatchId | None) -> JobId | None:
        """Returns the job that has added an open batch, if it keeps polling it, or only a sender can wake it."""
        if batch_id not in self._creators or self._batches[batch_id].ended_at is not None:
            return None
        creator = self._creators[batch_id]
        if batch_id in self._polls and seems_endless(*self._polls[batch_id]):
            return creator
        row = self._rows.open.get(creator)
        if row is None or row.run_after != NEVER or row.key_stage is not None:
            return None
        names = self._steps.waits_for(creator)
        waits = {
            step.type
            for step in self._steps.load(creator).steps
            if step.name in names and step.state is StepState.WAITING
        }
        if waits & {StepType.WAIT, StepType.RECEIVE}:
            return creator
        return None

    def _waiting_for(self, job_id: JobId | None) -> list[JobRow]:
        """Returns a job and the open jobs that wait for it, through dependencies, serial keys and their batches."""
        found: dict[JobId, JobRow] = {}
        unseen = [job_id]
        while unseen:
            next_id = unseen.pop()
            if next_id in self._rows.open and next_id not in found:
                row = found[next_id] = self._rows.open[next_id]
                unseen += [other for other in self._dependencies.dependents(row.id) if self._waits_for(other, row.id)]
                unseen += self._serial_followers(row.id)
                unseen.append(self._waiting_creator(row.batch_id))
        return list(found.values())

    def _waits_for(self, job_id: JobId, awaited: JobId) -> bool:
        is_waiting = job_id in self._dependencies.held or bool(self._steps.waits_for(job_id))
        return is_waiting and awaited in self._steps.awaited_by(job_id)

    def _fail_placeholder(self, job_id: JobId, cause: str, at: datetime) -> None:
        failed = self._dependencies.fail_placeholder(job_id, cause, at)
        if failed is not None:
            self.job_ended(failed, at)

    def end_job(self, row: JobRow, state: State, at: datetime, **changes: Any) -> None:
        """Moves a job to a final state, resolves its dependents, and closes its batch if it was the last open job."""
        row = self._rows.write(row, state=state, finished_at=at, lease_until=None, cancel_asked_at=None, **changes)
        self.job_ended(row, at)

    def job_ended(self, row: JobRow, at: datetime) -> None:
        """Does what follows the end of a job, and of each dependent that ends because of it."""
        ended = [row]
        while ended:
            row = ended.pop()
            self._steps.hand_over(row, at)
            for dependent in self._dependencies.copy_outcome(row):
                self._steps.wake_joins(dependent, at)
                settled = self._dependencies.settle(dependent, at)
                if settled is not None:
                    ended.append(settled)
            if row.batch_id is not None:
                self.close_batches([row.batch_id], now=at)
