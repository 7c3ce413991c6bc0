"""The methods of `Store` that add jobs and batches."""

from collections.abc import Iterable, Sequence
from datetime import datetime

from rota.errors import BatchNotFound
from rota.io.postgres.database import Connection
from rota.model.ids import BatchId, JobId
from rota.queue.io.batch_results import SqlBatchReader
from rota.queue.io.enqueue import BATCHES_MAX, close_batches, enqueue_many
from rota.queue.io.rows import enqueue_statement, one_batch
from rota.queue.io.store.part import StorePart
from rota.queue.job import BatchStatus, Enqueued, NewJob


class Enqueueing(StorePart):
    """A part of `Store`."""

    async def enqueue(self, job: NewJob, *, conn: Connection | None = None, now: datetime | None = None) -> Enqueued:
        """Adds one job.

        Raises:
            asyncpg.InvalidParameterValueError: The database rejects the job as invalid.
        """
        name, args = enqueue_statement(job, now=now)
        (row,) = await self._sql.fetch(name, *args, conn=conn)
        return Enqueued(JobId(row["id"]), row["created"])

    async def enqueue_many(
        self, jobs: Sequence[NewJob], *, conn: Connection | None = None, now: datetime | None = None
    ) -> list[Enqueued]:
        """Adds jobs atomically, and returns one result for each, in the order of `jobs`."""
        return await enqueue_many(self._sql, jobs, conn=conn, now=now)

    async def begin_batch(
        self,
        batch_id: BatchId,
        *,
        jobs: int,
        then: NewJob | None,
        conn: Connection,
        created_by: JobId | None = None,
        now: datetime | None = None,
    ) -> None:
        """Creates a batch with the follow-up `then`. Call it in the transaction that adds the batch's jobs."""
        arguments = one_batch(batch_id, jobs=jobs, then=then, created_by=created_by, now=now)
        await self._sql.fetch("begin_batch.sql", *arguments, conn=conn)

    async def close_batches(
        self, ids: Iterable[BatchId] | None = None, *, limit: int = BATCHES_MAX, now: datetime | None = None
    ) -> dict[BatchId, JobId | None]:
        """Closes those of the given batches (by default, of all) that have no open job, and enqueues their follow-ups.

        Returns:
            For each batch that was closed, the id of its follow-up, or None if it has none.
        """
        return await close_batches(self._sql, ids, limit=limit, now=now)

    async def batch(self, batch_id: BatchId) -> BatchStatus:
        """Returns the status of a batch.

        Raises:
            BatchNotFound: The batch does not exist, or has been pruned.
        """
        rows = await self._sql.fetch("batch.sql", batch_id)
        if not rows:
            raise BatchNotFound(f"There is no batch {batch_id}. It may have ended longer ago than its retention.")
        return BatchStatus(**rows[0])

    @property
    def batch_reader(self) -> SqlBatchReader:
        """Reads the results of a batch's jobs."""
        return SqlBatchReader(self._sql.fetch)
