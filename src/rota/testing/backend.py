"""The backend that sends an app's calls to an in-memory queue. `App._use_queue` installs it.

The transaction of a `conn` argument is ignored: a job exists as soon as it is enqueued. A duplicate enqueue and the
sends that follow it with the same `conn` count as one transaction.
"""

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from datetime import datetime
from typing import Any
from uuid import UUID

from msgspec import structs

from rota.errors import ResultTimeout
from rota.interfaces.commands import QueuePosition
from rota.io import sync_bridge
from rota.model.ids import BatchId, JobId
from rota.queue.admin.io.job_source import JobSource
from rota.queue.client.io.backend import JobControl
from rota.queue.client.io.recorded_calls import perform, perform_sync
from rota.queue.client.io.results import Decode, as_json, not_found, result_of
from rota.queue.client.io.streams import NextItems
from rota.queue.client.io.watching import Change, NextChange
from rota.queue.history.tries import Try
from rota.queue.io.batch_results import calling_job
from rota.queue.job import (
    ENDED,
    Answer,
    BatchStatus,
    Dedupe,
    Enqueued,
    EnqueuedBatch,
    FoundJob,
    JobRow,
    NewJob,
    Scope,
    State,
)
from rota.queue.memory.handover import StandbyEnqueue
from rota.queue.memory.store import MemoryStore
from rota.queue.monitor.waits import Waiting, describe_waits, is_deferred
from rota.queue.pause import Pause, PauseScope
from rota.queue.recorded_calls import RecordedCall, Reply, Request
from rota.queue.schedules import ScheduleRequest, ScheduleRow
from rota.queue.steps import Step
from rota.queue.streams import StoredItem
from rota.testing.batch_results import MemoryBatchReader
from rota.testing.job_source import MemoryJobSource
from rota.testing.steps import waits_of


