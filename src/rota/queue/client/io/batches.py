"""Enqueues a batch on the caller's connection: its jobs, and the row that describes its follow-up."""

from collections.abc import Callable, Sequence
from typing import Any, Unpack
from uuid import uuid4

from msgspec import structs

from rota.model.ids import BatchId
from rota.queue.client.io import adapters, bulk
from rota.queue.client.io.transactions import atomic, atomic_sync
from rota.queue.io.batch_results import calling_job
from rota.queue.io.rows import one_batch
from rota.queue.io.statements import queue_sql
from rota.queue.job import Enqueued, EnqueuedBatch, NewJob
from rota.queue.new_job import JobOptions


class Batch:
    """Collects jobs in an `async with app.batch(...)` block. They are enqueued together when the block exits.

    Attributes:
        waiting: The jobs collected so far.
        added: The result of the enqueue, or None until the block has exited.
    """

    def __init__(self, new: Callable[..., NewJob]) -> None:
        self._new = new
        self.waiting: list[NewJob] = []
        self.added: EnqueuedBatch | None = None

    def add(self, kind: Any, payload: Any = None, **options: Unpack[JobOptions]) -> None:
        """Adds one job to the batch. The arguments are those of `App.new`.

        Raises:
            PayloadError: The payload is invalid. This is raised here, not at the end of the block.
            EnqueueError: The task or an option is invalid.
        """
        self.waiting.append(self._new(kind, payload, **options))

    @property
    def id(self) -> BatchId:
        """The id of the batch. Available after the block has exited."""
        return self._done.id

    @property
    def jobs(self) -> list[Enqueued]:
        """The id of each job and whether it was created, in the order added. Available after the block has exited."""
        return self._done.jobs

    @property
    def _done(self) -> EnqueuedBatch:
        if self.added is None:
            raise AttributeError("A batch has its id and its jobs only after the block, when they are enqueued.")
        return self.added


async def add_on(conn: Any, jobs: Sequence[NewJob], *, then: NewJob | None, schema: str) -> EnqueuedBatch:
    """Adds jobs atomically as one batch, in the transaction of an asynchronous connection or in a new one.

    It raises the same errors as `adapters.fetch_on`.
    """
    batch_id = BatchId(uuid4())
    async with atomic(conn):
        # Add the jobs first, so that a concurrent search for batches without open jobs cannot close this one.
        added = await bulk.copy_on(conn, _in_batch(batch_id, jobs), schema=schema)
        await adapters.fetch_on(conn, _begin_batch_sql(schema), _batch_args(batch_id, added, then), schema=schema)
    return EnqueuedBatch(batch_id, added)


def add_on_sync(conn: Any, jobs: Sequence[NewJob], *, then: NewJob | None, schema: str) -> EnqueuedBatch:
    """The synchronous version of `add_on`."""
    batch_id = BatchId(uuid4())
    with atomic_sync(conn):
        added = bulk.add_on_sync(conn, _in_batch(batch_id, jobs), schema=schema)
        adapters.fetch_on_sync(conn, _begin_batch_sql(schema), _batch_args(batch_id, added, then), schema=schema)
    return EnqueuedBatch(batch_id, added)


def _in_batch(batch_id: BatchId, jobs: Sequence[NewJob]) -> list[NewJob]:
    return [structs.replace(job, batch_id=batch_id) for job in jobs]


def _begin_batch_sql(schema: str) -> str:
    return queue_sql("begin_batch.sql", schema)


def _batch_args(batch_id: BatchId, added: Sequence[Enqueued], then: NewJob | None) -> tuple[Any, ...]:
    return one_batch(batch_id, jobs=len(added), then=then, created_by=calling_job())
