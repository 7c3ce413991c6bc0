"""`app.schedules`, which manages the schedules that are stored in the database."""

import builtins
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol, Unpack
lazy from zoneinfo import ZoneInfo

from rota.errors import EnqueueError
from rota.formats.durations import Duration
from rota.queue.arguments.option_names import check_names
from rota.queue.arguments.validation import is_number
from rota.queue.client.io.backend import Backend
from rota.queue.declarations.registry import Registry
from rota.queue.job import Enqueued, NewJob
from rota.queue.new_job import RepeatableOptions, build_job, check_tenant, payload_of, with_tenant
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.noted import decoder
from rota.queue.schedules import (
    DeleteSchedule,
    GetSchedule,
    ListSchedules,
    PauseSchedule,
    RunSchedule,
    Schedule,
    ScheduleRequest,
    as_run,
    checked_name,
    define,
    describe,
)
from rota.settings.django_setting import time_zone
from rota.worker.io.execution.current import tenant_or_inherited
from rota.worker.io.hooks.registry import Hooks
lazy from rota.worker.handlers.handler import Handler
lazy from rota.worker.io.hooks.enqueueing import enqueueing


class RunOptions(RepeatableOptions, total=False):
    """The options of `App.enqueue` that a schedule keeps for its runs."""

    expires: Duration | None
    """A run that has not started this long after its due time ends as expired."""


class _App(Protocol):
    """The part of `App` that schedules use."""

    _registry: Registry

    @property
    def _backend(self) -> Backend: ...
    @property
    def _hooks(self) -> Hooks: ...
    @property
    def _handlers(self) -> dict[str, Handler]: ...
    def _joining(self, backend: Backend) -> Backend: ...