class MemoryBackend:
    """Implements `rota.queue.client.io.backend.Backend` on a `MemoryStore`.

    Args:
        store: The queue.
        added: Awaited after each asynchronous enqueue.
        added_sync: Called after each synchronous enqueue.
        decode: Converts a stored result.
    """

    def __init__(
        self,
        store: MemoryStore,
        *,
        added: Callable[[], Awaitable[None]],
        added_sync: Callable[[], None],
        decode: Decode = as_json,
    ) -> None:
        self._store = store
        self._added = added
        self._added_sync = added_sync
        self._decode = decode
        self._batches = 0
        self._duplicates: dict[JobId, list[tuple[Any, StandbyEnqueue]]] = {}
        self.batch_reader = MemoryBatchReader(store)
        self.job_source: JobSource = MemoryJobSource(store)

    async def start(self) -> None:
        """Does nothing, because there is no connection to open."""

    async def asked(self) -> JobControl:
        """Returns this object, which also implements `JobControl`."""
        return self

    def wait_for[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Runs a coroutine for a synchronous caller."""
        return sync_bridge.wait_for(work())

    async def position(self, job_id: JobId) -> QueuePosition | None:
        """Returns None: faked exec calls never wait for a slot."""
        return None

    async def waits(self, job_id: JobId) -> list[Waiting]:
        """Returns what a queued job waits for."""
        return waits_of(self._store.steps, job_id)

    async def steps(self, job_id: JobId) -> list[Step]:
        """Returns a job's steps."""
        return self._store.steps.load(job_id).steps

    async def stream(self, job_id: JobId) -> NextItems:
        """Returns a function that reads a job's items. After the last one of an open job, it raises like `result`."""

        async def next_items(offset: int) -> list[StoredItem]:
            return self._next_items(job_id, offset)

        return next_items

    def stream_sync(self, job_id: JobId) -> Callable[[int], list[StoredItem]]:
        """The synchronous form of `stream`."""
        return lambda offset: self._next_items(job_id, offset)

    def _next_items(self, job_id: JobId, offset: int) -> list[StoredItem]:
        (page,) = self._store.streams.pages([(job_id, offset)])
        if page is None:
            raise not_found(job_id)
        if not page.items and not page.ended:
            self.result_sync(job_id, timeout_s=0)
        return page.items

    async def watch(self, job_id: JobId) -> NextChange:
        """Returns a function that reads a job's next change. If an open job has none, it raises like `result`."""

        async def next_change(seen: str) -> Change:
            if not (rows := self._store.show(job_id)):
                raise not_found(job_id)
            (row,) = rows
            version = f"{row.state}:{row.lease_epoch}:{row.progress}"
            if version == seen:
                self.result_sync(job_id, timeout_s=0)
            return Change(version, row, await self.waits(job_id) if is_deferred(row) else ())

        return next_change

    async def result(self, job_id: JobId, *, timeout_s: float | None) -> Any:
        """Returns the result of an ended job. Raises ResultTimeout for an open job, which cannot end while we wait."""
        return self.result_sync(job_id, timeout_s=timeout_s)

    def result_sync(self, job_id: JobId, *, timeout_s: float | None) -> Any:
        """The synchronous form of `result`."""
        answer = self._store.results([job_id]).get(job_id)
        if answer is not None and answer.state not in ENDED:
            if waits := waits_of(self._store.steps, job_id):
                raise ResultTimeout(
                    f"Job {job_id} is waiting for {describe_waits(waits, self._store.clock())}, and an in-memory queue "
                    "runs no jobs in the background. Use app.signal or app.send, or let time pass and other jobs "
                    "run with queue.drain(for_s=…)."
                )
            raise ResultTimeout(
                f"Job {job_id} is {answer.state}, and an in-memory queue runs no jobs in the background: "
                "`await queue.drain()` first, or use in_memory(app, runs_at_once=True). "
                "A delayed job or a retry also needs the time to pass: queue.drain(for_s=…)."
            )
        return result_of(job_id, answer, self._decode)

    def history(self, job_id: JobId) -> tuple[JobRow, list[Try]] | None:
        """Returns a job and its stored tries, from which the backend for Django's tasks builds a result."""
        rows = self._store.show(job_id)
        return (rows[0], self._store.tries([job_id])) if rows else None

    # Enqueueing

    async def enqueue(self, job: NewJob, *, conn: Any) -> Enqueued:
        """Enqueues one job."""
        return (await self.enqueue_many([job], conn=conn))[0]

    async def enqueue_many(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """Enqueues several jobs atomically."""
        added = self._add(jobs, conn)
        await self._added()
        return added

    async def enqueue_batch(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """Enqueues jobs as one batch."""
        added = self._add_batch(jobs, then)
        await self._added()
        return added

    def enqueue_sync(self, job: NewJob, *, conn: Any) -> Enqueued:
        """Enqueues one job."""
        return self.enqueue_many_sync([job], conn=conn)[0]

    def enqueue_many_sync(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """Enqueues several jobs atomically."""
        added = self._add(jobs, conn)
        self._added_sync()
        return added

    def enqueue_batch_sync(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """Enqueues jobs as one batch."""
        added = self._add_batch(jobs, then)
        self._added_sync()
        return added

    def _add(self, jobs: Sequence[NewJob], conn: Any) -> list[Enqueued]:
        added = self._store.enqueue_many(jobs)
        for job, one in zip(jobs, added, strict=True):
            if conn is not None and not one.created and job.dedupe is not None and job.dedupe.scope is Scope.OPEN:
                self._duplicates.setdefault(one.id, []).append((conn, StandbyEnqueue(job)))
        return added

    def _duplicate(self, job_id: JobId, conn: Any) -> StandbyEnqueue | None:
        return next((one for used, one in reversed(self._duplicates.get(job_id, ())) if used is conn), None)

    def _add_batch(self, jobs: Sequence[NewJob], then: NewJob | None) -> EnqueuedBatch:
        self._batches += 1
        batch_id = BatchId(UUID(int=self._batches))
        added = self._store.enqueue_many([structs.replace(job, batch_id=batch_id) for job in jobs])
        self._store.begin_batch(batch_id, jobs=len(added), then=then, created_by=calling_job())
        self._store.close_batches([batch_id])
        return EnqueuedBatch(batch_id, added)

    async def once(self, request: Request, call: RecordedCall, *, conn: Any) -> Reply:
        """Makes and records a request between steps, unless an earlier run has."""
        calls = self._store.recorded_calls
        earlier = calls.earlier_reply(request, call)
        return earlier or calls.add(call, call.reply or await perform(self, request, conn=conn))

    def once_sync(self, request: Request, call: RecordedCall, *, conn: Any) -> Reply:
        """The synchronous form of `once`."""
        calls = self._store.recorded_calls
        earlier = calls.earlier_reply(request, call)
        return earlier or calls.add(call, call.reply or perform_sync(self, request, conn=conn))

    # Managing existing jobs

    async def end_sleeps(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """Ends sleeps, which may make their job due like a new one."""
        ended = self._store.steps.end_sleeps(job_id, name)
        await self._added()
        return ended

    def end_sleeps_sync(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """The synchronous form of `end_sleeps`."""
        ended = self._store.steps.end_sleeps(job_id, name)
        self._added_sync()
        return ended

    async def signal(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """Sends a signal, which may make its job due like a new one."""
        stored = self._store.steps.signal(job_id, name, value, enqueue=self._duplicate(job_id, conn))
        await self._added()
        return stored

    def signal_sync(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """The synchronous form of `signal`."""
        stored = self._store.steps.signal(job_id, name, value, enqueue=self._duplicate(job_id, conn))
        self._added_sync()
        return stored

    async def send(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """Sends a message, which may make its job due like a new one."""
        stored = self._store.steps.send(job_id, name, value, key, enqueue=self._duplicate(job_id, conn))
        await self._added()
        return stored

    def send_sync(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """The synchronous form of `send`."""
        stored = self._store.steps.send(job_id, name, value, key, enqueue=self._duplicate(job_id, conn))
        self._added_sync()
        return stored

    async def schedules(self, request: ScheduleRequest, *, conn: Any) -> list[ScheduleRow]:
        """Reads or changes stored schedules."""
        return self._store.schedules.apply(request)

    def schedules_sync(self, request: ScheduleRequest, *, conn: Any) -> list[ScheduleRow]:
        """The synchronous version of `schedules`."""
        return self._store.schedules.apply(request)

    async def find(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """Returns the job that holds a key."""
        return self._store.find(key)

    def find_sync(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """The synchronous form of `find`."""
        return self._store.find(key)

    async def cancel(self, ids: Iterable[JobId], *, children: bool, reason: str, force: bool) -> dict[JobId, State]:
        """Cancels open jobs."""
        return self._store.cancel(ids, children=children, reason=reason, force=force)

    async def move(
        self,
        ids: Iterable[JobId],
        *,
        priority: int | None,
        run_after: datetime | None,
        delay_s: float | None,
        queue: str | None,
    ) -> dict[JobId, State]:
        """Changes the priority, due time or queue of queued jobs."""
        if run_after is not None:
            self._store.rows.on_run_after(run_after)
        return self._store.move(ids, priority=priority, run_after=run_after, delay_s=delay_s, queue=queue)

    async def results(self, ids: Iterable[JobId], /) -> dict[JobId, Answer]:
        """Returns the state and the outcome of jobs."""
        return self._store.results(ids)

    async def show(self, job_id: JobId, /) -> list[JobRow]:
        """Returns the job with this ID, if it exists."""
        return self._store.show(job_id)

    async def batch(self, batch_id: BatchId) -> BatchStatus:
        """Returns the status of a batch."""
        return self._store.batch(batch_id)

    async def pause(
        self,
        scope: PauseScope,
        name: str,
        *,
        note: str | None,
        paused_by: str,
        for_s: float | None,
        by_job: JobId | None,
    ) -> None:
        """Pauses a kind, a queue, a tenant or everything."""
        self._store.pause(scope, name, note=note, paused_by=paused_by, for_s=for_s, by_job=by_job)

    async def await_result(self, running: JobId, awaited: JobId, *, has_timeout: bool = False) -> None:
        """Records that a running job waits for the result of another."""
        self._store.await_result(running, awaited, has_timeout=has_timeout)

    async def hold_key(self, key: str, *, for_s: float, by_job: JobId | None) -> None:
        """Lets no job of a limit key start for so many seconds."""
        self._store.hold_key(key, for_s=for_s, by_job=by_job)

    async def resume(self, scope: PauseScope, name: str = "") -> Pause | None:
        """Removes a pause."""
        return self._store.resume(scope, name)

    async def pauses(self) -> list[Pause]:
        """Returns the active pauses."""
        return self._store.pauses()
