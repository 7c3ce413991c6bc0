"""The backend of an app with several databases: it sends each call to one of them, or refuses to guess."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, cast

from rota.errors import BatchNotFound, DatabaseAway, EnqueueError, JobNotFound, RotaError, SettingsError
from rota.io.logs.log import get_logger
from rota.io.postgres import served
from rota.io.postgres.shortage import StartWait
from rota.model.ids import BatchId, JobId
from rota.queue import outcomes
from rota.queue.client.io import joining
from rota.queue.client.io.backend import READ_STREAM, DatabaseBackend, check_no_running_loop
from rota.queue.client.io.database_client import DatabaseClient
from rota.queue.client.io.results import Decode
from rota.queue.job import Dedupe, Enqueued, EnqueuedBatch, FoundJob, NewJob
from rota.settings import Settings
from rota.settings.databases import NAME, check_name, not_selected, selected
lazy from rota.interfaces.commands import QueuePosition
lazy from rota.io import sync_bridge
lazy from rota.queue.client.io import adapters
lazy from rota.queue.client.io.named_backend import NamedBackend
lazy from rota.queue.client.io.streams import NextItems
lazy from rota.queue.client.io.watching import NextChange
lazy from rota.queue.io.store import Store
lazy from rota.queue.monitor.waits import Waiting
lazy from rota.queue.recorded_calls import Emit, RecordedCall, Reply, Request, Send
lazy from rota.queue.schedules import ScheduleRequest, ScheduleRow
lazy from rota.queue.steps import Step
lazy from rota.queue.streams import StoredItem

OTHERS_WAIT_S: Final = 0.25
"""How long a successful search lets the other databases answer. Cancelling a query costs a new connection."""

log: Final = get_logger("rota.databases")


def _only[Name: str | None](names: set[Name]) -> Name:
    if len(names) > 1:
        raise EnqueueError(
            f"These jobs belong to several databases ({', '.join(sorted(map(str, names)))}), so they cannot be "
            "added atomically. Enqueue the jobs of each database in a call of their own."
        )
    return names.pop()


class Router:
    """A `Backend` over the databases of an app.

    Args:
        settings: Returns the app's settings.
        decode: Converts a stored result.
        start_wait: Lets a job wait while a server is at its connection limit.

    Attributes:
        unnamed: The client for the setting `dsn`. It also runs statements on a caller's connection that may lead to
            any database, which needs only the name of the schema.
        database_of: The application's function from a tenant to the name of its database, if it has one.
    """

    def __init__(self, settings: Callable[[], Settings], *, decode: Decode, start_wait: StartWait) -> None:
        self._settings = settings
        self._new_client = partial(DatabaseClient, settings=settings, decode=decode, start_wait=start_wait)
        self._clients: dict[str, DatabaseClient] = {}
        self._has_warned = False
        self._inherited: str | None = None
        self._cancelled: set[asyncio.Task[Any]] = set()
        self.unnamed = self._new_client(None)
        self.database_of: Callable[[str], str] | None = None

    # Choosing a database

    def resolve(self, name: str) -> str | None:
        """Checks a name from the program's code, and returns it. Returns None if the only database has no name.

        Raises:
            SettingsError: No database has this name.
        """
        databases = self._settings().databases
        if not databases and isinstance(name, str) and NAME.fullmatch(name):
            self._warn_of_one_database()
            return None
        return check_name(name, databases)

    def _warn_of_one_database(self) -> None:
        # This is normal in development. In production, the variables of the named databases are probably missing.
        if not self._has_warned:
            self._has_warned = True
            log.warning("no database has a name, so all tenants and names use the same one")

    def client(self, name: str | None) -> DatabaseClient:
        """Returns the client of a database. Raises `SettingsError` for an unknown name."""
        if name is None:
            return self.unnamed
        if name not in self._clients:
            settings = self._settings()
            settings._check_databases()
            client = self._new_client(check_name(name, settings.databases))
            # Threads that arrive here together must get the same client.
            self._clients.setdefault(name, client)
        return self._clients[name]

    def default(self) -> str | None:
        """Returns the database of the running job, or else the one that the settings select, or else None."""
        settings, own = self._settings(), served.name()
        return own if own in settings.databases else selected(settings.database, settings.databases)

    def home_of(self, tenant: str | None) -> str | None:
        """Returns the database that the application's function gives for a tenant, if there are named ones."""
        if tenant is None or self.database_of is None:
            return None
        if not self._settings().databases:
            self._warn_of_one_database()
            return None
        source = f" from @app.tenant_database for the tenant {tenant!r}"
        return check_name(self.database_of(tenant), self._settings().databases, source=source)

    def inheriting(self, tenant: str | None) -> Router:
        """Returns a router that keeps this tenant's jobs with the running job, which may wait for them."""
        router = copy.copy(self)
        router._inherited = tenant
        return router

    def name_for(self, tenant: str | None = None) -> str | None:
        """Returns the database for a call about this tenant, or None if the app's only database has no name.

        Raises:
            SettingsError: Nothing decides between the databases, or the deciding name is unknown.
        """
        name = (tenant == self._inherited and self.default()) or self.home_of(tenant) or self.default()
        if name is None and (databases := self._settings().databases):
            by_tenant = "declare @app.tenant_database" if self.database_of is None else "pass tenant="
            raise SettingsError(
                f"{not_selected(databases)} In code, use app.on(name) or task.using(database=name), pass conn=, "
                f"or {by_tenant}."
            )
        return name

    def name_for_all(self, jobs: Iterable[NewJob]) -> str | None:
        """Like `name_for`, for jobs that are added together. Raises `EnqueueError` if their databases differ."""
        names = {self.name_for(tenant) for tenant in {job.tenant for job in jobs} or {None}}
        return _only(names)

    def name_on_conn(self, tenants: Iterable[str | None]) -> str | None:
        """Returns the database to which the `conn` of a call about these tenants must lead, or None for any."""
        if self.database_of is None:
            return None
        running, names = outcomes.CONTEXT.get(), set()
        for tenant in set(tenants):
            try:
                home = self.home_of(tenant or None)
            except Exception:  # noqa: S112 - the caller's transaction may be creating this tenant
                continue
            # The jobs of a tenant that is moving finish where they are.
            is_moving = running is not None and running.job.tenant == tenant and home != self.default()
            if home is not None and not is_moving:
                names.add(home)
        return _only(names) if names else None

    def checker(self, name: str | None) -> NamedBackend | None:
        """Returns the backend that checks whether a `conn` leads to this database, if it has a name."""
        return None if name is None else cast("NamedBackend", self.client(name).backend)

    def _backend_for(self, jobs: Iterable[NewJob], conn: Any) -> DatabaseBackend:
        name = self.name_for_all(jobs) if conn is None else self.name_on_conn(job.tenant for job in jobs)
        return self.client(name).backend

    def _batch_backend(self, jobs: Sequence[NewJob], then: NewJob | None, conn: Any) -> DatabaseBackend:
        # A follow-up without a tenant of its own stays with its batch.
        return self._backend_for(
            jobs if then is None or then.tenant in (None, self._inherited) else [*jobs, then], conn
        )

    def _schedule_backend(self, request: ScheduleRequest, conn: Any) -> DatabaseBackend:
        name = self.name_for(request.tenant or None) if conn is None else self.name_on_conn([request.tenant])
        return self.client(name).backend

    # Finding a job

    def backends(self) -> list[DatabaseBackend]:
        """Returns the backend of each database."""
        return [self.client(name).backend for name in self._settings().databases] or [self.unnamed.backend]

    async def with_job(self, job_id: JobId) -> DatabaseBackend:
        """Returns the backend of the database that has this job, or any backend if none has it."""

        async def has_job(store: Store) -> bool:
            return bool(await store.show(job_id))

        return await self._find(has_job)

    async def check_conn(self, job_id: JobId, conn: Any) -> None:
        """Raises `EnqueueError` if a job that `conn` has not found is in another database than the connection's.

        With a synchronous connection, it blocks.
        """
        if adapters.is_sync(conn):
            self._check_conn_sync(job_id, conn)
        elif len(self._settings().databases) > 1 and (home := await self._home_of_job(job_id)):
            await home.check(conn)

    def _check_conn_sync(self, job_id: JobId, conn: Any) -> None:
        if len(self._settings().databases) > 1 and (home := self.wait_for(lambda: self._home_of_job(job_id))):
            home.check_sync(conn)

    async def _home_of_job(self, job_id: JobId) -> NamedBackend | None:
        backend = await self.with_job(job_id)
        return cast("NamedBackend", backend) if await (await backend.asked()).show(job_id) else None

    async def _to_job[T](self, job_id: JobId, conn: Any, call: Callable[[DatabaseBackend], Awaitable[T]]) -> T:
        """Makes a call about a job in the database of `conn`, or without one in that of the job."""
        if conn is None:
            return await call(await self.with_job(job_id))
        try:
            return await call(self.unnamed.backend)
        except JobNotFound:
            await self.check_conn(job_id, conn)
            raise

    def _to_job_sync[T](self, job_id: JobId, conn: Any, call: Callable[[DatabaseBackend], T]) -> T:
        try:
            return call(self.unnamed.backend)
        except JobNotFound:
            self._check_conn_sync(job_id, conn)
            raise

    async def with_batch(self, batch_id: BatchId) -> DatabaseBackend:
        """Returns the backend of the database that has this batch, or any backend if none has it."""

        async def has_batch(store: Store) -> bool:
            try:
                await store.batch(batch_id)
            except BatchNotFound:
                return False
            return True

        return await self._find(has_batch)

    async def _find(self, is_there: Callable[[Store], Awaitable[bool]]) -> DatabaseBackend:
        """Queries all databases at once, so that one that is down hardly delays the search for a job of another."""
        backends = self.backends()
        if len(backends) == 1:
            return backends[0]
        if joining.is_joining():
            for backend in backends:
                with suppress(joining.NotJoined):
                    if await is_there(await backend.asked()):
                        return backend
            return await joining.apart(lambda: self._find(is_there))

        async def query(backend: DatabaseBackend) -> DatabaseBackend | RotaError | None:
            try:
                return backend if await is_there(await backend.asked()) else None
            except RotaError as error:
                return error

        queries, failure = [asyncio.create_task(query(backend)) for backend in backends], None
        try:
            for answered in asyncio.as_completed(queries):
                if isinstance(answer := await answered, DatabaseBackend):
                    await asyncio.wait(queries, timeout=OTHERS_WAIT_S)
                    return answer
                failure = failure or answer
        finally:
            for task in queries:
                # It is not awaited: giving up a connection to a server that does not answer takes seconds.
                if task.cancel():
                    self._cancelled.add(task)
                    task.add_done_callback(self._cancelled.discard)
        if failure is not None:
            raise failure
        return backends[0]

    # The methods of `Backend`

    async def start(self) -> None:
        """Starts the default database. Without one it starts all, and fails for an outage only if all are down."""
        default, names = self.default(), list(self._settings().databases)
        if default is not None or not names:
            await self.client(default).backend.start()
            return
        results = await asyncio.gather(*(self.client(name).backend.start() for name in names), return_exceptions=True)
        failures = {name: result for name, result in zip(names, results, strict=True) if result is not None}
        for name, failure in failures.items():
            if not isinstance(failure, DatabaseAway) or len(failures) == len(names):
                raise failure
            log.warning("one of the databases is unavailable", database=name, error=str(failure))

    async def stop(self) -> None:
        """Closes the connections of the running event loop to all databases."""
        for client in (self.unnamed, *self._clients.values()):
            await client.stop()

    async def asked(self) -> Store:
        """Returns the store of the default database."""
        return await self.client(self.name_for()).backend.asked()

    def wait_for[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Runs the coroutine on the event loop that all synchronous callers share."""
        # An embedded database stops when the thread that started it exits, so start it in the caller's thread.
        for name in self._settings().databases or [None]:
            self.client(name).target()
        return sync_bridge.wait_for(work())

    async def position(self, job_id: JobId) -> QueuePosition | None:
        """Returns the position of a job in any database."""
        return await (await self.with_job(job_id)).position(job_id)

    async def waits(self, job_id: JobId) -> list[Waiting]:
        """Returns what a job in any database waits for."""
        return await (await self.with_job(job_id)).waits(job_id)

    async def steps(self, job_id: JobId) -> list[Step]:
        """Returns the steps of a job in any database."""
        return await (await self.with_job(job_id)).steps(job_id)

    async def stream(self, job_id: JobId) -> NextItems:
        """Returns the function that waits for the next items of a job in any database."""
        return await (await self.with_job(job_id)).stream(job_id)

    def stream_sync(self, job_id: JobId) -> Callable[[int], list[StoredItem]]:
        """The synchronous version of `stream`."""
        check_no_running_loop(READ_STREAM)
        return self.wait_for(lambda: self.with_job(job_id)).stream_sync(job_id)

    async def watch(self, job_id: JobId) -> NextChange:
        """Returns the function that waits for the next change of a job in any database."""
        return await (await self.with_job(job_id)).watch(job_id)

    async def result(self, job_id: JobId, *, timeout_s: float | None) -> Any:
        """Waits for a job in any database to end."""
        return await (await self.with_result(job_id)).result(job_id, timeout_s=timeout_s)

    async def with_result(self, job_id: JobId) -> DatabaseBackend:
        """Like `with_job`, also for a deleted job whose outcome is kept."""

        async def has_result(store: Store) -> bool:
            return bool(await store.results([job_id]))

        return await self._find(has_result)

    def result_sync(self, job_id: JobId, *, timeout_s: float | None) -> Any:
        """The synchronous version of `result`."""
        check_no_running_loop()
        return self.wait_for(lambda: self.result(job_id, timeout_s=timeout_s))

    async def enqueue(self, job: NewJob, *, conn: Any) -> Enqueued:
        """Adds one job."""
        return await self._backend_for([job], conn).enqueue(job, conn=conn)

    async def enqueue_many(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """Adds jobs that belong to one database."""
        return await self._backend_for(jobs, conn).enqueue_many(jobs, conn=conn)

    async def enqueue_batch(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """Adds jobs that belong to one database, as one batch."""
        return await self._batch_backend(jobs, then, conn).enqueue_batch(jobs, then=then, conn=conn)

    def enqueue_sync(self, job: NewJob, *, conn: Any) -> Enqueued:
        """The synchronous version of `enqueue`."""
        return self._backend_for([job], conn).enqueue_sync(job, conn=conn)

    def enqueue_many_sync(self, jobs: Sequence[NewJob], *, conn: Any) -> list[Enqueued]:
        """The synchronous version of `enqueue_many`."""
        return self._backend_for(jobs, conn).enqueue_many_sync(jobs, conn=conn)

    def enqueue_batch_sync(self, jobs: Sequence[NewJob], *, then: NewJob | None, conn: Any) -> EnqueuedBatch:
        """The synchronous version of `enqueue_batch`."""
        return self._batch_backend(jobs, then, conn).enqueue_batch_sync(jobs, then=then, conn=conn)

    async def once(self, request: Request, call: RecordedCall, *, conn: Any) -> Reply:
        """Makes and records a request between steps, in the database to which the request itself goes."""
        if isinstance(request, Emit):
            return await self._backend_for([], conn).once(request, call, conn=conn)
        if not isinstance(request, Send):
            return await self._batch_backend(request.jobs, request.then, conn).once(request, call, conn=conn)
        return await self._to_job(request.job_id, conn, lambda backend: backend.once(request, call, conn=conn))

    def once_sync(self, request: Request, call: RecordedCall, *, conn: Any) -> Reply:
        """The synchronous version of `once`."""
        if isinstance(request, Emit):
            return self._backend_for([], conn).once_sync(request, call, conn=conn)
        if not isinstance(request, Send):
            return self._batch_backend(request.jobs, request.then, conn).once_sync(request, call, conn=conn)
        if conn is None:
            return self.wait_for(lambda: self.once(request, call, conn=None))
        return self._to_job_sync(request.job_id, conn, lambda backend: backend.once_sync(request, call, conn=conn))

    async def end_sleeps(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """Ends the sleeps of a job in any database, or in that of `conn`."""
        return await self._to_job(job_id, conn, lambda backend: backend.end_sleeps(job_id, name, conn=conn))

    def end_sleeps_sync(self, job_id: JobId, name: str | None, *, conn: Any) -> bool:
        """The synchronous version of `end_sleeps`."""
        if conn is None:
            return self.wait_for(lambda: self.end_sleeps(job_id, name, conn=None))
        return self._to_job_sync(job_id, conn, lambda backend: backend.end_sleeps_sync(job_id, name, conn=conn))

    async def signal(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """Sends a signal to a job in any database, or in that of `conn`."""
        return await self._to_job(job_id, conn, lambda backend: backend.signal(job_id, name, value, conn=conn))

    def signal_sync(self, job_id: JobId, name: str, value: str, *, conn: Any) -> bool:
        """The synchronous version of `signal`."""
        if conn is None:
            return self.wait_for(lambda: self.signal(job_id, name, value, conn=None))
        return self._to_job_sync(job_id, conn, lambda backend: backend.signal_sync(job_id, name, value, conn=conn))

    async def send(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """Sends a message to a job in any database, or in that of `conn`."""
        return await self._to_job(job_id, conn, lambda backend: backend.send(job_id, name, value, key, conn=conn))

    def send_sync(self, job_id: JobId, name: str, value: str, key: str | None, *, conn: Any) -> bool:
        """The synchronous version of `send`."""
        if conn is None:
            return self.wait_for(lambda: self.send(job_id, name, value, key, conn=None))
        return self._to_job_sync(job_id, conn, lambda backend: backend.send_sync(job_id, name, value, key, conn=conn))

    async def schedules(self, request: ScheduleRequest, *, conn: Any) -> list[ScheduleRow]:
        """Reads or changes schedules in the database of `conn`, or else in that of their tenant."""
        return await self._schedule_backend(request, conn).schedules(request, conn=conn)

    def schedules_sync(self, request: ScheduleRequest, *, conn: Any) -> list[ScheduleRow]:
        """The synchronous version of `schedules`."""
        return self._schedule_backend(request, conn).schedules_sync(request, conn=conn)

    async def find(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """Returns the job that holds a key in the database of `conn`, or else in any database.

        Each database has its own keys, so all of them must answer. Raises `SettingsError` if several have the key.
        """
        names = list(self._settings().databases)
        if conn is not None or not names:
            return await self.unnamed.backend.find(key, conn=conn)
        searches = [partial(self.client(name).backend.find, key, conn=None) for name in names]
        if joining.is_joining():
            jobs = [await _joined_or_apart(search) for search in searches]
        else:
            jobs = await asyncio.gather(*(search() for search in searches))
        found = {name: job for name, job in zip(names, jobs, strict=True) if job is not None}
        if len(set(found.values())) > 1:
            raise SettingsError(
                f"Jobs of several databases hold the key {key.key!r} ({', '.join(found)}). Select one with "
                "app.on(name), or include the tenant in the key."
            )
        return next(iter(found.values()), None)

    def find_sync(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """The synchronous version of `find`."""
        if conn is None:
            return self.wait_for(lambda: self.find(key, conn=None))
        return self.unnamed.backend.find_sync(key, conn=conn)


async def _joined_or_apart[T](work: joining.Work[T]) -> T:
    try:
        return await work()
    except joining.NotJoined:
        return await joining.apart(work)
