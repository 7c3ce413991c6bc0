"""`App`, the object that a program uses to declare handlers, enqueue jobs and create workers.

Clients and drivers are imported lazily, so that creating an app and declaring tasks is quick.
"""

import inspect
import sys
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from contextvars import copy_context
from dataclasses import replace
from datetime import datetime, timedelta
from functools import cached_property, partial, wraps
from typing import Any, Concatenate, Self, Unpack, cast, overload
from uuid import UUID, uuid4

from rota.app.declarations import Declarations, KindOrHandler
from rota.errors import DatabaseError, EnqueueError, SettingsError
from rota.formats.durations import Duration, to_seconds
from rota.io import at_exit, tracing  # noqa: F401 - `at_exit` must precede the program's exit hooks
from rota.io.postgres import framework, served
from rota.model.ids import BatchId, JobId
from rota.queue.arguments.validation import checked_option
from rota.queue.batch_results import BatchResult, check_limit
from rota.queue.client.io import joining
from rota.queue.conditions import checked_hold
from rota.queue.job import ENDED, BatchStatus, Dedupe, Enqueued, EnqueuedBatch, JobRow, NewJob, State
from rota.queue.new_job import (
    NO_TENANT,
    JobOptions,
    batch_id_of,
    batch_with_tasks,
    checked,
    checked_start,
    following,
    inheriting,
    job_id_of,
    key_of,
    with_task,
    with_tasks,
)
from rota.queue.payloads.codec import check_text
from rota.reflection.lazy_attribute import lazy_attribute
from rota.settings import Settings
from rota.worker.handlers.handler_types import KindFor, PayloadFor
from rota.worker.handlers.job_options import KindOptions, check_defaults
from rota.worker.io.execution.current import CURRENT, call_fields, start_connection_wait, tenant_or_inherited
from rota.worker.io.hooks.registry import Hooks
lazy from rota.app.compute_clients import ComputeClients
lazy from rota.app.worker_setup import new_worker
lazy from rota.interfaces.commands import Args, Completed, ExecServers, Options, QueuePosition, Run, Stdin, call_of
lazy from rota.interfaces.compute import PolicyFunction
lazy from rota.interfaces.opening import enter_workspace, session_request
lazy from rota.interfaces.sessions import Session, SessionOptions, Sessions
lazy from rota.interfaces.sessions import Target as RunnerTarget
lazy from rota.interfaces.workspaces import WORKSPACE_JOB_TYPE, Workspace, WorkspaceOptions
lazy from rota.io import waiting
lazy from rota.io.actor import current_actor
lazy from rota.io.posix_only import require_posix
lazy from rota.io.postgres.database import Database, Target
lazy from rota.io.run_command import run_buffered
lazy from rota.io.without_loop import without_loop
lazy from rota.objects.io.client import Objects, SyncObjects
lazy from rota.queue.arguments.signals import encode_message, encode_signal, no_holder
lazy from rota.queue.arguments.wakes import checked_sleep_name
lazy from rota.queue.client.io.backend import Backend, DatabaseBackend, JobControl, check_no_running_loop
lazy from rota.queue.client.io.batches import Batch
lazy from rota.queue.client.io.callers_database import CallersDatabase
lazy from rota.queue.client.io.database_client import DatabaseClient
lazy from rota.queue.client.io.joining_backend import JoiningBackend
lazy from rota.queue.client.io.named_backend import NamedBackend
lazy from rota.queue.client.io.results import not_found
lazy from rota.queue.client.io.routing import Router
lazy from rota.queue.client.io.streams import NextItems, read_stream, read_stream_sync
lazy from rota.queue.client.io.watching import NextChange, watch, watch_sync
lazy from rota.queue.io.batch_results import read_results
lazy from rota.queue.io.statements import queue_statements
lazy from rota.queue.io.store import Store
lazy from rota.queue.key_sharing import id_for_tenant, other_task_problem, own_result
lazy from rota.queue.monitor.io.queries import MonitorQueries
lazy from rota.queue.monitor.io.recorder import StatsRecorder
lazy from rota.queue.monitor.overview import Viewer
lazy from rota.queue.monitor.waits import Waiting, is_deferred
lazy from rota.queue.pause import Pause, PauseScope
lazy from rota.queue.pause import check as check_pause
lazy from rota.queue.status import JobStatus, StepStatus, status_of, step_status_of
lazy from rota.queue.streams import StreamItem, checked_offset
lazy from rota.tasks.io.jobs import Jobs, SyncJobs
lazy from rota.tasks.io.schedules import Schedules, SyncSchedules
lazy from rota.webhooks.io.client import SyncWebhooks, Webhooks
lazy from rota.webhooks.io.kind import is_configured
lazy from rota.worker.handlers.handler import Handler
lazy from rota.worker.io.execution.batch_polls import note_poll
lazy from rota.worker.io.hooks.backend import MiddlewareBackend
lazy from rota.worker.io.hooks.recording import RecordingBackend
lazy from rota.worker.io.worker import Worker

Then = NewJob | tuple[KindOrHandler, Any]
"""The follow-up job of a batch: the result of `app.new`, or a `(task, payload)` tuple."""


