"""Builds Django's `TaskResult` from a job and its tries."""

import builtins
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, fields, replace
from datetime import datetime
from typing import Any, Final, NoReturn, Protocol, runtime_checkable

import msgspec
from django.conf import settings
from django.utils import timezone

from rota.app import App
from rota.contrib.django import conf
from rota.contrib.django.backend import interface
from rota.contrib.django.backend.interface import TaskError, TaskResult, TaskResultStatus
from rota.contrib.django.backend.kinds import Arguments, Route
from rota.errors import EnqueueError
from rota.model.ids import JobId, time_of
from rota.queue.client.io.adapters import fetch_on_sync
from rota.queue.history.tries import UNCOUNTED, Try, TryEnd
from rota.queue.io.rows import job_from_row
from rota.queue.io.statements import queue_sql
from rota.queue.job import ClaimedJob, JobRow, State
from rota.queue.key_sharing import dropped_for_other_task
from rota.queue.payloads.noted import json_values, noted
from rota.queue.payloads.scalars import from_json

_STATUS: Final = {
    State.QUEUED: TaskResultStatus.READY,
    State.LEASED: TaskResultStatus.RUNNING,
    State.DONE: TaskResultStatus.SUCCESSFUL,
}
"""Every other state is FAILED."""
_FAILED: Final = "rota.errors.JobFailed"
CANCELLED: Final = "rota.errors.JobCancelled"


@runtime_checkable
class _InMemory(Protocol):
    def history(self, job_id: JobId) -> tuple[JobRow, list[Try]] | None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class _OtherTaskResult(TaskResult):
    """The state of a job that has held the key of another task's enqueue."""

    dropped_task: str

    @property
    def return_value(self) -> NoReturn:
        raise EnqueueError(dropped_for_other_task(self.dropped_task, self.id, self.task.module_path))


def read_history(app: App, job_id: JobId) -> tuple[JobRow, list[Try]] | None:
    """Returns a job and its stored tries. It uses Django's connection, so it sees the current transaction's jobs."""
    if isinstance(app._backend, _InMemory):
        return app._backend.history(job_id)
    return next(
        filter(None, (_read(connection, app.settings.schema, job_id) for connection in _connections(app))), None
    )


def _connections(app: App) -> Iterator[Any]:
    """Returns the connection to each database, starting with that of the running job or this process."""
    own = app._router.default() or conf.alias()
    return map(conf.connection, sorted(conf.aliases(), key=lambda alias: alias != own))


def _read(connection: Any, schema: str, job_id: JobId) -> tuple[JobRow, list[Try]] | None:
    rows = fetch_on_sync(connection, queue_sql("show.sql", schema), [job_id, job_id, 1], schema=schema)
    if not rows:
        return None
    job = job_from_row(rows[0])
    # Tries that end between the two statements are left out.
    last_epoch = job.lease_epoch - (job.state is State.LEASED)
    if last_epoch == 0 or (last_epoch == 1 and job.state is State.DONE):
        return job, []
    return job, _read_tries(connection, schema, job_id, last_epoch)


def _read_tries(connection: Any, schema: str, job_id: JobId, last_epoch: int) -> list[Try]:
    rows = fetch_on_sync(connection, queue_sql("tries.sql", schema), [[job_id], None], schema=schema)
    return [Try(**{**row, "ended": TryEnd(row["ended"])}) for row in rows if row["epoch"] <= last_epoch]


def _earlier_tries(app: App, job: ClaimedJob) -> list[Try]:
    """Returns the stored tries of a running job. Its first run needs no query."""
    if job.lease.epoch <= 1:
        return []
    found = (_read_tries(one, app.settings.schema, job.id, job.lease.epoch - 1) for one in _connections(app))
    return next(filter(None, found), [])


def running_result(route: Route, job: ClaimedJob, arguments: Arguments, *, app: App, holder: str) -> Any:
    """Returns the `TaskResult` of a job that starts in this process."""
    if job.lease.epoch > 1 and isinstance(app._backend, _InMemory) and (history := app._backend.history(job.id)):
        return stored_result(route, *history)
    counted, now = [one for one in _earlier_tries(app, job) if one.ended not in UNCOUNTED], timezone.now()
    holders = [*(one.holder for one in counted), holder]
    return new_result(
        task_of(route, arguments, priority=job.priority),
        job.id,
        arguments,
        status=TaskResultStatus.RUNNING,
        started_at=counted[0].started_at if counted else now,
        last_attempted_at=now,
        errors=_errors(counted),
        worker_ids=[""] * (job.tries - len(holders)) + holders,
    )


