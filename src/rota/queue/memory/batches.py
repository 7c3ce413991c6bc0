"""Batches in memory: the equivalent of the table `batches` and its statements.

A batch is closed, and its follow-up enqueued, when none of its jobs is open.
"""

import json
from collections import Counter
from collections.abc import Iterable
from datetime import datetime
from typing import Any

from msgspec import structs

from rota.errors import BatchNotFound
from rota.model.ids import BatchId, JobId
from rota.queue.job import ENDED, BatchStatus, JobRow, NewJob, State
from rota.queue.memory.dependencies import MemoryDependencies
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.rows import MemoryRows
from rota.queue.memory.steps import MemorySteps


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

    def begin_batch(self, batch_id: BatchId, *, jobs: int, then: NewJob | None, now: datetime | None = None) -> None:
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