class App(Declarations):
    """A program's tasks and its job queue.

    ```python
    app = rota.App()


    @app.task(limit=4)
    def thumbnail(path: str) -> None: ...


    thumbnail.enqueue("a.mp4")
    ```

    An app opens connections when it first needs them, so calling `start` is optional. `start` and `stop` may be called
    repeatedly and in any order, and `async with app:` calls both. Any thread, event loop or forked process may use the
    same app: each event loop gets its own connections, which are closed when the loop ends.

    Args:
        dsn: The database, as a URL or a `key=value` string. `embedded:FOLDER` runs an embedded PostgreSQL from that
            folder. The default is the setting `dsn`.
        schema: The PostgreSQL schema that holds Rota's tables. The default is the setting `schema`.
        settings: The complete settings. By default they are loaded from `rota.toml` and the environment on first use.
        defaults: Options of `job` for all tasks, including scheduled ones, such as `{"timeout_s": 300}`. A task's
            own options override them, also with None.
        qualified_names: Puts the module before the function's name in a task's default name, as in
            `shop.mail.send`.

    Attributes:
        sync: Blocking versions of the methods, for code without asyncio: `app.sync.enqueue(...)`.
    """

    def __init__(
        self,
        *,
        dsn: str | None = None,
        schema: str | None = None,
        settings: Settings | None = None,
        defaults: KindOptions | None = None,
        qualified_names: bool = False,
    ) -> None:
        super().__init__({"dsn": dsn, "schema": schema}, settings)
        self._defaults, self._qualified_names = dict(defaults or {}), qualified_names
        check_defaults(self._defaults)
        self._registry.check_tenant = self._check_follow_up
        self._registry.app_of = lambda _kind: self
        self._replacement: Backend | None = None
        self._compute_policy: PolicyFunction | None = None
        self._by_name: dict[str, App] = {}
        self.sync = SyncApp(self)

    # The clients, each created on first use

    @lazy_attribute
    def _router(self) -> Router:
        return Router(lambda: self.settings, decode=self._registry.decode_result, start_wait=start_connection_wait)

    @lazy_attribute
    def _database_backend(self) -> DatabaseBackend:
        return self._router.unnamed.backend

    @lazy_attribute
    def _compute(self) -> ComputeClients:
        return ComputeClients(lambda: self.settings, lambda: self._compute_policy)

    @cached_property
    def jobs(self) -> Jobs:
        """Lists, counts, retries and cancels jobs by a filter: `await app.jobs.list(...)`."""
        return Jobs(self)

    @cached_property
    def objects(self) -> Objects:
        """Uploads and downloads files of the object store: `await app.objects.put(...)`."""
        return Objects(lambda: self.settings)

    @cached_property
    def schedules(self) -> Schedules:
        """Manages the schedules that are stored in the database: `await app.schedules.set(...)`."""
        return Schedules(self)

    @cached_property
    def webhooks(self) -> Webhooks:
        """Manages webhook targets and emits events: `await app.webhooks.emit(...)`."""
        return Webhooks(
            self._database,
            lambda: self.settings,
            of_tenant=lambda t: self._at_home(t).webhooks,
            replays=self._event_replays,
            is_in_memory=lambda: self._is_in_memory,
            checker=self._checker,
        )

    # Commands on exec servers

    @property
    def _exec_servers(self) -> ExecServers:
        """The client for the exec servers, in the running event loop. It connects on first use.

        Raises:
            SettingsError: The setting `exec_addresses` is missing or invalid.
        """
        return self._compute.exec_servers.get()

    def use_exec_servers(self, servers: ExecServers | None) -> ExecServers | None:
        """Replaces the client for the exec servers, for example with a fake in tests.

        Args:
            servers: The replacement. None restores the exec servers of the settings.

        Returns:
            The previous replacement, or None.
        """
        return self._compute.exec_servers.replace(servers)

    def exec(
        self, service: str, args: Args = (), *, stdin: Stdin | None = None, **options: Unpack[Options]
    ) -> AbstractAsyncContextManager[Run]:
        """Runs a declared command on an exec server, outside any job. The arguments are those of `Context.exec`."""
        options["tenant"] = tenant_or_inherited(options.get("tenant"))
        return self._exec_servers.exec(call_of(service, args, stdin, **call_fields(), **options))

    async def run(
        self, service: str, args: Args = (), *, input: Stdin | None = None, **options: Unpack[Options]
    ) -> Completed:
        """Runs a command on an exec server and collects its output in memory, outside any job.

        The arguments are those of `Context.run`. For example: `(await app.run("ocr", input=page)).output`.
        """
        options["tenant"] = tenant_or_inherited(options.get("tenant"))
        call = call_of(service, args, input, **call_fields(), **options)
        return await run_buffered(self._exec_servers, call)

    # Sessions on runners

    @property
    def _sessions(self) -> Sessions:
        """The client that opens sessions on runners, in the running event loop. It connects to the gateway on first
        use.

        Raises:
            GatewayAbsent: No gateway is set.
            SettingsError: A gateway or object store setting is invalid.
        """
        return self._compute.sessions.get()

    def compute_policy[Policy: PolicyFunction](self, function: Policy) -> Policy:
        """Registers the function that returns a tenant's `ComputePolicy`. Use it as a decorator.

        The function is called with the tenant's name each time a session opens, also one that replaces a lost
        workspace. It may be async; a plain function runs in a thread. Registering another function replaces it.

        Raises:
            SettingsError: The argument is not a function.
        """
        if not callable(function):
            raise SettingsError(f"app.compute_policy takes a function that returns a ComputePolicy, not {function!r}.")
        self._compute_policy = function
        return function

    def use_sessions(self, sessions: Sessions | None) -> Sessions | None:
        """Replaces the client that opens sessions, for example with a fake in tests.

        Args:
            sessions: The replacement. None restores the gateway of the settings.

        Returns:
            The previous replacement, or None.
        """
        return self._compute.sessions.replace(sessions)

    def session(
        self,
        job_type: str,
        *,
        target: RunnerTarget | None = None,
        tenant: str | None = None,
        execution_id: str | None = None,
        **options: Unpack[SessionOptions],
    ) -> AbstractAsyncContextManager[Session]:
        """Opens a session on a runner, outside any job.

        No job supervises this session: if the program dies, the session ends when its idle timeout passes, or after 30
        seconds if another session waits for its execution.

        Args:
            job_type: The type of the session, as for `Context.session`.
            target: Whose runners may take the session, as for `Context.session`.
            tenant: The organisation that the session is for. It defaults to the tenant of the running job.
            execution_id: The workflow execution that the session belongs to. An execution can have one open session at
                a time. By default the session gets a new execution.
            **options: The options of `Context.session`.
        """
        tenant = tenant_or_inherited(tenant)
        return self._sessions.session(
            session_request(job_type, target, tenant, execution_id=execution_id or str(uuid4()), **options)
        )

    def workspace(
        self,
        *,
        project: str | None = None,
        template: str = "canvas",
        template_version: str | None = None,
        target: RunnerTarget | None = None,
        tenant: str | None = None,
        execution_id: str | None = None,
        keep_journal: bool = False,
        **options: Unpack[WorkspaceOptions],
    ) -> AbstractAsyncContextManager[Workspace]:
        """Opens a workspace on a runner, outside any job. As with `session`, no job supervises it.

        Args:
            project: The project under whose prefix the journal is stored. It defaults to the tenant.
            template: The name of the project template, as for `Context.workspace`.
            template_version: The version that the template must have.
            target: Whose runners may take the workspace, as for `Context.session`.
            tenant: The organisation that the workspace is for. It defaults to the tenant of the running job.
            execution_id: The workflow execution that the workspace belongs to. By default it gets a new execution.
            keep_journal: Keeps the journal after the block, so that a later block with the same `project` and
                `execution_id` starts with the same files, also in another process.
            **options: The options of `Context.workspace`.
        """
        # A new iteration keeps a restarted program from getting the ended job of its earlier workspace.
        request = session_request(
            WORKSPACE_JOB_TYPE,
            target,
            tenant_or_inherited(tenant),
            execution_id=execution_id or str(uuid4()),
            iteration=uuid4().hex,
            **options,
        )
        return enter_workspace(
            self._sessions,
            request,
            project=project,
            template=template,
            template_version=template_version,
            keep_journal=keep_journal,
        )

    # The queue: one database, one of several, or a replacement in tests

    @property
    def target(self) -> Target:
        """The database that this app connects to. Reading this property starts an embedded database.

        Raises:
            SettingsError: No database is set, or there are several and none is selected.
            EmbeddedError: The embedded PostgreSQL cannot be started.
        """
        return self._client.target()

    async def _database(self) -> Database:
        """Returns the app's connection pool for the running event loop, and opens it on first use.

        Raises:
            DatabaseError: The database is unavailable or cannot be used.
            SettingsError: No database is set or selected, or the queue is in memory.
        """
        if self._replacement is not None:
            raise SettingsError("This app has no database while its queue is in memory.")
        return await self._client.pool()

    @property
    def _client(self) -> DatabaseClient:
        return self._router.client(self._router.name_for())

    @property
    def _backend(self) -> Backend:
        if self._replacement is not None:
            return self._replacement
        return self._router if self.settings.databases or self._router.database_of else self._database_backend

    @property
    def _is_in_memory(self) -> bool:
        return self._replacement is not None

    @property
    def _sender(self) -> Backend | RecordingBackend:
        """The backend for signals, messages and wakes."""
        return self._joining(self._backend) if CURRENT.get() is None else self._recording(self._backend)

    def _joining(self, backend: Backend) -> Backend:
        """Returns the backend with a framework's open transaction as the default `conn`."""
        if self._is_in_memory or joining.transactions() is None:
            return backend
        return cast("Backend", JoiningBackend(backend))

    def _recording(self, backend: Backend) -> RecordingBackend:
        return RecordingBackend(self._joining(backend), backend, self._replacement or self._router)

    def _event_replays(self) -> RecordingBackend | None:
        """Returns what records a task's webhook events."""
        return None if CURRENT.get() is None else self._recording(self._backend)

    async def _store(self) -> Store:
        """Returns the job store, for commands and tests."""
        return Store(await self._database())

    def _use_queue(self, desk: Backend | None) -> Backend:
        """Replaces the queue that this app sends its jobs to, as `rota.testing.in_memory` does.

        While the queue is replaced, the app does not connect to a database.

        Args:
            desk: The backend to use. None restores the database.

        Returns:
            The previous backend.
        """
        previous = self._replacement or self._database_backend
        self._replacement = None if desk is self._database_backend else desk
        return previous

    def tenant_database[Lookup: Callable[[str], str]](self, function: Lookup) -> Lookup:
        """Registers the function that returns the name of a tenant's database. Use it as a decorator.

        A call with `tenant` then goes to that database, and its `conn` must lead there. The function is called for each
        such call, in the caller's thread, so it should not block. Registering another function replaces it.

        Raises:
            SettingsError: The argument is not a plain function.
        """
        if not callable(function) or inspect.iscoroutinefunction(function):
            raise SettingsError("app.tenant_database takes a plain (not async) function from a tenant to a name.")
        self._router.database_of = function
        return function

    def _checker(self, tenant: str | None) -> NamedBackend | None:
        """Returns what checks the `conn` of a call about this tenant, or None if it may lead to any database."""
        return None if self._replacement is not None else self._router.checker(self._router.name_on_conn([tenant]))

    def _joined(self, conn: Any, *, blocking: bool = False, tenant: str | None = None) -> CallersDatabase | None:
        """Returns the database for a call with `conn`. It is None without one, and for the in-memory queue."""
        if conn is None or self._replacement is not None:
            return None
        # `app.sync` passes its own to the coroutines.
        joined = conn
        if not isinstance(joined, CallersDatabase):
            joined = CallersDatabase(conn, schema=self.settings.schema, blocking=blocking)
        joined.checker = self._checker(tenant)
        return joined

    def _wait_for[T](self, method: Callable[..., Coroutine[Any, Any, T]], /, *args: Any, **options: Any) -> T:
        """Runs a method for `app.sync`. In a transaction, it runs in this thread, which owns the connection."""
        if (joined := self._joined(options.get("conn"), blocking=True)) is None:
            return joining.block_on(self._backend.wait_for, method, *args, **options)
        return without_loop(method(*args, **options | {"conn": joined}))

    async def _backend_with(self, job: JobId, conn: Any) -> Backend:
        """Returns the backend on the caller's connection, or else that of the database which has this job."""
        if (joined := self._joined(conn)) is not None:
            return joined.backend()
        return await self._router.with_job(job) if self._backend is self._router else self._backend

    def _may_be_elsewhere(self, conn: Any) -> bool:
        """Returns whether a job that a call does not find on its `conn` may be in another of the app's databases."""
        return conn is not None and self._backend is self._router and len(self.settings.databases) > 1

    async def _check_conn(self, job: JobId, conn: Any) -> None:
        await self._router.check_conn(job, conn.conn if isinstance(conn, CallersDatabase) else conn)

    async def _queue_with(self, *, job: JobId | None = None, batch: BatchId | None = None) -> JobControl:
        """Returns the queue of the database that has this job or batch."""
        backend = self._backend
        if job is not None:
            backend = await self._backend_with(job, None)
        elif backend is self._router and batch is not None:
            backend = await self._router.with_batch(batch)
        return await backend.asked()

    def _check_follow_up(self, tenant: str) -> None:
        """Raises `EnqueueError` if the tenant of a job from `ctx.enqueue` lives in another database than that job."""
        if self._replacement is None and (home := self._router.home_of(tenant)) not in (None, self._router.default()):
            raise EnqueueError(
                f"ctx.enqueue adds a job in the transaction of the running job, but the tenant {tenant!r} lives in "
                f"another database ({home}). Use app.enqueue, or the task's own enqueue."
            )

    # Starting and stopping

    async def start(self) -> None:
        """Connects to the database and checks that its schema matches this version of Rota.

        Call this at startup to find configuration problems early.

        Raises:
            DatabaseError: The database is unavailable or cannot be used.
            SchemaError: Rota's schema is missing or has another version.
            SettingsError: A setting is invalid, or no database is set.
        """
        await self._backend.start()

    async def stop(self) -> None:
        """Closes the connections that were opened in the running event loop, and stops an embedded database."""
        for opened in (self._database_backend, self._compute, vars(self).get("objects"), self._router):
            if opened is not None:
                await opened.stop()

    async def __aenter__(self) -> Self:
        try:
            await self.start()
        except BaseException:
            await self.stop()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    # Several databases

    def on(self, name: str) -> App:
        """Returns this program on one of several databases: `await app.on("eu").enqueue(...)`.

        It has the app's tasks, hooks and methods, and all its calls go to that database, as must a `conn`. If the app's
        only database has no name, as in development, every name leads to it. See docs/operations/several-databases.md.

        Args:
            name: A name from the setting `databases`.

        Raises:
            SettingsError: No database has this name.
        """
        # The tests of a program with several databases need not configure any for the in-memory queue.
        if self._replacement is None or self.settings.databases:
            self._router.resolve(name)
        return self._by_name.get(name) or self._by_name.setdefault(name, _OnDatabase(self, name))

    def _at_home(self, tenant: str | None) -> App:
        """Returns the app for a call about this tenant."""
        name = None if self._replacement is not None else self._router.home_of(tenant)
        return self if name is None else self.on(name)

    # Enqueueing

    def _prepare(self, jobs: list[NewJob]) -> tuple[Backend | MiddlewareBackend, list[NewJob]]:
        """Returns the backend, behind any enqueue middleware and tracing, and the jobs with their tenants."""
        backend, context = self._backend, CURRENT.get()
        running = None if context is None or context.job.tenant is None else context.job
        tenant = None if running is None else running.tenant
        inherits = tenant is not None and any(job.tenant is None for job in jobs)
        if inherits and backend is self._router and self.settings.databases:
            backend = self._router.inheriting(tenant)
        jobs = [inheriting(job, running) if inherits or job.tenant is NO_TENANT else job for job in jobs]
        if context is not None or self._hooks.enqueue_middleware or (tracing.API in sys.modules and tracing.tracer()):
            return MiddlewareBackend(self._recording(backend), self._hooks.enqueue_middleware, self._registry), jobs
        return backend if framework.current.transactions is None else self._joining(backend), jobs

    def _prepare_batch(
        self, jobs: Sequence[NewJob], then: Then | None
    ) -> tuple[Backend | MiddlewareBackend, list[NewJob], NewJob | None]:
        backend, jobs = self._prepare(checked(jobs if then is None else [*jobs, self._follow_up(then)]))
        return (backend, jobs, None) if then is None else (backend, jobs[:-1], following(jobs[-1], jobs))

    async def enqueue[PayloadT](
        self,
        kind: KindFor[PayloadT],
        payload: PayloadFor[PayloadT] = None,
        *,
        conn: Any = None,
        **options: Unpack[JobOptions],
    ) -> Enqueued:
        """Adds one job to the queue.

        Args:
            kind: A task of this app, or a task's name, which may belong to another program. A job from `new` is
                accepted too, with no other argument than `conn`.
            payload: The job's input. For `@app.task`, a dict of the arguments. For `@app.job`, any value
                that Rota can store, such as a dict, a dataclass or a pydantic model.
            conn: Your own connection (asyncpg, psycopg or SQLAlchemy). The job is added in its transaction, and exists
                only if that commits. Without `conn`, the job joins Django's open transaction, or else is committed
                when this call returns.
            **options: The keys of `JobOptions`, such as `priority`, `delay_s`, `dedupe` and `queue`.

        Returns:
            The job's `id`, and `created`. If another job holds the key, `created` is False and `id` is that job's.

        Raises:
            PayloadError: The payload cannot be stored, or does not match the task's type.
            EnqueueError: Another argument is invalid, a job in `after` does not exist, or the key is in use for
                another tenant.
            SchemaError: Rota's schema is missing from the database.
            DatabaseError: There is no `conn`, and the database is unavailable (`DatabaseAway`) or cannot be used.
        """
        job = self.new(kind, payload, **options)
        backend, (job,) = self._prepare([job])
        added = await backend.enqueue(job, conn=conn)
        return added if added.created else with_task(added, job)

    async def enqueue_many(self, jobs: Sequence[NewJob], *, conn: Any = None) -> list[Enqueued]:
        """Adds many jobs atomically. This is much faster than adding them one by one, and raises the same errors.

        Args:
            jobs: The jobs, of any tasks, each built with `app.new`.
            conn: Your own connection, as for `enqueue`.

        Returns:
            The `id` and `created` of each job, in order, as for `enqueue`.
        """
        if not jobs:
            return []
        backend, jobs = self._prepare(checked(jobs))
        return with_tasks(await backend.enqueue_many(jobs, conn=conn), jobs)

    async def enqueue_batch(
        self, jobs: Sequence[NewJob], *, then: Then | None = None, conn: Any = None
    ) -> EnqueuedBatch:
        """Adds many jobs atomically as one batch. When all have ended, successfully or not, a follow-up job runs.

        Args:
            jobs: The jobs, each built with `app.new`. If a job's key is held, the batch waits for the holder.
            then: The follow-up job (callback): `(task, payload)`, or the result of `app.new`. If its payload is an
                object, it gets a field `batch` with the counts `jobs`, `done`, `failed`, `cancelled` and `expired`.
            conn: Your own connection, as for `enqueue`.

        Returns:
            The batch's ID, and the `id` and `created` of each job.

        Raises:
            EnqueueError: The follow-up has `dedupe` or `after`. The errors of `enqueue` apply too.
        """
        backend, jobs, follow_up = self._prepare_batch(jobs, then)
        return batch_with_tasks(await backend.enqueue_batch(jobs, then=follow_up, conn=conn), jobs)

    @asynccontextmanager
    async def batch(self, *, then: Then | None = None, conn: Any = None) -> AsyncIterator[Batch]:
        """Collects jobs in an `async with` block, and adds them as one batch when the block ends.

        No job is added if the block raises an exception.

        Args:
            then: The follow-up job, as for `enqueue_batch`.
            conn: Your own connection, as for `enqueue`.

        Yields:
            An object whose `add` method takes the arguments of `app.new`. After the block it has the attributes
            `id` and `jobs`.
        """
        follow_up = None if then is None else self._follow_up(then)
        collected = Batch(self.new)
        yield collected
        collected.added = await self.enqueue_batch(collected.waiting, then=follow_up, conn=conn)

    @joining.reads
    async def batch_status(self, batch_id: BatchId) -> BatchStatus:
        """Returns the number of the batch's jobs in each state, and its follow-up job once all have ended.

        Raises:
            BatchNotFound: No batch has this ID.
        """
        batch_id = batch_id_of(batch_id)
        queue = await self._queue_with(batch=batch_id)
        await self._note_poll(batch_id, queue)
        status = await queue.batch(batch_id)
        waiting.polled(batch_id, ended=not status.open)
        return status

    @joining.reads
    async def batch_results(
        self, batch_id: BatchId, *, after: JobId | None = None, limit: int | None = None
    ) -> list[BatchResult]:
        """Returns the state and the result or error of a batch's jobs, in the order in which they were added.

        It does not wait for the jobs. The follow-up of a batch can use `Context.batch_results` instead.

        Args:
            batch_id: The batch.
            after: Starts after the job with this ID, such as the last one of the previous page.
            limit: The most jobs to return. By default, all are returned.

        Raises:
            BatchNotFound: No batch has this ID, or some of its jobs have been deleted.
            EnqueueError: The limit is invalid.
        """
        check_limit(limit)
        batch_id, after = batch_id_of(batch_id), None if after is None else job_id_of(after)
        queue = await self._queue_with(batch=batch_id)
        await self._note_poll(batch_id, queue)
        return await read_results(
            queue.batch_reader, batch_id, after=after, limit=limit, decode=self._registry.decode_result
        )

    async def _note_poll(self, batch_id: BatchId, queue: JobControl) -> None:
        """The record is Rota's own, so it stays outside the caller's transaction."""

        async def on_own_connection() -> None:
            await note_poll((await self._queue_with(batch=batch_id)).batch_reader, batch_id)

        if not joining.is_joining():
            await note_poll(queue.batch_reader, batch_id)
        elif CURRENT.get() is not None:
            await joining.apart(on_own_connection)

    @joining.writes
    async def cancel(
        self,
        job_id: UUID | str | Enqueued,
        *,
        children: bool = False,
        reason: str = "Cancelled by the program",
        force: bool = False,
        conn: Any = None,
    ) -> State | None:
        """Cancels a job. A queued job is cancelled at once; a running job is asked to stop.

        A started job whose task has `compensate=True` keeps running instead, and gets `JobCancelled` from its steps.

        Args:
            job_id: The job. To cancel only its children, it may be a job that has ended.
            children: Also cancels the job's children and their descendants.
            reason: The reason, which is stored with each cancelled job.
            force: Skips the compensation, or interrupts it.
            conn: Your own connection, as for `enqueue`. The job is cancelled only if its transaction commits.

        Returns:
            `State.CANCELLED` if the job was queued, `State.RUNNING` if it is running and was asked to stop, or None
            if it had already ended. For a job that compensates, its state: `State.QUEUED` or `State.RUNNING`.
        """
        job = job_id_of(job_id)
        queue = await (await self._backend_with(job, conn)).asked()
        state = (await queue.cancel([job], children=children, reason=reason, force=force)).get(job)
        if state is None and self._may_be_elsewhere(conn) and not await queue.show(job):
            await self._check_conn(job, conn)
        return state

    async def signal(
        self, job: UUID | str | Enqueued | Dedupe, name: str, value: Any = True, *, conn: Any = None
    ) -> bool:
        """Sends a signal to a job, whose `ctx.wait(name)` then returns `value`. A signal that comes first is kept.

        Args:
            job: The job's ID, also as a string, the value that `enqueue` returned, or the job's key as for `find`.
            name: The name of the wait, in at most 200 characters.
            value: Anything that a payload may be, in at most 1 MiB of JSON.
            conn: Your own connection, as for `enqueue`. The signal is sent only if its transaction commits. The errors
                `JobNotFound` and `SignalRefused` leave that transaction usable.

        Returns:
            True, or False if the job already has a signal of this name. It keeps the first one.

        Raises:
            SignalRefused: The name or the value is invalid, the job has ended or has too many unreceived signals, or
                the wait has timed out or lost a race.
            JobNotFound: No job has this ID or key.
            DatabaseError: There is no `conn`, and the database is unavailable or cannot be used.
        """
        text = encode_signal(name, value)
        return await self._sender.signal(await self._recipient(job, conn), name, text, conn=conn)

    async def send(
        self, job: UUID | str | Enqueued | Dedupe, name: str, value: Any, *, key: str | None = None, conn: Any = None
    ) -> bool:
        """Sends a message to a job. Its calls of `ctx.receive` return the messages of a name in order, each once.

        Args:
            job: The job's ID, also as a string, the value that `enqueue` returned, or the job's key as for `find`.
            name: The message's name (topic), in at most 200 characters.
            value: Anything that a payload may be, in at most 1 MiB of JSON.
            key: An idempotency key of at most 200 characters, which makes it safe to repeat the call.
            conn: Your own connection, as for `signal`.

        Returns:
            True, or False if the job has already been sent a message with this name and key.

        Raises:
            SignalRefused: An argument is invalid, or the job has ended or has too many unread messages.
            JobNotFound: No job has this ID or key.
            DatabaseError: There is no `conn`, and the database is unavailable or cannot be used.
        """
        text = encode_message(name, value, key)
        return await self._sender.send(await self._recipient(job, conn), name, text, key, conn=conn)

    @joining.reads
    async def find(self, key: Dedupe, *, tenant: str | None = None, conn: Any = None) -> Enqueued | None:
        """Returns the job that holds a unique key, or None: `job = await app.find(rota.open_key("order-7"))`.

        That is the job which an enqueue with this key would return. With several databases, all are searched.

        Args:
            key: The job's `dedupe`.
            tenant: Raises an error if the job has another tenant. In a job, the default is that job's tenant, and
                `rota.NO_TENANT` accepts any.
            conn: Your own connection, as for `enqueue`. Only its database is searched, as its transaction sees it.

        Raises:
            EnqueueError: The key is invalid, or is in use for another tenant.
            SettingsError: Jobs of several databases hold the key. Select one with `on`.
            DatabaseError: A database is unavailable or cannot be used.
        """
        joined = self._joined(conn)
        backend = self._backend if joined is None else joined.backend()
        found = await backend.find(key_of(key), conn=None)
        if found is None:
            return None
        return Enqueued(id_for_tenant(found, key, tenant_or_inherited(tenant)), created=False)

    async def _recipient(self, job: UUID | str | Enqueued | Dedupe, conn: Any) -> JobId:
        if not isinstance(job, Dedupe):
            return job_id_of(job)
        if (found := await self._sender.find(key_of(job), conn=conn)) is None:
            raise no_holder(job)
        return id_for_tenant(found, job, tenant_or_inherited())

    async def wake(self, job: UUID | str | Enqueued, name: str | None = None, *, conn: Any = None) -> bool:
        """Ends a job's `ctx.sleep` early, so that the job continues now. A sleep that has not begun is not affected.

        Args:
            job: The job's ID, also as a string, or the value that `enqueue` returned.
            name: The name of the sleep. The default is all sleeps that are in progress.
            conn: Your own connection, as for `enqueue`. The sleep ends only if its transaction commits.

        Returns:
            Whether such a sleep was in progress.

        Raises:
            StepError: The name is invalid.
            JobNotFound: No job has this ID.
            DatabaseError: There is no `conn`, and the database is unavailable or cannot be used.
        """
        return await self._sender.end_sleeps(job_id_of(job), checked_sleep_name(name), conn=conn)

    @joining.writes
    async def move(
        self,
        job_id: JobId,
        *,
        priority: int | None = None,
        run_after: datetime | timedelta | None = None,
        delay_s: Duration | None = None,
        queue: str | None = None,
    ) -> State | None:
        """Changes the priority, the start time or the queue of a queued job.

        A job that was enqueued with `after` still waits for those jobs.

        Args:
            job_id: The job.
            priority: The new priority. None keeps the current one.
            run_after: The new earliest start time: a `datetime` with a time zone, or a `timedelta`.
            delay_s: The same in seconds from now. 0 makes the job due at once.
            queue: The new queue. None keeps the current one.

        Returns:
            `State.QUEUED` if the job was changed, `State.RUNNING` if it is running and was left unchanged, or None
            if it has ended.

        Raises:
            EnqueueError: The priority, the time or the queue is invalid.
        """
        if priority is not None:
            checked_option("priority", priority)
        run_after, delay_s = checked_start(run_after, delay_s)
        job_id = job_id_of(job_id)
        queue = None if queue is None else checked_option("queue", queue)
        store = await self._queue_with(job=job_id)
        states = await store.move([job_id], priority=priority, run_after=run_after, delay_s=delay_s, queue=queue)
        return states.get(job_id)

    @overload
    async def result[T](self, job: Enqueued[T], *, timeout_s: Duration | None = None) -> T: ...
    @overload
    async def result(self, job: JobId | Enqueued, *, timeout_s: Duration | None = None) -> Any: ...
    async def result(self, job: JobId | Enqueued, *, timeout_s: Duration | None = None) -> Any:
        """Waits for a job to end, and returns its result.

        Args:
            job: The job's ID, or the value that `enqueue` returned. If you enqueued the job on your own connection,
                commit first.
            timeout_s: The longest time to wait. 0 checks once, and None waits indefinitely.

        Returns:
            The return value. The annotation of an `@app.task` converts it. For a task that this app does not declare,
            records and enums are JSON values.

        Raises:
            JobFailed: The job failed or expired.
            JobCancelled: The job was cancelled.
            ResultTimeout: The job did not end in time. It is not cancelled.
            JobNotFound: No job has this ID.
            EnqueueError: `job` is a duplicate whose key was held by a job of another task.
            RotaError: The caller's Django transaction has added or changed the job, or has sent it something. Or a task
                calls this without a timeout, and a unique key makes the job wait for that task.
            DatabaseError: The database cannot be used.
        """
        await self._check_wait(job_id_of(job))
        if isinstance(job, Enqueued) and job._task is not None:
            await self._check_task(job)
        if timeout_s != 0 and (running := CURRENT.get()):
            await self._record_wait(running.job.lease.job_id, job_id_of(job), has_timeout=timeout_s is not None)
        return await self._backend.result(job_id_of(job), timeout_s=to_seconds(timeout_s))

    async def _check_task(self, duplicate: Enqueued) -> None:
        """Raises `EnqueueError` if the job that an enqueue has returned belongs to another task."""
        if self._backend is self._router:
            backend: Backend = await self._router.with_result(duplicate.id)
        else:
            backend = self._backend
        answer = (await (await backend.asked()).results([duplicate.id])).get(duplicate.id)
        if answer is not None and (problem := other_task_problem(duplicate, answer.kind, self._registry.task_of)):
            raise EnqueueError(problem)

    async def _check_wait(self, job_id: JobId) -> None:
        if not self._is_in_memory:
            await joining.attempt(lambda: self._refuse_uncommitted(job_id), is_write=False)

    def _check_wait_sync(self, job_id: JobId) -> None:
        if not self._is_in_memory:
            joining.attempt_sync(lambda: self._refuse_uncommitted(job_id), is_write=False)

    async def _refuse_uncommitted(self, job_id: JobId) -> None:
        database = await cast("DatabaseBackend", await self._backend_with(job_id, None))._database()
        if await queue_statements(database).fetch("awaits_own_commit.sql", job_id):
            raise joining.endless_wait(f"job {job_id}")

    async def _record_wait(self, running: JobId, awaited: JobId, *, has_timeout: bool) -> None:
        # The wait itself outlasts an outage, and needs no privilege to write.
        with suppress(DatabaseError):
            await (await self._backend.asked()).await_result(running, awaited, has_timeout=has_timeout)

    def stream(self, job: UUID | str | Enqueued, *, offset: int = 0) -> AsyncIterator[StreamItem]:
        """Reads the values that a job emits with `ctx.emit`: `async for item in app.stream(job)`.

        The items arrive in order and without gaps. The loop waits for more until the job has ended, whether or not it
        has succeeded. See docs/guide/messages.md.

        Args:
            job: The job's ID, also as a string, or the value that `enqueue` returned.
            offset: The offset of the first item to read.

        Raises:
            JobNotFound: No job has this ID.
            EnqueueError: `job` is a duplicate whose key was held by a job of another task.
            SettingsError: The offset is not an integer of at least 0.
            DatabaseError: The database cannot be used.
        """
        job_id = job_id_of(job)

        async def opening() -> NextItems:
            await self._check_wait(job_id)
            if isinstance(job, Enqueued) and job._task is not None:
                await self._check_task(job)
            return await self._backend.stream(job_id)

        return read_stream(opening, checked_offset(offset))

    # Monitoring

    @joining.reads
    async def status(self, job: UUID | str | Enqueued, *, conn: Any = None) -> JobStatus:
        """Returns a job's state, progress and result, without waiting for it to end.

        Args:
            job: The job's ID, also as a string, or the value that `enqueue` returned.
            conn: Your own connection, as for `enqueue`. The status includes the changes of its transaction.

        Raises:
            JobNotFound: No job has this ID.
            DatabaseError: The database is unavailable or cannot be used.
        """
        job_id = job_id_of(job)
        backend = await self._backend_with(job_id, conn)
        rows = await (await backend.asked()).show(job_id)
        if not rows:
            if self._may_be_elsewhere(conn):
                await self._check_conn(job_id, conn)
            raise not_found(job_id)
        (row,) = rows
        waiting.polled(job_id, ended=row.state in ENDED)
        return self._status_of(job, row, await backend.waits(job_id) if is_deferred(row) else ())

    def _status_of(self, job: UUID | str | Enqueued, row: JobRow, waits: Sequence[Waiting]) -> JobStatus:
        result = self._registry.result_in_status(row)
        if row.state is State.DONE:
            result = own_result(job, row.kind, result, self._registry.task_of)
        return status_of(row, result=result, waits=waits)

    def watch(self, job: UUID | str | Enqueued) -> AsyncIterator[JobStatus]:
        """Follows a job until it ends: `async for status in app.watch(job)`.

        It yields the current status, and another whenever the state or the progress has changed. The last one is that
        of the ended job, whether or not it has succeeded. Changes in quick succession, or while the loop's body runs,
        arrive as one. All watchers of an event loop share one polling query, which outlasts an outage of the database.

        Args:
            job: The job's ID, also as a string, or the value that `enqueue` returned. If you enqueued the job on your
                own connection, commit first.

        Raises:
            JobNotFound: No job has this ID, or the job has been deleted.
            RotaError: The caller's Django transaction has added or changed the job, or has sent it something.
            DatabaseError: The database cannot be used.
        """
        job_id = job_id_of(job)

        async def opening() -> NextChange:
            await self._check_wait(job_id)
            return await self._backend.watch(job_id)

        return watch(opening, partial(self._status_of, job))

    @joining.reads
    async def steps(self, job: UUID | str | Enqueued) -> list[StepStatus]:
        """Returns a job's stored steps in order, followed by the signals that no wait has received yet.

        Args:
            job: The job's ID, also as a string, or the value that `enqueue` returned.

        Raises:
            JobNotFound: No job has this ID.
            DatabaseError: The database is unavailable or cannot be used.
        """
        job_id = job_id_of(job)
        steps = await self._backend.steps(job_id)
        # Retention may have deleted the job, and only some of its steps.
        if not (rows := await (await self._queue_with(job=job_id)).show(job_id)):
            raise not_found(job_id)
        return [step_status_of(step, job=job, kind=rows[0].kind, task_of=self._registry.task_of) for step in steps]

    @joining.reads
    async def position(self, job: JobId | Enqueued) -> QueuePosition | None:
        """Returns a job's position in the queue for exec server slots.

        This works both for a job whose exec call is waiting and for a job that no worker has claimed yet. `ahead`
        counts the waiting calls and the unclaimed jobs that come first; `unclaimed` counts only the latter. Workers
        report their calls every few seconds, so the position may be that old. Inside a task, `run.position()`
        queries the exec servers directly.

        Returns:
            The position, or None if the task declares no `exec` services, the job is not waiting for a slot, or
            the position is unknown.

        Raises:
            DatabaseError: The database is unavailable or cannot be used.
        """
        return await self._backend.position(job.id if isinstance(job, Enqueued) else job)

    @joining.reads
    async def admin_jobs(self, viewer: Viewer) -> dict[str, Any]:
        """Returns an overview of the queue for an admin page, as JSON values. The caller must check permissions.

        Args:
            viewer: Whose jobs to include: `rota.Viewer.of_tenant("acme")` or `rota.Viewer.everything()`. Jobs of other
                tenants appear in neither the rows nor the counts.

        Returns:
            A dict with `jobs`, the number of jobs by `kind` and `state`, and `failed`, the 20 most recently failed
            jobs, newest first, with each error cut to 500 characters.

        Raises:
            DatabaseError: The database is unavailable or cannot be used.
        """
        return (await MonitorQueries(await self._at_home(viewer.tenant)._database()).overview(viewer)).plain()

    # Pausing

    @joining.writes
    async def pause(
        self,
        kind: KindOrHandler | None = None,
        *,
        queue: str | None = None,
        tenant: str | None = None,
        everything: bool = False,
        note: str | None = None,
        paused_by: str | None = None,
        for_s: Duration | None = None,
    ) -> None:
        """Pauses a task, a queue, a tenant, or all jobs. All workers stop claiming these jobs within about a second.

        Running jobs continue. Pausing the same thing again replaces the note and the end time. Give exactly one of
        `kind`, `queue`, `tenant` and `everything`.

        Args:
            kind: A task, or its name. This also pauses the task's scheduled runs.
            queue: A queue: the jobs that were sent to it, and those that are in it by their task's default.
            tenant: A tenant, all of whose jobs are paused. If one of them pauses it without `for_s`, the jobs
                that inherit the tenant from that job still run, so that they can resume it.
            everything: Pauses all jobs.
            note: The reason, which is shown to operators.
            paused_by: Who paused it. The default is `user@host` of this process.
            for_s: How long the pause lasts, in seconds. By default it lasts until `resume`.

        Raises:
            EnqueueError: Not exactly one of the four is given, or a value is invalid.
        """
        scope, name = self._scope(kind, queue, tenant, everything)
        for_s = to_seconds(for_s)
        check_pause(note=note, paused_by=paused_by, for_s=for_s)
        store = await self._at_home(tenant)._backend.asked()
        running = CURRENT.get()
        by_job = running.job.lease.job_id if running and tenant is not None and running.job.tenant == tenant else None
        await store.pause(scope, name, note=note, paused_by=paused_by or current_actor(), for_s=for_s, by_job=by_job)

    @joining.writes
    async def resume(
        self,
        kind: KindOrHandler | None = None,
        *,
        queue: str | None = None,
        tenant: str | None = None,
        everything: bool = False,
    ) -> Pause | None:
        """Ends the pause of a task, a queue, a tenant, or all jobs. The arguments are those of `pause`.

        Returns:
            The pause that was ended, or None if there was no such pause.
        """
        scope, name = self._scope(kind, queue, tenant, everything)
        return await (await self._at_home(tenant)._backend.asked()).resume(scope, name)

    @joining.reads
    async def pauses(self) -> list[Pause]:
        """Returns the pauses in effect, each with its note, its author and its end time."""
        return await (await self._backend.asked()).pauses()

    @joining.writes
    async def hold_key(self, key: str, *, for_s: Duration) -> None:
        """Lets no job with this `KeyLimit` key start for a time, such as after an HTTP 429. Running jobs continue.

        Args:
            key: The key of the limit.
            for_s: How long to hold it. A longer hold that is in effect stays, but 0 ends any hold.

        Raises:
            EnqueueError: A value is invalid.
        """
        key, seconds = checked_hold(key, for_s)
        running = CURRENT.get()
        await (await self._backend.asked()).hold_key(
            key, for_s=seconds, by_job=running.job.lease.job_id if running else None
        )

    def _scope(
        self, kind: KindOrHandler | None, queue: str | None, tenant: str | None, everything: bool
    ) -> tuple[PauseScope, str]:
        if (kind is not None) + (queue is not None) + (tenant is not None) + everything != 1:
            raise EnqueueError("Give exactly one of a task, queue=…, tenant=… and everything=True.")
        if everything:
            return PauseScope.ALL, ""
        if queue is not None:
            return PauseScope.QUEUE, checked_option("queue", queue)
        scope, name = (
            (PauseScope.TENANT, tenant) if kind is None else (PauseScope.KIND, self._registry.rules_of(kind).name)
        )
        check_text(scope.value, name)
        if not name:
            raise EnqueueError(f"The name of a {'tenant' if kind is None else 'task'} is empty.")
        return scope, name

    # Workers

    def worker(self, *, ends_process: bool = False, metering: StatsRecorder | None = None) -> Worker:
        """Creates a worker for this app's tasks. `await worker.run()` runs jobs until `worker.stop()` is called.

        Use this to run a worker inside your own process. Otherwise use the command `rota worker`. The worker also
        delivers webhooks. For an app that only does that, set `ROTA_QUEUE=webhooks`.

        Args:
            ends_process: Set this if the process exists only for the worker, and exits as soon as `run` returns.
            metering: Records the worker's statistics, for metrics.

        Raises:
            SettingsError: The app has no tasks, or a task or a setting is invalid.
        """
        # A program that only enqueues must start quickly, and may run on Windows.
        require_posix("A worker")
        if not self._handlers and not is_configured(self.settings):
            raise SettingsError("This app has no tasks. Decorate a function with @app.task.")
        if self._replacement is not None:
            raise SettingsError("The queue of this app is in memory: run its jobs with `await queue.drain()`.")
        return new_worker(self, clients=self, ends_process=ends_process, metering=metering)


