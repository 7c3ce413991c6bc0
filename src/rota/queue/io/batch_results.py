"""Reads the results of a batch's jobs: from PostgreSQL, and in pages from any `BatchReader`."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from rota.io.logs.records import CURRENT_JOB
from rota.model.ids import BatchId, JobId
from rota.queue.batch_results import (
    BatchReader,
    BatchResult,
    BatchSize,
    DecodeResult,
    FollowedBatch,
    batch_result,
    check_complete,
    pages_of,
)
from rota.queue.io.rows import result_from_row
from rota.queue.job import State


class SqlBatchReader:
    """Implements `BatchReader` on PostgreSQL.

    Args:
        fetch: Runs the statement in the named file with the arguments that follow, and returns its rows.
    """

    def __init__(self, fetch: Callable[..., Awaitable[Sequence[Any]]]) -> None:
        self._fetch = fetch

    async def followed_by(self, job_id: JobId) -> FollowedBatch | None:
        """Returns the batch whose follow-up this open job is, if there is one."""
        rows = await self._fetch("followed_batch.sql", job_id)
        return FollowedBatch(**rows[0]) if rows else None

    async def size(self, batch_id: BatchId) -> BatchSize | None:
        """Counts the jobs of a batch, if it exists."""
        rows = await self._fetch("batch_size.sql", batch_id)
        return BatchSize(**rows[0]) if rows else None

    async def polled(self, batch_id: BatchId, job_id: JobId) -> None:
        """Records that a job reads a batch. The batch stops waiting for a creator that keeps doing so."""
        await self._fetch("poll_batch.sql", batch_id, job_id)

    async def job_ids(self, batch_id: BatchId, *, after: JobId | None, limit: int | None) -> list[JobId]:
        """Returns the IDs of the first `limit` jobs of a batch that were added after the job `after`."""
        return [JobId(row["id"]) for row in await self._fetch("batch_jobs.sql", batch_id, after, limit)]

    async def results(self, ids: Sequence[JobId], decode: DecodeResult) -> list[BatchResult]:
        """Returns the results of those of the jobs that exist, in the order in which they were added."""
        return [
            batch_result(
                JobId(row["id"]),
                row["kind"],
                State(row["state"]),
                result_from_row(row),
                row["last_error"],
                decode=decode,
            )
            for row in await self._fetch("batch_results.sql", ids)
        ]


async def read_results(
    reader: BatchReader, batch_id: BatchId, *, after: JobId | None, limit: int | None, decode: DecodeResult
) -> list[BatchResult]:
    """Returns the results of the jobs that `BatchReader.job_ids` selects.

    Raises:
        BatchNotFound: The batch or one of its jobs does not exist.
    """
    ids = await reader.job_ids(batch_id, after=after, limit=limit)
    results = [result for page in pages_of(ids) for result in await reader.results(page, decode)]
    # Last, so that it also notices a job that was deleted meanwhile.
    check_complete(batch_id, await reader.size(batch_id))
    return results


def calling_job() -> JobId | None:
    """Returns the job whose task is the caller, if any."""
    job = CURRENT_JOB.get()
    return None if job is None else JobId(job.id)
