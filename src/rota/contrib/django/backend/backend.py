"""`RotaBackend`, the class that Django's TASKS setting names."""

import dataclasses
import inspect
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Any, Final
from uuid import UUID

from asgiref.sync import async_to_sync, sync_to_async

from rota.app import App
from rota.contrib.django import conf, discovery, project
from rota.contrib.django.backend import checks, options, results, searching
from rota.contrib.django.backend.interface import (
    BaseTaskBackend,
    InvalidTask,
    Task,
    TaskResult,
    TaskResultDoesNotExist,
    normalize_json,
    signals,
    task_backends,
)
from rota.contrib.django.backend.kinds import DEFAULT, Arguments, Route
from rota.contrib.django.backend.payloads import callers_signature, injected_names
from rota.contrib.django.backend.registry import REGISTRY
from rota.contrib.django.isolation import DATABASES
from rota.errors import EnqueueError, SettingsError
from rota.io import waiting
from rota.io.postgres import framework
from rota.model.ids import JobId
from rota.queue.arguments.option_names import check_names
from rota.queue.client.io import joining
from rota.queue.job import NewJob
from rota.queue.new_job import JobOptions
from rota.queue.payloads.codec import BY_PRIMARY_KEY
lazy from rota.contrib.django.backend.direct_calls import for_direct_calls

_TASK_FIELDS: Final = frozenset(field.name for field in dataclasses.fields(Task))
_JOB_OPTIONS: Final = ("after", "parent")

framework.register(describe_task=searching.describe_task)


@dataclasses.dataclass(frozen=True, init=False, kw_only=True)
class RotaTask(Task):
    """A Django task that also takes Rota's options, as in `@task(max_tries=5)` and `.using(order_key="a")`."""

    _enqueue_options: Mapping[str, Any] = dataclasses.field(default_factory=dict, repr=False, compare=False)

    def __init__(self, **given: Any) -> None:
        object.__setattr__(self, "_enqueue_options", given.pop("_enqueue_options", {}))
        if extra := {name: given.pop(name) for name in list(given) if name not in _TASK_FIELDS}:
            try:
                options.job_options(**extra)(given["func"])
            except SettingsError as error:
                raise InvalidTask(str(error)) from None
        super().__init__(**given)

    def using(self, **given: Any) -> Any:
        """Returns a copy with Django's options and those of `App.enqueue`. A `TaskResult` may stand for its job."""
        if isinstance(given.get("run_after"), timedelta):
            given["delay_s"] = given.pop("run_after")
        own = {name: given.pop(name) for name in list(given) if name not in _TASK_FIELDS}
        check_names(own, known=JobOptions, where=f"{self.module_path}.using()", error=EnqueueError)
        task = super().using(**given)
        merged = {**self._enqueue_options, **own} | {name: _job_ids(own[name]) for name in own.keys() & _JOB_OPTIONS}
        # A new start time replaces the previous one, in either form.
        if given.get("run_after") is not None and "delay_s" not in own:
            merged.pop("delay_s", None)
        run_after = task.run_after if own.get("delay_s") is None else given.get("run_after")
        if merged and not isinstance(task.get_backend(), RotaBackend):
            raise InvalidTask(f"The option {min(merged)} needs a RotaBackend, and {task.backend!r} is another one.")
        return dataclasses.replace(task, run_after=run_after, _enqueue_options=merged)

    def new(self, /, *args: Any, **kwargs: Any) -> NewJob:
        """Builds the job for these arguments without enqueueing it, for `app.schedules.set`."""
        if not isinstance(backend := self.get_backend(), RotaBackend):
            raise InvalidTask(f"{self.module_path}.new() needs a RotaBackend, and {self.backend!r} is another one.")
        app, route, arguments = backend._prepare(self, args, kwargs)
        return app.new(route.kind, arguments, **_options(self, arguments))

    def call(self, /, *args: Any, **kwargs: Any) -> Any:
        """Runs the task here and now, and provides the dependencies that are not passed."""
        function = self._direct_function()
        if inspect.iscoroutinefunction(function):
            return async_to_sync(function)(*args, **kwargs)
        return function(*args, **kwargs)

    async def acall(self, /, *args: Any, **kwargs: Any) -> Any:
        """The asynchronous version of `call`."""
        function = self._direct_function()
        if inspect.iscoroutinefunction(function):
            return await function(*args, **kwargs)
        return await sync_to_async(function)(*args, **kwargs)

    def _direct_function(self) -> Callable[..., Any]:
        function: Callable[..., Any] = self.func
        return for_direct_calls(function, self.module_path) if injected_names(function) else function