def _of_app(name: str) -> Any:
    return property(lambda on_database: getattr(on_database._app, name))


class _OnDatabase(App):
    """The result of `App.on`. Apart from the choice of the database, its state is that of the app."""

    _app: App
    _name: str
    # `__getattr__` is not called for a lazy attribute, which would be created a second time.
    objects = _of_app("objects")
    _router = _of_app("_router")
    _database_backend = _of_app("_database_backend")
    _compute = _of_app("_compute")
    # A program's subclass of `App` may have its own method of this name.
    include = _of_app("include")

    def __init__(self, app: App, name: str) -> None:
        vars(self).update(
            _app=app, _name=name, webhooks=app.webhooks._on(self._database, self._event_replays, self._checker)
        )
        vars(self).update(sync=SyncApp(self))

    def __getattr__(self, name: str) -> Any:
        # `copy` and `pickle` look for attributes before `_app` is set.
        return getattr(object.__getattribute__(self, "_app"), name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._app, name, value)

    def __repr__(self) -> str:
        return f"<App on {self._name}>"

    @property
    def settings(self) -> Settings:
        return replace(self._app.settings, database=self._name) if self._app.settings.databases else self._app.settings

    @property
    def _handlers(self) -> dict[str, Handler]:
        return self._app._handlers

    @property
    def jobs(self) -> Jobs:
        # A program may have its own attribute of this name.
        return Jobs(self) if isinstance(own := self._app.jobs, Jobs) else own

    @property
    def _hooks(self) -> Hooks:  # type: ignore[override]
        return self._app._hooks

    @property
    def _client(self) -> DatabaseClient:
        return self._app._router.client(self._router.resolve(self._name))

    @property
    def _backend(self) -> Backend:
        return self._replacement or self._client.backend

    def _at_home(self, tenant: str | None) -> App:
        return self

    def _checker(self, tenant: str | None) -> NamedBackend | None:
        return None if self._replacement is not None else self._router.checker(self._router.resolve(self._name))

    def _declared(self, function: Callable[..., Any]) -> None:
        self._app._declared(function)

    def on(self, name: str) -> App:
        return self._app.on(name)

    def override(self, **flags: Any) -> Self:
        self._app.override(**flags)
        return self

    def _taken(self) -> dict[str, Handler]:
        return self._app._taken()

    def worker(self, **options: Any) -> Worker:
        name, selected = self.settings.database, self._app.settings.database
        if selected not in (None, name):
            # The threads and programs that its handlers start would enqueue in the selected database.
            raise SettingsError(
                f"This process has selected the database {selected}, so it cannot run a worker for {name}. "
                "Unset ROTA_DATABASE, or run that worker in another process."
            )
        variables = copy_context()
        variables.run(served.BY_JOB.set, name)
        return variables.run(self._app.worker, **options)

    async def stop(self) -> None:
        await self._client.stop()


