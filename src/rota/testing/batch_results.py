"""Reads the results of a batch's jobs from the in-memory store."""

from collections import ChainMap
from collections.abc import Sequence

from rota.errors import BatchNotFound
from rota.model.ids import BatchId, JobId
from rota.queue.batch_results import BatchResult, BatchSize, DecodeResult, FollowedBatch, batch_result
from rota.queue.memory.store import MemoryStore
from rota.queue.payloads.noted import noted


class MemoryBatchReader:
    """The equivalent of `rota.queue.io.batch_results.SqlBatchReader`."""

    def __init__(self, store: MemoryStore) -> None:
        self._jobs = ChainMap(store.rows.open, store.rows.ended)
        self._store = store

    async def followed_by(self, job_id: JobId) -> FollowedBatch | None:
        """Returns the batch whose follow-up this open job is, if there is one."""
        batch = self._store.followed_by(job_id)
        if batch is None:
            return None
        return FollowedBatch(batch.id, batch.done + batch.failed + batch.cancelled + batch.expired)

    async def size(self, batch_id: BatchId) -> BatchSize | None:
        """Counts the jobs of a batch, if it exists."""
        try:
            batch = self._store.batch(batch_id)
        except BatchNotFound:
            return None
        jobs = max(batch.jobs, batch.done + batch.failed + batch.cancelled + batch.expired)
        return BatchSize(jobs, stored=sum(row.batch_id == batch_id for row in self._jobs.values()))

    async def polled(self, batch_id: BatchId, job_id: JobId) -> None:
        """Records that a job reads a batch. The batch stops waiting for a creator that keeps doing so."""
        self._store.batch_polled(batch_id, job_id)

    async def job_ids(self, batch_id: BatchId, *, after: JobId | None, limit: int | None) -> list[JobId]:
        """Returns the IDs of the first `limit` jobs of a batch that were added after the job `after`."""
        members = (row.id for row in self._jobs.values() if row.batch_id == batch_id)
        return sorted(job_id for job_id in members if after is None or job_id > after)[:limit]

    async def results(self, ids: Sequence[JobId], decode: DecodeResult) -> list[BatchResult]:
        """Returns the results of those of the jobs that exist, in the order in which they were added."""
        rows = (self._jobs[job_id] for job_id in sorted(ids) if job_id in self._jobs)
        return [
            batch_result(
                row.id,
                row.kind,
                row.state,
                row.result and noted(row.result, row._result_notes),
                row.last_error,
                decode=decode,
            )
            for row in rows
        ]
