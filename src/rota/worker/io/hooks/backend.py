"""Puts the enqueue middleware, tracing and the records of a run with steps between an app and its backend."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from rota.queue.client.io.backend import Backend
from rota.queue.declarations.registry import Registry
from rota.queue.job import Enqueued, EnqueuedBatch, NewJob
from rota.queue.new_job import checked_follow_up
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.hooks.enqueueing import Enqueueing
from rota.worker.io.hooks.registry import Hook
from rota.worker.io.hooks.sending import sending


@dataclass(frozen=True, slots=True)
class MiddlewareBackend:
    """The enqueue methods of a `Backend`, with the middleware and a span around them."""

    backend: Backend
    middleware: Sequence[Hook]
    registry: Registry

    @contextmanager
    def _sending(self, jobs: Sequence[NewJob]) -> Iterator[Enqueueing]:
        with sending(self.middleware, jobs, self.registry) as current:
            # This follows the middleware, which may add a key.
            running = CURRENT.get()
            steps = None if running is None else running._steps_if_any()
            if steps is not None:
                for kind in dict.fromkeys(job.kind for job in current.jobs if job.dedupe is None):
                    steps.note_enqueue(kind)
            yield current
            if steps is not None:
                steps.note_enqueued(result.id for result in current.results)

    async def enqueue(self, job: NewJob, *, conn: Any) -> Enqueued:
        """Adds one job."""
        with self._sending([job]) as current:
            current.results = [await self.backend.enqueue(current.jobs[0], conn=conn)]
        return current.results[0]

    async def enqueue_many(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """Adds jobs atomically."""
        with self._sending(jobs) as current:
            current.results = await self.backend.enqueue_many(current.jobs, conn=conn)
        return list(current.results)

    async def enqueue_batch(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """Adds jobs atomically, as one batch."""
        with self._sending([*jobs, then] if then else jobs) as current:
            follow_up = checked_follow_up(current.jobs.pop()) if then else None
            batch = await self.backend.enqueue_batch(current.jobs, then=follow_up, conn=conn)
            current.results = batch.jobs
        return batch

    def enqueue_sync(self, job: NewJob, *, conn: Any) -> Enqueued:
        """The synchronous version of `enqueue`."""
        with self._sending([job]) as current:
            current.results = [self.backend.enqueue_sync(current.jobs[0], conn=conn)]
        return current.results[0]

    def enqueue_many_sync(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """The synchronous version of `enqueue_many`."""
        with self._sending(jobs) as current:
            current.results = self.backend.enqueue_many_sync(current.jobs, conn=conn)
        return list(current.results)

    def enqueue_batch_sync(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """The synchronous version of `enqueue_batch`."""
        with self._sending([*jobs, then] if then else jobs) as current:
            follow_up = checked_follow_up(current.jobs.pop()) if then else None
            batch = self.backend.enqueue_batch_sync(current.jobs, then=follow_up, conn=conn)
            current.results = batch.jobs
        return batch
