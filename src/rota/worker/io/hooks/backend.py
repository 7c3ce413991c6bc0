"""Puts the enqueue middleware, tracing and the records of a run with steps between an app and its backend."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from msgspec import structs

from rota.queue.declarations.registry import Registry
from rota.queue.job import Enqueued, EnqueuedBatch, NewJob
from rota.queue.new_job import checked_follow_up, with_tasks
from rota.queue.recorded_calls import Enqueue, Reply
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.hooks.enqueueing import Enqueueing
from rota.worker.io.hooks.recording import RecordingBackend
from rota.worker.io.hooks.registry import Hook
from rota.worker.io.hooks.sending import sending


@dataclass(frozen=True, slots=True)
class MiddlewareBackend:
    """The enqueue methods of a `Backend`, with the middleware and a span around them."""

    backend: RecordingBackend
    middleware: Sequence[Hook]
    registry: Registry

    @contextmanager
    def _sending(self, asked: Enqueue) -> Iterator[tuple[Enqueueing, Enqueue]]:
        """Yields the place for the results, and the request as the middleware has left it."""
        jobs = asked.jobs if asked.then is None else [*asked.jobs, asked.then]
        with sending(self.middleware, jobs, self.registry) as current:
            then = None if asked.then is None else checked_follow_up(current.jobs.pop())
            yield current, Enqueue(asked.method, current.jobs, then)
            running = CURRENT.get()
            if running is not None and (steps := running._steps_if_any()) is not None:
                steps.note_enqueued(result.id for result in current.results)

    def _with_changes(self, asked: Enqueue) -> Enqueue:
        return structs.replace(asked, changed=self.registry.formers) if self.registry.formers else asked

    async def _add(self, asked: Enqueue, conn: Any) -> Reply:
        with self._sending(asked) as (current, sent):
            reply = await self.backend.submit(self._with_changes(asked), sent, conn=conn)
            current.results = reply.jobs
        return structs.replace(reply, jobs=with_tasks(reply.jobs, sent.jobs))

    def _add_sync(self, asked: Enqueue, conn: Any) -> Reply:
        with self._sending(asked) as (current, sent):
            reply = self.backend.submit_sync(self._with_changes(asked), sent, conn=conn)
            current.results = reply.jobs
        return structs.replace(reply, jobs=with_tasks(reply.jobs, sent.jobs))

    async def enqueue(self, job: NewJob, *, conn: Any) -> Enqueued:
        """Adds one job."""
        return (await self._add(Enqueue("enqueue", [job]), conn)).jobs[0]

    async def enqueue_many(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """Adds jobs atomically."""
        return list((await self._add(Enqueue("enqueue_many", jobs), conn)).jobs)

    async def enqueue_batch(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """Adds jobs atomically, as one batch."""
        return _as_batch(await self._add(Enqueue("enqueue_batch", jobs, then), conn))

    def enqueue_sync(self, job: NewJob, *, conn: Any) -> Enqueued:
        """The synchronous version of `enqueue`."""
        return self._add_sync(Enqueue("enqueue", [job]), conn).jobs[0]

    def enqueue_many_sync(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """The synchronous version of `enqueue_many`."""
        return list(self._add_sync(Enqueue("enqueue_many", jobs), conn).jobs)

    def enqueue_batch_sync(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """The synchronous version of `enqueue_batch`."""
        return _as_batch(self._add_sync(Enqueue("enqueue_batch", jobs, then), conn))


def _as_batch(reply: Reply) -> EnqueuedBatch:
    assert reply.batch_id is not None, "the reply to a batch has its id"
    return EnqueuedBatch(reply.batch_id, list(reply.jobs))