def _blocking[**P, T](
    method: Callable[Concatenate[App, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[SyncApp, P], T]:
    @wraps(method, assigned=("__name__", "__doc__"))
    def call(sync: SyncApp, /, *args: P.args, **options: P.kwargs) -> T:
        return sync._app._wait_for(method, sync._app, *args, **options)

    return call


class SyncApp:
    """The type of `app.sync`: blocking versions of the methods of `App`, for code without asyncio.

    `conn` may be a psycopg, SQLAlchemy or Django connection. Calls without `conn` join Django's open transaction.
    Otherwise they use Rota's own connections, which all threads share and which are closed shortly after the last call.
    """

    def __init__(self, app: App) -> None:
        self._app = app

    @cached_property
    def jobs(self) -> SyncJobs:
        """The blocking version of `App.jobs`."""
        return SyncJobs(self._app)

    @cached_property
    def objects(self) -> SyncObjects:
        """The blocking version of `App.objects`."""
        return SyncObjects(self._app.objects)

    @cached_property
    def schedules(self) -> SyncSchedules:
        """The blocking version of `App.schedules`."""
        return SyncSchedules(self._app)

    @cached_property
    def webhooks(self) -> SyncWebhooks:
        """The blocking version of `App.webhooks`."""
        return SyncWebhooks(self._app.webhooks, lambda: self._app._backend)

    batch_status = _blocking(App.batch_status)
    batch_results = _blocking(App.batch_results)
    cancel = _blocking(App.cancel)
    find = _blocking(App.find)
    move = _blocking(App.move)
    status = _blocking(App.status)
    steps = _blocking(App.steps)
    position = _blocking(App.position)
    admin_jobs = _blocking(App.admin_jobs)
    pause = _blocking(App.pause)
    resume = _blocking(App.resume)
    hold_key = _blocking(App.hold_key)
    pauses = _blocking(App.pauses)

    def enqueue[PayloadT](
        self,
        kind: KindFor[PayloadT],
        payload: PayloadFor[PayloadT] = None,
        *,
        conn: Any = None,
        **options: Unpack[JobOptions],
    ) -> Enqueued:
        """Adds one job to the queue. See `App.enqueue`."""
        job = self._app.new(kind, payload, **options)
        backend, (job,) = self._app._prepare([job])
        added = backend.enqueue_sync(job, conn=conn)
        return added if added.created else with_task(added, job)

    def enqueue_many(self, jobs: Sequence[NewJob], *, conn: Any = None) -> list[Enqueued]:
        """Adds many jobs atomically. See `App.enqueue_many`."""
        if not jobs:
            return []
        backend, jobs = self._app._prepare(checked(jobs))
        return with_tasks(backend.enqueue_many_sync(jobs, conn=conn), jobs)

    def enqueue_batch(self, jobs: Sequence[NewJob], *, then: Then | None = None, conn: Any = None) -> EnqueuedBatch:
        """Adds many jobs atomically as one batch. See `App.enqueue_batch`."""
        backend, jobs, follow_up = self._app._prepare_batch(jobs, then)
        return batch_with_tasks(backend.enqueue_batch_sync(jobs, then=follow_up, conn=conn), jobs)

    def signal(self, job: UUID | str | Enqueued | Dedupe, name: str, value: Any = True, *, conn: Any = None) -> bool:
        """Sends a signal to a job. See `App.signal`."""
        text = encode_signal(name, value)
        return self._app._sender.signal_sync(self._recipient(job, conn), name, text, conn=conn)

    def send(
        self, job: UUID | str | Enqueued | Dedupe, name: str, value: Any, *, key: str | None = None, conn: Any = None
    ) -> bool:
        """Sends a message to a job. See `App.send`."""
        text = encode_message(name, value, key)
        return self._app._sender.send_sync(self._recipient(job, conn), name, text, key, conn=conn)

    def _recipient(self, job: UUID | str | Enqueued | Dedupe, conn: Any) -> JobId:
        if not isinstance(job, Dedupe):
            return job_id_of(job)
        if (found := self._app._sender.find_sync(key_of(job), conn=conn)) is None:
            raise no_holder(job)
        return id_for_tenant(found, job, tenant_or_inherited())

    def wake(self, job: UUID | str | Enqueued, name: str | None = None, *, conn: Any = None) -> bool:
        """Ends a job's sleep early. See `App.wake`."""
        return self._app._sender.end_sleeps_sync(job_id_of(job), checked_sleep_name(name), conn=conn)

    @overload
    def result[T](self, job: Enqueued[T], *, timeout_s: Duration | None = None) -> T: ...
    @overload
    def result(self, job: JobId | Enqueued, *, timeout_s: Duration | None = None) -> Any: ...
    def result(self, job: JobId | Enqueued, *, timeout_s: Duration | None = None) -> Any:
        """Blocks until a job has ended, and returns its result. See `App.result`.

        Raises:
            RotaError: An event loop is running in this thread, and the call would block it. The errors of
                `App.result` apply too.
        """
        self._app._check_wait_sync(job_id_of(job))
        if isinstance(job, Enqueued) and job._task is not None:
            self._app._backend.wait_for(lambda: self._app._check_task(job))
        if timeout_s != 0 and (running := CURRENT.get()):
            self._app._backend.wait_for(
                lambda: self._app._record_wait(
                    running.job.lease.job_id, job_id_of(job), has_timeout=timeout_s is not None
                )
            )
        return self._app._backend.result_sync(job_id_of(job), timeout_s=to_seconds(timeout_s))

    def stream(self, job: UUID | str | Enqueued, *, offset: int = 0) -> Iterator[StreamItem]:
        """Reads the values that a job emits, and blocks while it waits for more. See `App.stream`.

        Raises:
            RotaError: An event loop is running in this thread, and the call would block it. The errors of
                `App.stream` apply too.
        """
        job_id, offset = job_id_of(job), checked_offset(offset)
        self._app._check_wait_sync(job_id)
        if isinstance(job, Enqueued) and job._task is not None:
            self._app._backend.wait_for(lambda: self._app._check_task(job))
        return read_stream_sync(self._app._backend.stream_sync(job_id), offset)

    def watch(self, job: UUID | str | Enqueued) -> Iterator[JobStatus]:
        """Follows a job until it ends, and blocks while it waits for a change. See `App.watch`.

        Raises:
            RotaError: An event loop is running in this thread, and the call would block it. The errors of
                `App.watch` apply too.
        """
        app, job_id = self._app, job_id_of(job)
        if not app._is_in_memory:
            check_no_running_loop("async for status in app.watch(…)")
        app._check_wait_sync(job_id)
        backend = app._backend

        async def opening() -> NextChange:
            return await backend.watch(job_id)

        next_change = backend.wait_for(opening)
        return watch_sync(lambda seen: backend.wait_for(partial(next_change, seen)), partial(app._status_of, job))
