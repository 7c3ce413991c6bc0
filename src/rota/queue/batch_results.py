"""The results of a batch's jobs, and how they are read in pages."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, Protocol

from msgspec import Struct

from rota.errors import BatchNotFound, EnqueueError
from rota.model.ids import BatchId, JobId
from rota.queue.arguments.validation import is_number
from rota.queue.job import State
from rota.queue.record import Record

PAGE_JOBS: Final = 500
"""The most results that one query returns. It bounds the time of the query and the memory of a reader."""

DecodeResult = Callable[[str, str], Any]
"""Converts a result, given the job's kind and the stored JSON text."""


class BatchResult(Record, frozen=True):
    """One job of a batch, as `app.batch_results` and `ctx.batch_results` return it.

    Attributes:
        id: The job's ID. For a job whose key was held, it is the ID of the placeholder that has waited for the holder.
        kind: The name of its task.
        state: Its state. Only a job that is `done` has a result.
        result: The return value: for a task of this app as its annotated type, and otherwise as JSON values.
        error: Why the job failed, was cancelled or expired. It is None in the other states.
    """

    id: JobId
    kind: str
    state: State
    result: Any = None
    error: str | None = None


class FollowedBatch(Struct, frozen=True):
    """The batch that enqueued a follow-up job, and how many jobs it had at that time."""

    id: BatchId
    jobs: int


class BatchSize(Struct, frozen=True):
    """How many jobs a batch should have, and how many of them exist."""

    jobs: int
    stored: int


class BatchReader(Protocol):
    """Reads the jobs of batches."""

    def followed_by(self, job_id: JobId) -> Awaitable[FollowedBatch | None]:
        """Returns the batch whose follow-up this open job is, if there is one."""
        ...

    def size(self, batch_id: BatchId) -> Awaitable[BatchSize | None]:
        """Counts the jobs of a batch, if it exists."""
        ...

    def polled(self, batch_id: BatchId, job_id: JobId) -> Awaitable[None]:
        """Records that a job reads a batch. The batch stops waiting for a creator that keeps doing so."""
        ...

    def job_ids(self, batch_id: BatchId, *, after: JobId | None, limit: int | None) -> Awaitable[list[JobId]]:
        """Returns the IDs of the first `limit` jobs of a batch that were added after the job `after`."""
        ...

    def results(self, ids: Sequence[JobId], decode: DecodeResult) -> Awaitable[list[BatchResult]]:
        """Returns the results of those of the jobs that exist, in the order in which they were added."""
        ...


def batch_result(
    job_id: JobId, kind: str, state: State, result: str | None, last_error: str | None, *, decode: DecodeResult
) -> BatchResult:
    """Builds a result from a job's stored columns. The error of a try that was retried is left out."""
    error = last_error if state in (State.FAILED, State.CANCELLED, State.EXPIRED) else None
    return BatchResult(job_id, kind, state, None if result is None else decode(kind, result), error)


def check_complete(batch_id: BatchId, size: BatchSize | None) -> None:
    """Raises `BatchNotFound` unless the batch and all of its jobs exist."""
    if size is None:
        raise BatchNotFound(f"There is no batch {batch_id}. It may have ended longer ago than its retention.")
    if size.stored < size.jobs:
        raise BatchNotFound(
            f"The results of batch {batch_id} are incomplete: {size.jobs - size.stored:,} of its {size.jobs:,} "
            "jobs have been deleted. Read them sooner, or keep the jobs longer with keep_s."
        )


def check_limit(limit: Any) -> None:
    """Raises `EnqueueError` unless this is a valid number of results to return."""
    if limit is not None and not is_number(limit, 1, 2**63 - 1, whole=True):
        raise EnqueueError(f"Invalid limit={limit!r}: use a whole number of at least 1, or None for all results.")


def pages_of(ids: Sequence[JobId]) -> list[Sequence[JobId]]:
    """Splits the IDs of a batch's jobs into those of one query each."""
    return [ids[start : start + PAGE_JOBS] for start in range(0, len(ids), PAGE_JOBS)]