class Schedules:
    """The type of `app.schedules`. `app.sync.schedules` has the same methods without `await`.

    A schedule is identified by its name and its `tenant`. Inside a running job, the tenant defaults to that job's, and
    `rota.NO_TENANT` means none. With `conn`, a method runs in your transaction, as `App.enqueue` does.
    """

    def __init__(self, app: _App) -> None:
        self._app = app

    async def set(
        self,
        name: str,
        job: NewJob | str | Callable[..., Any],
        payload: Any = None,
        *,
        cron: str | None = None,
        tz: str | ZoneInfo | None = None,
        every_s: Duration | None = None,
        tenant: str | None = None,
        paused: bool | None = None,
        conn: Any = None,
        **options: Unpack[RunOptions],
    ) -> Schedule:
        """Creates or replaces a schedule: `await app.schedules.set("digest:7", digest.new(7), cron="0 8 * * *")`.

        Storing the same schedule again changes nothing. See docs/guide/periodic-tasks.md.

        Args:
            name: The schedule's name, 1 to 200 characters.
            job: The job to run, from a task's `new`. A task or its name is accepted too.
            payload: The input of a job that is not built yet, as for `App.enqueue`, in at most 256 KiB.
            cron: A cron expression, as for `App.cron`.
            tz: The time zone of `cron`. The default is UTC. It is required if Django's `TIME_ZONE` would give
                other times.
            every_s: An interval from 1 second to ten years, instead of `cron`.
            tenant: The tenant of the schedule and its jobs.
            paused: Pauses or resumes the schedule. By default, a paused schedule stays paused.
            conn: Your own connection.
            **options: For a job that is not built yet: `priority`, `queue`, `expires` as a duration, `max_tries`,
                `timeout_s`, `metadata`, `order_key` and `key_limit`. A built job may have the same ones.

        Raises:
            PayloadError: The payload cannot be stored, or does not match the task's type.
            EnqueueError: Another argument is invalid. The other errors of `App.enqueue` apply too.
        """
        with _template(self._app, job, payload, tenant, options, name=name) as built:
            request = define(name, built, project_zone=time_zone(), cron=cron, tz=tz, every_s=every_s, paused=paused)
            return (await self._apply(request, conn))[0]

    async def get(self, name: str, *, tenant: str | None = None, conn: Any = None) -> Schedule | None:
        """Returns a schedule, or None if it does not exist."""
        return next(iter(await self._apply(GetSchedule(*_identity(tenant, name)), conn)), None)

    async def pause(self, name: str, *, tenant: str | None = None, conn: Any = None) -> bool:
        """Pauses a schedule and cancels its queued run. Returns whether the schedule exists."""
        return bool(await self._apply(PauseSchedule(*_identity(tenant, name), paused=True), conn))

    async def resume(self, name: str, *, tenant: str | None = None, conn: Any = None) -> bool:
        """Resumes a schedule at its next time, with no run for the pause. Returns whether it exists."""
        return bool(await self._apply(PauseSchedule(*_identity(tenant, name), paused=False), conn))

    async def run(self, name: str, *, tenant: str | None = None, conn: Any = None) -> Enqueued | None:
        """Enqueues an extra run now, even if the schedule is paused. Its times do not move.

        Returns:
            The run, or None if the schedule does not exist. If a run is already queued or running, it is that one, and
            `created` is false.
        """
        rows = await _backend(self._app).schedules(RunSchedule(*_identity(tenant, name)), conn=conn)
        return rows[0].run if rows else None

    async def delete(self, name: str, *, tenant: str | None = None, conn: Any = None) -> bool:
        """Deletes a schedule and cancels its queued run. Returns whether the schedule existed."""
        return bool(await self._apply(DeleteSchedule(*_identity(tenant, name)), conn))

    async def _apply(self, request: ScheduleRequest, conn: Any) -> builtins.list[Schedule]:
        return [describe(row) for row in await _backend(self._app).schedules(request, conn=conn)]

    async def list(
        self,
        *,
        tenant: str | None = None,
        prefix: str = "",
        after: Schedule | None = None,
        limit: int | None = None,
        conn: Any = None,
    ) -> builtins.list[Schedule]:
        """Returns schedules, ordered by tenant and name.

        Args:
            tenant: Only this tenant's. By default, those of all tenants, or of the running job's tenant if it has one.
            prefix: Only those whose names begin with this.
            after: Starts after this schedule, such as the last one of the previous page.
            limit: The most schedules to return. By default, all are returned.
            conn: Your own connection.
        """
        return await self._apply(_listing(tenant, prefix, after, limit), conn)


class SyncSchedules:
    """The type of `app.sync.schedules`: blocking versions of the methods of `Schedules`."""

    def __init__(self, app: _App) -> None:
        self._app = app

    def set(
        self,
        name: str,
        job: NewJob | str | Callable[..., Any],
        payload: Any = None,
        *,
        cron: str | None = None,
        tz: str | ZoneInfo | None = None,
        every_s: Duration | None = None,
        tenant: str | None = None,
        paused: bool | None = None,
        conn: Any = None,
        **options: Unpack[RunOptions],
    ) -> Schedule:
        """Creates or replaces a schedule. See `Schedules.set`."""
        with _template(self._app, job, payload, tenant, options, name=name) as built:
            return self._apply(
                define(name, built, project_zone=time_zone(), cron=cron, tz=tz, every_s=every_s, paused=paused), conn
            )[0]

    def get(self, name: str, *, tenant: str | None = None, conn: Any = None) -> Schedule | None:
        """Returns a schedule, or None if it does not exist."""
        return next(iter(self._apply(GetSchedule(*_identity(tenant, name)), conn)), None)

    def pause(self, name: str, *, tenant: str | None = None, conn: Any = None) -> bool:
        """Pauses a schedule. See `Schedules.pause`."""
        return bool(self._apply(PauseSchedule(*_identity(tenant, name), paused=True), conn))

    def resume(self, name: str, *, tenant: str | None = None, conn: Any = None) -> bool:
        """Resumes a schedule. See `Schedules.resume`."""
        return bool(self._apply(PauseSchedule(*_identity(tenant, name), paused=False), conn))

    def run(self, name: str, *, tenant: str | None = None, conn: Any = None) -> Enqueued | None:
        """Enqueues an extra run now. See `Schedules.run`."""
        rows = _backend(self._app).schedules_sync(RunSchedule(*_identity(tenant, name)), conn=conn)
        return rows[0].run if rows else None

    def delete(self, name: str, *, tenant: str | None = None, conn: Any = None) -> bool:
        """Deletes a schedule. See `Schedules.delete`."""
        return bool(self._apply(DeleteSchedule(*_identity(tenant, name)), conn))

    def _apply(self, request: ScheduleRequest, conn: Any) -> builtins.list[Schedule]:
        return [describe(row) for row in _backend(self._app).schedules_sync(request, conn=conn)]

    def list(
        self,
        *,
        tenant: str | None = None,
        prefix: str = "",
        after: Schedule | None = None,
        limit: int | None = None,
        conn: Any = None,
    ) -> builtins.list[Schedule]:
        """Returns schedules, ordered by tenant and name. See `Schedules.list`."""
        return self._apply(_listing(tenant, prefix, after, limit), conn)


