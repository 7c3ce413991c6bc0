"""The backend of an `App`: the interface between the public API and the queue.

`DatabaseBackend` uses the database named in the app's settings. Tests replace it with an in-memory queue through
`App._use_queue` (see `rota.testing`), and the rest of the app cannot tell the difference. A backend contains no rules:
the jobs that it receives are already validated.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from datetime import datetime
from functools import partial
from typing import Any, Final, Protocol

from rota.errors import DatabaseError, EnqueueError, RotaError
from rota.io.loop_local import LoopLocal, in_event_loop
from rota.io.postgres.bursts import Bursts, may_run_directly
from rota.io.postgres.database import Database, Target
from rota.model.ids import BatchId, JobId
from rota.queue.arguments.metadata import as_revoked
from rota.queue.batch_results import BatchReader
from rota.queue.client.io.results import Decode, Results, as_json
from rota.queue.io.rows import enqueue_statement, many_jobs
from rota.queue.io.statements import queue_sql
from rota.queue.job import Answer, BatchStatus, Dedupe, Enqueued, EnqueuedBatch, FoundJob, JobRow, NewJob, State
lazy from rota.interfaces.commands import QueuePosition
lazy from rota.io import sync_bridge
lazy from rota.io.postgres import migrate
lazy from rota.io.postgres.error_classes import is_data_error, is_denied
lazy from rota.queue.client.io import adapters, batches, bulk, recorded_calls, savepoints, steps
lazy from rota.queue.client.io.single import statement_for
lazy from rota.queue.client.io.streams import NextItems, StreamReaders
lazy from rota.queue.client.io.watching import Change, NextChange, Watchers
lazy from rota.queue.io.schedules import schedule_rows, schedule_statement
lazy from rota.queue.io.store import Store
lazy from rota.queue.monitor.io.queries import MonitorQueries
lazy from rota.queue.monitor.io.waits import WaitQueries
lazy from rota.queue.monitor.waits import Waiting
lazy from rota.queue.pause import Pause, PauseScope
lazy from rota.queue.recorded_calls import Enqueue, RecordedCall, Reply, Request, Send
lazy from rota.queue.schedules import RunSchedule, ScheduleRequest, ScheduleRow, SetSchedule
lazy from rota.queue.steps import Step
lazy from rota.queue.streams import StoredItem, StreamPage

READ_STREAM: Final = "async for item in app.stream(…)"


class JobControl(Protocol):
    """The operations that an app performs on existing jobs, batches and pauses. `Store` implements them."""

    @property
    def batch_reader(self) -> BatchReader:
        """Reads the results of a batch's jobs."""
        ...

    def cancel(
        self, ids: Iterable[JobId], *, children: bool, reason: str, force: bool
    ) -> Awaitable[dict[JobId, State]]:
        """Cancels open jobs."""
        ...

    def move(
        self,
        ids: Iterable[JobId],
        *,
        priority: int | None,
        run_after: datetime | None,
        delay_s: float | None,
        queue: str | None,
    ) -> Awaitable[dict[JobId, State]]:
        """Changes the priority, due time or queue of queued jobs."""
        ...

    def results(self, ids: Iterable[JobId], /) -> Awaitable[dict[JobId, Answer]]:
        """Returns the state and the outcome of those of the jobs that exist, or whose outcome is kept."""
        ...

    def show(self, job_id: JobId, /) -> Awaitable[list[JobRow]]:
        """Returns the job with this ID, if it exists."""
        ...

    def batch(self, batch_id: BatchId) -> Awaitable[BatchStatus]:
        """Returns the status of a batch."""
        ...

    def pause(
        self,
        scope: PauseScope,
        name: str,
        *,
        note: str | None,
        paused_by: str,
        for_s: float | None,
        by_job: JobId | None,
    ) -> Awaitable[None]:
        """Pauses a kind, a queue, a tenant or all jobs."""
        ...

    def await_result(self, running: JobId, awaited: JobId, *, has_timeout: bool = False) -> Awaitable[None]:
        """Records that a running job waits for the result of another."""
        ...

    def hold_key(self, key: str, *, for_s: float, by_job: JobId | None) -> Awaitable[None]:
        """Lets no job of a limit key start for so many seconds."""
        ...

    def resume(self, scope: PauseScope, name: str = "") -> Awaitable[Pause | None]:
        """Removes a pause and returns it."""
        ...

    def pauses(self) -> Awaitable[list[Pause]]:
        """Returns the pauses that are in effect."""
        ...