def _errors(tries: Sequence[Try]) -> list[Any]:
    return [error_of(one.error_class, one.traceback or one.error) for one in tries if one.error_class is not None]


def stored_result(route: Route, job: JobRow, tries: Sequence[Try]) -> Any:
    """Returns the `TaskResult` of a stored job."""
    try:
        # The hook reads the subclass that freezegun puts in place of `datetime`.
        arguments = msgspec.json.decode(job.payload or "{}", type=Arguments, dec_hook=from_json)
    except msgspec.ValidationError:
        # Another program enqueued this payload. The job fails, and its error describes the payload.
        arguments = Arguments()
    counted = [one for one in tries if one.ended not in UNCOUNTED]
    starts = [(one.holder, one.started_at) for one in counted]
    if job.state in (State.LEASED, State.DONE) and all(one.epoch != job.lease_epoch for one in tries):
        assert job.started_at is not None
        starts.append((job.leased_by or "", job.started_at))
    errors = _errors(counted)
    if job.state is State.CANCELLED:
        errors.append(error_of(CANCELLED, job.last_error or "The job was cancelled"))
    elif job.state not in _STATUS and not errors:
        errors.append(error_of(_FAILED, job.last_error))
    result = new_result(
        task_of(route, arguments, priority=job.priority),
        job.id,
        arguments,
        status=_STATUS.get(job.state, TaskResultStatus.FAILED),
        started_at=starts[0][1] if starts else None,
        last_attempted_at=starts[-1][1] if starts else None,
        finished_at=job.finished_at,
        errors=errors,
        # Only the latest tries are stored.
        worker_ids=[""] * (job.tries - len(starts)) + [holder for holder, _ in starts],
    )
    return with_return_value(result, None if job.result is None else json_values(noted(job.result, job._result_notes)))


def new_result(task: Any, job_id: JobId, arguments: Arguments, **fields: Any) -> Any:
    """Returns a `TaskResult`. The fields that are not given are those of a task that has not started."""
    unstarted = {
        "status": TaskResultStatus.READY,
        "started_at": None,
        "last_attempted_at": None,
        "finished_at": None,
        "errors": [],
        "worker_ids": [],
        "backend": task.backend,
    }
    # The ID has the time that `enqueue` knows too. The job's `created_at` is the start of the caller's transaction.
    fields["enqueued_at"] = time_of(job_id)
    fields = {name: _in_django(value) if isinstance(value, datetime) else value for name, value in fields.items()}
    return TaskResult(task=task, id=str(job_id), args=arguments.args, kwargs=arguments.kwargs, **(unstarted | fields))


def for_duplicate(task: Any, holder: Any) -> Any:
    """Returns the `TaskResult` for a duplicate of `task`, given that of the job which holds its key."""
    if holder.task.module_path == task.module_path:
        return holder
    values = {field.name: getattr(holder, field.name) for field in fields(holder) if field.init}
    return _OtherTaskResult(**values, dropped_task=task.module_path)


def with_return_value(result: Any, value: Any) -> Any:
    """Sets a result's return value, for which Django has no argument, and returns the result."""
    object.__setattr__(result, "_return_value", value)
    return result


def task_of(route: Route, arguments: Arguments, *, priority: int) -> Any:
    """Returns the task as it was enqueued, with the changes that `.using(…)` made."""
    return replace(
        route.task,
        backend=route.alias,
        queue_name=arguments.queue_name or route.queue,
        # An operator can give a job a priority outside Django's range.
        priority=min(max(priority, interface.PRIORITY_MIN), interface.PRIORITY_MAX),
        run_after=arguments.run_after and _in_django(arguments.run_after),
    )


def error_of(error_class: str | None, text: str | None) -> Any:
    """Returns the `TaskError` of a failed try. A failure without an exception, such as a crash, is a `JobFailed`."""
    path = error_class or _FAILED
    if "." not in path:
        path = f"builtins.{path}" if hasattr(builtins, path) else _FAILED
    return TaskError(exception_class_path=path, traceback=f"{text or ''}\n")


def aware(time: datetime) -> datetime:
    """Returns a time with a time zone. A project without USE_TZ has naive times in its TIME_ZONE."""
    return time if time.tzinfo is not None else time.replace(tzinfo=timezone.get_default_timezone())


def _in_django(time: datetime) -> datetime:
    if settings.USE_TZ:
        return aware(time)
    return aware(time).astimezone(timezone.get_default_timezone()).replace(tzinfo=None)