@contextmanager
def _template(
    app: _App, target: object, payload: Any, tenant: str | None, options: RunOptions, *, name: str
) -> Iterator[NewJob]:
    """Builds the job that the runs copy, and runs the enqueue middleware around the block that stores it."""
    check_names(options, known=RunOptions, where="schedules.set()", error=EnqueueError)
    # This comes first, because it declares the tasks of a Django project.
    handlers = app._handlers
    resolved = app._registry.resolve(target)
    given: dict[str, Any] = dict(options)
    if tenant is not None and not isinstance(resolved, NewJob):
        given["tenant"] = tenant  # It overrides one that the task declares.
    job = as_run(build_job(resolved, payload, **given), name, tenant=tenant, default_tenant=_tenant_of(tenant))
    if tenant is not None and job.tenant not in (None, tenant):
        raise EnqueueError(f"The schedule has tenant={tenant!r}, but its job has {job.tenant!r}. Give only one.")
    if job.kind in handlers:
        # An enqueue leaves some payloads to the worker, such as a missing one. Here, every run would fail.
        decoder(handlers[job.kind].kind.payload_type, catches_all=True)(payload_of(job))
    job = with_tenant(job, _tenant_of(tenant) or None)
    if not app._hooks.enqueue_middleware:
        yield job
        return
    with enqueueing(app._hooks.enqueue_middleware, [job], app._registry) as current:
        if (changed := current.jobs[0]).tenant != job.tenant:
            raise EnqueueError(
                "An enqueue middleware changed the tenant, which identifies a schedule. "
                f"Pass tenant={changed.tenant!r} to this and the other calls of app.schedules."
            )
        yield changed


def _backend(app: _App) -> Backend:
    return app._joining(app._backend)


def _tenant_of(given: str | None) -> str | None:
    if given is None:
        return tenant_or_inherited()
    check_tenant(given)
    return str.__str__(given)


def _identity(tenant: str | None, name: str) -> tuple[str, str]:
    return _tenant_of(tenant) or "", checked_name(name)


def _listing(tenant: str | None, prefix: object, after: object, limit: int | None) -> ListSchedules:
    if not isinstance(prefix, str):
        raise EnqueueError(f"Invalid prefix={prefix!r}: use a string.")
    check_text("prefix", prefix)
    if not isinstance(after, Schedule | None):
        raise EnqueueError(f"Invalid after={after!r}: pass the last schedule of the previous page.")
    if limit is not None and not is_number(limit, 1, 2**31, whole=True):
        raise EnqueueError(f"Invalid limit={limit!r}: use a whole number of at least 1.")
    start = ("", "") if after is None else (after.tenant or "", after.name)
    return ListSchedules(_tenant_of(tenant), prefix, *start, limit)