class Backend(Protocol):
    """The queue as an `App` uses it. `conn` is the caller's own connection, or None."""

    def start(self) -> Awaitable[None]:
        """Opens the backend's resources and checks that it is usable."""
        ...

    def asked(self) -> Awaitable[JobControl]:
        """Returns the object that controls existing jobs."""
        ...

    def wait_for[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Runs a coroutine that uses this backend and blocks until it returns, for synchronous callers."""
        ...

    def position(self, job_id: JobId) -> Awaitable[QueuePosition | None]:
        """Returns a job's position in the queue for exec-server slots."""
        ...

    def waits(self, job_id: JobId) -> Awaitable[list[Waiting]]:
        """Returns what a queued job waits for at a step or through `after`."""
        ...

    def steps(self, job_id: JobId) -> Awaitable[list[Step]]:
        """Returns a job's steps, followed by its unreceived signals."""
        ...

    def stream(self, job_id: JobId) -> Awaitable[NextItems]:
        """Returns the function that waits for the next items of a job's stream."""
        ...

    def stream_sync(self, job_id: JobId) -> Callable[[int], list[StoredItem]]:
        """The synchronous version of `stream`."""
        ...

    def watch(self, job_id: JobId) -> Awaitable[NextChange]:
        """Returns the function that waits for a job's next change."""
        ...

    def result(self, job_id: JobId, *, timeout_s: float | None) -> Awaitable[Any]:
        """Waits for a job to end and returns its result."""
        ...

    def result_sync(self, job_id: JobId, *, timeout_s: float | None) -> Any:
        """The synchronous version of `result`."""
        ...

    def enqueue(self, job: NewJob, *, conn: Any) -> Awaitable[Enqueued]:
        """Adds one job."""
        ...

    def enqueue_many(self, jobs: Sequence[NewJob], *, conn: Any) -> Awaitable[list[Enqueued]]:
        """Adds jobs atomically."""
        ...

    def enqueue_batch(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> Awaitable[EnqueuedBatch]:
        """Adds jobs atomically, as one batch."""
        ...

    def enqueue_sync(self, job: NewJob, *, conn: Any) -> Enqueued:
        """The synchronous version of `enqueue`."""
        ...

    def enqueue_many_sync(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """The synchronous version of `enqueue_many`."""
        ...

    def enqueue_batch_sync(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """The synchronous version of `enqueue_batch`."""
        ...

    def once(self, request: Request, call: RecordedCall, *, conn: Any) -> Awaitable[Reply]:
        """Makes and records a request between steps atomically, or returns the reply that an earlier run has got."""
        ...

    def once_sync(self, request: Request, call: RecordedCall, *, conn: Any) -> Reply:
        """The synchronous version of `once`."""
        ...

    def end_sleeps(self, job_id: JobId, name: str | None, *, conn: Any) -> Awaitable[bool]:
        """Ends a sleep early, or with None all sleeps. Returns whether one was in progress."""
        ...

    def end_sleeps_sync(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """The synchronous version of `end_sleeps`."""
        ...

    def signal(self, job_id: JobId, name: str, value: str, *, conn: Any) -> Awaitable[bool]:
        """Sends a signal with a JSON value. Returns False for a duplicate."""
        ...

    def signal_sync(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """The synchronous version of `signal`."""
        ...

    def send(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> Awaitable[bool]:
        """Sends a message with a JSON value. Returns False for a duplicate."""
        ...

    def send_sync(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """The synchronous version of `send`."""
        ...

    def schedules(self, request: ScheduleRequest, *, conn: Any) -> Awaitable[list[ScheduleRow]]:
        """Reads or changes stored schedules."""
        ...

    def schedules_sync(self, request: ScheduleRequest, *, conn: Any) -> list[ScheduleRow]:
        """The synchronous version of `schedules`."""
        ...

    def find(self, key: Dedupe, *, conn: Any) -> Awaitable[FoundJob | None]:
        """Returns the job that holds a key."""
        ...

    def find_sync(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """The synchronous version of `find`."""
        ...


class DatabaseBackend:
    """The backend that uses an app's PostgreSQL database.

    Args:
        database: Returns the app's pool, opening it on first use.
        target: Returns the database's address.
        schema: Returns the name of the schema that holds Rota's tables.
        decode: Converts a stored result.
    """

    def __init__(
        self,
        database: Callable[[], Awaitable[Database]],
        *,
        target: Callable[[], Target],
        schema: Callable[[], str],
        decode: Decode = as_json,
    ) -> None:
        self._database = database
        self._target = target
        self._schema = schema
        self._results = LoopLocal(lambda: Results(self._fetch_results, decode))
        self._streams = LoopLocal(lambda: StreamReaders(self._fetch_pages, target()))
        self._watchers = LoopLocal(lambda: Watchers(self._database))
        self._bursts = LoopLocal(Bursts)
        self._may_insert = True
        """False once the role has lacked a privilege. It may still be allowed to call the SQL function."""

    async def start(self) -> None:
        """Opens the database and checks that its schema is compatible with this version of Rota."""
        await self._database()
        await migrate.require_current(self._target())

    async def stop(self) -> None:
        """Fails all pending `result`, `stream` and `watch` calls, because the program is stopping."""
        await self._streams.stop()
        await self._watchers.stop()
        await self._results.stop()

    async def asked(self) -> Store:
        """Returns a store on the app's own pool."""
        return Store(await self._database())

    def wait_for[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Runs the coroutine on the event loop that all synchronous callers share."""
        # An embedded database stops when the thread that started it exits, so start it in the caller's thread.
        self._target()
        return sync_bridge.wait_for(work())

    async def position(self, job_id: JobId) -> QueuePosition | None:
        """Returns a job's position, computed from the workers' capacity reports and the unclaimed jobs."""
        database = await self._database()
        rows = await (await self.asked()).show(job_id)
        return await MonitorQueries(database).place(rows[0]) if rows else None

    async def waits(self, job_id: JobId) -> list[Waiting]:
        """Returns what a queued job waits for."""
        return (await WaitQueries(await self._database()).waits_by_id([job_id])).get(job_id, [])

    async def steps(self, job_id: JobId) -> list[Step]:
        """Returns a job's steps."""
        return (await (await self.asked()).steps.load(job_id)).steps

    async def stream(self, job_id: JobId) -> NextItems:
        """Returns the function that waits for a job's next items, on any event loop."""
        # As in `result`, only an outage that begins later is waited out.
        await self._database()

        async def next_items(offset: int) -> list[StoredItem]:
            return await self._streams.get().next_items(job_id, offset)

        return next_items

    def stream_sync(self, job_id: JobId) -> Callable[[int], list[StoredItem]]:
        """The synchronous version of `stream`."""
        check_no_running_loop(READ_STREAM)
        next_items = self.wait_for(lambda: self.stream(job_id))
        return lambda offset: self.wait_for(lambda: next_items(offset))

    async def _fetch_pages(self, starts: Sequence[tuple[JobId, int]]) -> list[StreamPage | None]:
        return await (await self.asked()).streams.pages(starts)

    async def watch(self, job_id: JobId) -> NextChange:
        """Returns the function that waits for a job's next change, on any event loop."""
        # As in `result`, only an outage that begins later is waited out.
        await self._database()

        async def next_change(seen: str) -> Change:
            return await self._watchers.get().next_change(job_id, seen)

        return next_change

    async def result(self, job_id: JobId, *, timeout_s: float | None) -> Any:
        """Waits for a job to end. All pending calls on one event loop share one query."""
        # Fail at once if the database was never reached. An outage that begins later is waited out.
        await self._database()
        return await self._results.get().wait(job_id, timeout_s=timeout_s)

    async def _fetch_results(self, ids: Iterable[JobId]) -> dict[JobId, Answer]:
        return await (await self.asked()).results(ids)

    def result_sync(self, job_id: JobId, *, timeout_s: float | None) -> Any:
        """The synchronous version of `result`.

        Raises:
            RotaError: An event loop is running in this thread.
        """
        check_no_running_loop()
        return self.wait_for(lambda: self.result(job_id, timeout_s=timeout_s))

    async def enqueue(self, job: NewJob, *, conn: Any) -> Enqueued:
        """Adds one job, in the caller's transaction or in a new one."""
        if conn is None:
            return await self._enqueue_in_pool(await self._database(), job)
        name, args = enqueue_statement(job)
        return _enqueued((await self._fetch_on(conn, name, args, refusable=savepoints.can_be_refused([job])))[0])

    async def _fetch_on(self, conn: Any, name: str, args: Sequence[Any], *, refusable: bool) -> list[adapters.Row]:
        fetch = partial(adapters.fetch_on, conn, self._sql(name), args, schema=self._schema())
        return await savepoints.contain(conn, fetch, needed=refusable)

    def _fetch_on_sync(self, conn: Any, name: str, args: Sequence[Any], *, refusable: bool) -> list[adapters.Row]:
        fetch = partial(adapters.fetch_on_sync, conn, self._sql(name), args, schema=self._schema())
        return savepoints.contain_sync(conn, fetch, needed=refusable)

    async def enqueue_many(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """Adds jobs atomically, with COPY where that is possible."""
        if conn is not None and _are_celery_tasks(jobs):
            refusable = savepoints.can_be_refused(jobs)
            added = await self._fetch_on(conn, "enqueue_celery_many.sql", _celery_jobs(jobs), refusable=refusable)
            return list(map(_enqueued, added))
        if _are_celery_tasks(jobs):
            rows = await (await self._database()).fetch(self._sql("enqueue_celery_many.sql"), *_celery_jobs(jobs))
            return list(map(_enqueued, rows))
        if conn is None:
            async with (await self._database()).acquire() as own:
                return await self.enqueue_many(jobs, conn=own)
        add = partial(bulk.copy_on, conn, jobs, schema=self._schema())
        return await savepoints.contain(conn, add, needed=savepoints.can_be_refused(jobs))

    async def enqueue_batch(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """Adds jobs as one batch. Without `conn`, an empty batch is closed at once."""
        if conn is None:
            async with (await self._database()).transaction() as own:
                added = await batches.add_on(own, jobs, then=then, schema=self._schema())
            if not added.jobs:
                await (await self.asked()).close_batches([added.id])
            return added
        add = partial(batches.add_on, conn, jobs, then=then, schema=self._schema())
        return await savepoints.contain(conn, add, needed=savepoints.can_be_refused([*jobs, then]))

    def enqueue_sync(self, job: NewJob, *, conn: Any) -> Enqueued:
        """Adds one job, in the transaction of a synchronous connection or in a new one."""
        if conn is not None:
            name, args = enqueue_statement(job)
            return _enqueued(self._fetch_on_sync(conn, name, args, refusable=savepoints.can_be_refused([job]))[0])
        if not may_run_directly():
            return self.wait_for(lambda: self.enqueue(job, conn=None))
        name, args = statement_for(job)
        try:
            rows = self._fetch_directly(self._sql(name), args)
        except Exception as error:
            self._raise_refusal(error)
            raise
        return self.wait_for(lambda: self._enqueue_and_count(job)) if rows is None else _enqueued(rows[0])

    def _raise_refusal(self, error: Exception) -> None:
        """Raises Rota's error for what only the database can find, such as an unknown job in `after`."""
        if is_data_error(error) and (refusal := adapters.translate_error(error, schema=self._schema())):
            raise refusal from error

    async def _enqueue_and_count(self, job: NewJob) -> Enqueued:
        database = await self._database()
        enqueued = await self._enqueue_in_pool(database, job)
        self._bursts.get().count(database)
        return enqueued

    async def _enqueue_in_pool(self, database: Database, job: NewJob) -> Enqueued:
        may_insert = self._may_insert and not database.proxied
        name, args = statement_for(job) if may_insert else enqueue_statement(job)
        try:
            rows = await database.fetch(self._sql(name), *args)
        except DatabaseError as error:
            if not (may_insert and is_denied(error)):
                raise
            self._may_insert = False
            return await self._enqueue_in_pool(database, job)
        except Exception as error:
            self._raise_refusal(error)
            raise
        return _enqueued(rows[0])

    def fetch_sync(self, text: str, args: Sequence[Any]) -> list[Any]:
        """Runs an adapter's statement. It uses a direct connection, but never opens one."""
        if may_run_directly() and (rows := self._fetch_directly(text, args)) is not None:
            return rows

        async def in_pool() -> list[Any]:
            return await (await self._database()).fetch(text, *args)

        return self.wait_for(in_pool)

    def _fetch_directly(self, text: str, args: Sequence[Any]) -> list[Any] | None:
        with sync_bridge.running_loop() as loop:
            bursts = self._bursts.of(loop)
            return None if bursts is None else bursts.fetch(text, args)

    def connect_directly(self, pool: Callable[[], Database]) -> None:
        """Opens a direct connection without waiting for a burst, unless the shared event loop has connected before.

        Args:
            pool: Returns the pool of the running event loop, without opening it.
        """

        async def connect() -> None:
            await self._bursts.get().open_first(pool())

        if may_run_directly():
            with sync_bridge.running_loop() as loop:
                if self._bursts.of(loop) is None:
                    self.wait_for(connect)

    def enqueue_many_sync(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """The synchronous version of `enqueue_many`."""
        if conn is None and _are_celery_tasks(jobs):
            return list(map(_enqueued, self.fetch_sync(self._sql("enqueue_celery_many.sql"), _celery_jobs(jobs))))
        if conn is None:
            return self.wait_for(lambda: self.enqueue_many(jobs, conn=None))
        add = partial(bulk.add_on_sync, conn, jobs, schema=self._schema())
        return savepoints.contain_sync(conn, add, needed=savepoints.can_be_refused(jobs))

    def enqueue_batch_sync(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """The synchronous version of `enqueue_batch`."""
        if conn is None:
            return self.wait_for(lambda: self.enqueue_batch(jobs, then=then, conn=None))
        add = partial(batches.add_on_sync, conn, jobs, then=then, schema=self._schema())
        return savepoints.contain_sync(conn, add, needed=savepoints.can_be_refused([*jobs, then]))

    async def once(self, request: Request, call: RecordedCall, *, conn: Any) -> Reply:
        """Makes and records a request between steps, in the caller's transaction or in a new one."""
        if conn is None:
            async with (await self._database()).transaction() as own:
                with savepoints.covered(own):
                    return await self.once(request, call, conn=own)
        make = partial(recorded_calls.once_on, self, request, call, conn=conn, schema=self._schema())
        return await savepoints.contain(conn, make, needed=_can_be_refused(request))

    def once_sync(self, request: Request, call: RecordedCall, *, conn: Any) -> Reply:
        """The synchronous version of `once`."""
        if conn is None:
            return self.wait_for(lambda: self.once(request, call, conn=None))
        make = partial(recorded_calls.once_on_sync, self, request, call, conn=conn, schema=self._schema())
        return savepoints.contain_sync(conn, make, needed=_can_be_refused(request))

    async def end_sleeps(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """Ends sleeps, in the caller's transaction or in a new one."""
        if conn is None:
            return await (await self.asked()).steps.end_sleeps(job_id, name)
        return await steps.end_sleeps_on(conn, job_id, name, schema=self._schema())

    def end_sleeps_sync(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """The synchronous version of `end_sleeps`."""
        if conn is None:
            return self.wait_for(lambda: self.end_sleeps(job_id, name, conn=None))
        return steps.end_sleeps_on_sync(conn, job_id, name, schema=self._schema())

    async def signal(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """Sends a signal, in the caller's transaction or in a new one."""
        if conn is None:
            return await (await self.asked()).steps.signal(job_id, name, value)
        return await steps.signal_on(conn, job_id, name, value, schema=self._schema())

    def signal_sync(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """The synchronous version of `signal`."""
        if conn is None:
            return self.wait_for(lambda: self.signal(job_id, name, value, conn=None))
        return steps.signal_on_sync(conn, job_id, name, value, schema=self._schema())

    async def send(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """Sends a message, in the caller's transaction or in a new one."""
        if conn is None:
            return await (await self.asked()).steps.send(job_id, name, value, key)
        return await steps.send_on(conn, job_id, name, value, key, schema=self._schema())

    def send_sync(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """The synchronous version of `send`."""
        if conn is None:
            return self.wait_for(lambda: self.send(job_id, name, value, key, conn=None))
        return steps.send_on_sync(conn, job_id, name, value, key, schema=self._schema())

    async def find(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """Returns the job that holds a key. With `conn`, that may be one that its transaction has enqueued."""
        if conn is None:
            return await (await self.asked()).find(key)
        return await steps.find_on(conn, key, schema=self._schema())

    def find_sync(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """The synchronous version of `find`."""
        if conn is None:
            return self.wait_for(lambda: self.find(key, conn=None))
        return steps.find_on_sync(conn, key, schema=self._schema())

    async def schedules(self, request: ScheduleRequest, *, conn: Any) -> list[ScheduleRow]:
        """Reads or changes stored schedules, in the caller's transaction or in a new one."""
        if conn is None:
            return await (await self.asked()).schedules.apply(request)
        if adapters.is_sync(conn):
            raise EnqueueError("This connection is synchronous. Use app.sync.schedules with it, without await.")
        name, args = schedule_statement(request)
        return schedule_rows(await self._fetch_on(conn, name, args, refusable=_can_be_refused(request)))

    def schedules_sync(self, request: ScheduleRequest, *, conn: Any) -> list[ScheduleRow]:
        """The synchronous version of `schedules`."""
        if conn is None:
            return self.wait_for(lambda: self.schedules(request, conn=None))
        if adapters.is_async(conn):
            raise EnqueueError("This connection is asynchronous. Use app.schedules with it, and await the call.")
        name, args = schedule_statement(request)
        return schedule_rows(self._fetch_on_sync(conn, name, args, refusable=_can_be_refused(request)))

    def _sql(self, name: str) -> str:
        return queue_sql(name, self._schema())


def check_no_running_loop(instead: str = "await app.result(…)") -> None:
    """Raises `RotaError` if waiting for a result in this thread would block an event loop."""
    if in_event_loop():
        raise RotaError(f"An event loop runs in this thread: use `{instead}`, which does not block it.")


def _can_be_refused(request: Request | ScheduleRequest) -> bool:
    if isinstance(request, Enqueue):
        return savepoints.can_be_refused([*request.jobs, request.then])
    # Only the database knows the state of a receiver, its own time zones, and the holder of a run's key.
    return isinstance(request, Send | SetSchedule | RunSchedule)


def _are_celery_tasks(jobs: Sequence[NewJob]) -> bool:
    return bool(jobs) and jobs[0]._execution_id is not None


def _celery_jobs(jobs: Sequence[NewJob]) -> tuple[Any, ...]:
    """Returns the parameters of enqueue_celery_many.sql."""
    return *many_jobs(jobs), [as_revoked(job.trace) for job in jobs]


def _enqueued(row: adapters.Row) -> Enqueued:
    return Enqueued(JobId(row["id"]), row["created"])