class RotaBackend(BaseTaskBackend):
    """Stores Django's tasks as Rota's jobs, in the current transaction. `manage.py rota worker` runs them.

    Its OPTIONS are the defaults for the options of its tasks, which are those of `@app.job`.
    """

    task_class = RotaTask
    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        self._given_queues = params.get("QUEUES", ())

    def validate_task(self, task: Any) -> None:
        """Validates a task and registers it. Django calls this when a task is defined, and for each `.using(…)`."""
        super().validate_task(task)
        REGISTRY.add(task)

    def enqueue(self, task: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        """Adds a job on Django's connection, so that it commits or rolls back with the current transaction.

        Raises:
            TypeError: The arguments do not fit the task's function, or are not JSON values.
        """
        app, route, arguments = self._prepare(task, args, kwargs)
        job = app.sync.enqueue(route.kind, arguments, conn=_connection(app), **_options(task, arguments))
        result = results.new_result(task, job.id, arguments, backend=self.alias)
        if job.created:
            signals.task_enqueued.send(type(self), task_result=result)
        else:
            # The holder of a key may have been pruned, or may not be one of Django's tasks.
            with suppress(TaskResultDoesNotExist):
                result = results.for_duplicate(task, self.get_result(result.id))
        return result

    def _prepare(self, task: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> tuple[App, Route, Arguments]:
        self.validate_task(task)
        _check_arguments(task, args, kwargs)
        app = project.project_app()
        route = self._route(app, task)
        run_after = task.run_after and results.aware(task.run_after)
        other_queue = None if route.queue == task.queue_name else task.queue_name
        try:
            arguments = Arguments(normalize_json(args), normalize_json(kwargs), run_after, other_queue)
        except TypeError as error:
            raise TypeError(
                f"The arguments of {task.module_path} must be JSON values. {error}. "
                f"For a model instance, {BY_PRIMARY_KEY}."
            ) from None
        return app, route, arguments

    def get_result(self, result_id: str) -> Any:
        """Returns the current state of a task that was enqueued on this backend.

        Raises:
            TaskResultDoesNotExist: There is no such job, or it does not belong to a task of this project and backend.
        """
        try:
            job_id = JobId(UUID(str(result_id)))
        except ValueError:
            raise TaskResultDoesNotExist(result_id) from None
        app = project.project_app()
        if (history := results.read_history(app, job_id)) is None:
            raise TaskResultDoesNotExist(result_id)
        waiting.polled(job_id, ended=history[0].finished_at is not None)
        kind = history[0].kind
        if kind not in REGISTRY.routes:
            self.declare_tasks(app)
        if (route := REGISTRY.routes.get(kind)) is None or route.alias != self.alias:
            raise TaskResultDoesNotExist(
                f"The job {result_id} runs {kind!r}, which is not a known task of the backend {self.alias!r}."
            )
        return results.stored_result(route, *history)

    def check(self, **_options: Any) -> list[Any]:
        """Returns the messages for Django's system checks."""
        return checks.messages(self)

    def check_settings(self) -> None:
        """Raises `SettingsError` if this backend's QUEUES or OPTIONS are invalid."""
        place = f"TASKS[{self.alias!r}]"
        if isinstance(self._given_queues, str) or not all(isinstance(queue, str) for queue in self.queues):
            raise SettingsError(f"{place}['QUEUES'] is {self._given_queues!r}: use a list of names.")
        if not isinstance(self.options, Mapping):
            raise SettingsError(f"{place}['OPTIONS'] is {self.options!r}: use a dictionary.")
        options.check(self.options, owner=f"{place}['OPTIONS']")

    @staticmethod
    def declare_tasks(app: App) -> None:
        """Declares the kinds of all known tasks in the project's app."""
        REGISTRY.add_modules(discovery.discover().modules)
        REGISTRY.declare(app, [task_backends[alias] for alias in conf.task_backends()])

    def _route(self, app: App, task: Any) -> Route:
        route = Route(task, self.alias, task.queue_name)
        if route.kind not in REGISTRY.routes:
            self.declare_tasks(app)
        if route.kind in REGISTRY.routes or self.queues:
            return route
        warnings.warn(
            f"No worker knows the queue {task.queue_name!r}, so {task.module_path} runs in the default queue. "
            f"List your queues in TASKS[{self.alias!r}]['QUEUES'].",
            stacklevel=5,
        )
        return Route(task, self.alias, DEFAULT)


def _options(task: Any, arguments: Arguments) -> dict[str, Any]:
    return {"priority": int(task.priority), "run_after": arguments.run_after, **getattr(task, "_enqueue_options", {})}


def _job_ids(jobs: Any) -> Any:
    if isinstance(jobs, Iterable) and not isinstance(jobs, str | bytes | Mapping):
        return [_job_ids(job) for job in jobs]
    return jobs.id if isinstance(jobs, TaskResult) else jobs


def _connection(app: App) -> Any:
    """Returns Django's connection to the database of the running job or this process, or else to ROTA_DATABASE.

    It is None for a named database that Django does not know, which the app then reaches by itself, in tests
    without PostgreSQL, and for a call that stays outside the transaction.
    """
    if DATABASES.lacks_postgres() or joining.is_outside():
        return None
    name = app._router.default()
    connection = conf.connection(name) if name is None or name in conf.aliases() else None
    if connection is not None and not app._is_in_memory and (transactions := joining.transactions()):
        opened = transactions.open(is_write=True)
        if opened and connection not in opened:
            raise joining.cannot_join(opened[0])
    return connection


def _check_arguments(task: Any, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
    if injected := injected_names(task.func).intersection(kwargs):
        raise TypeError(f"Cannot enqueue {task.module_path}: {min(injected)!r} is injected by rota.Depends.")
    signature = callers_signature(task.func)
    try:
        signature.bind(*([None] if task.takes_context else []), *args, **kwargs)
    except TypeError as error:
        raise TypeError(f"Cannot enqueue {task.module_path}{signature}: {error}.") from None
