"""`Task`, an ordinary function that can also be enqueued. `@app.task` registers a generated handler for it."""

import functools
import inspect
import sys
import typing
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final, Protocol, Self, Unpack, overload

import msgspec

from rota.errors import EnqueueError, PayloadError, SettingsError
from rota.queue.arguments.option_names import check_names
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.declarations.registry import Registry
from rota.queue.job import Enqueued, NewJob
from rota.queue.new_job import expired_job
from rota.queue.payloads.expiry import has_expired
from rota.queue.payloads.noted import decoder
from rota.reflection.introspection import as_quoted
from rota.worker.handlers.handler import FORMER, PAYLOAD_TYPE, Handler
from rota.worker.handlers.job_options import EnqueueOptions, TaskOptions
from rota.worker.handlers.task_arguments import Arguments
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.task_handler import HANDLER, forbid_generating, injected, task_handler
from rota.worker.io.execution.wrappers import shape_of
lazy from rota.steps.results import result_decoder
lazy from rota.tasks.io.direct_call import direct_call
lazy from rota.worker.handlers.former_jobs import checked_former

_CELERY_METHODS: Final = {
    "delay": "enqueue(…)",
    "apply_async": "using(…).enqueue(…)",
    "s": "new(…)",
    "si": "new(…)",
    "signature": "new(…)",
}
_ENQUEUE_METHODS: Final = ("enqueue", "aenqueue", "using")


class _BlockingQueue(Protocol):
    def enqueue(self, kind: str, payload: Any, /, **options: Any) -> Enqueued: ...


class _Queue(Protocol):
    """The part of `App` that a task uses."""

    @property
    def sync(self) -> _BlockingQueue: ...

    def enqueue(self, kind: str, payload: Any, /, **options: Any) -> Awaitable[Enqueued]: ...

    def new(self, kind: str, payload: Any, /, **options: Any) -> NewJob: ...

    def on(self, name: str, /) -> _Queue: ...


class Task[**P, R]:
    """A function that `@app.task` has registered. Calling it runs the function, and `enqueue` adds a job that does.

    Attributes:
        name: The task's name, which is stored with its jobs.
        function: The undecorated function.
    """

    __name__: str
    __qualname__: str

    def __init__(self, function: Callable[P, R], *, name: str, app: Any) -> None:
        _check_function(function, name=name)
        functools.update_wrapper(self, function)
        # `update_wrapper` leaves them out, because evaluating them may fail.
        with suppress(Exception):
            self.__annotations__ = function.__annotations__
        self.name = name
        self.function: Final = function  # A writable attribute would make the class invariant in R.
        self._app: _Queue = app
        self.__rota_options__: Mapping[str, Any] = {}
        call = task_handler(function, name=name)
        self._arguments: Arguments = getattr(call, PAYLOAD_TYPE)
        self._is_async = inspect.iscoroutinefunction(call)
        # With these, `inspect.iscoroutinefunction` treats the task as it treats the function.
        if inspect.isfunction(function):
            vars(self).update({key: getattr(function, key) for key in ("__code__", "__defaults__", "__kwdefaults__")})
        setattr(self, HANDLER, call)
        self._handler = call
        self._direct = Handler(KindSettings(name), call, call, self._is_async, msgspec.json.decode)
        self._direct.registry.app_of = app._registry.app_of
        self._call = injected(function, name=name, is_direct=True) if self._arguments._injected else function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function here and now. No job is added, and the arguments are not checked."""
        if self._is_async:
            return typing.cast("R", self._await_directly(self._call(*args, **kwargs)))
        with direct_call(self._direct):
            return self._call(*args, **kwargs)

    async def _await_directly(self, coroutine: Any) -> Any:
        with direct_call(self._direct):
            return await coroutine

    def using(self, **options: Unpack[EnqueueOptions]) -> Self:
        """Returns a copy of the task that enqueues with these options: `send_email.using(priority=5).enqueue(7)`.

        Args:
            **options: The options of `App.enqueue`, such as `conn`, `priority`, `delay_s` and `dedupe`.
                `database` selects one of several databases.

        Raises:
            EnqueueError: An option is unknown. Values are checked by the enqueue.
        """
        check_names(options, known=EnqueueOptions, where=f"{self.name}.using()", error=EnqueueError)
        # A new start time replaces the previous one, in either form.
        cleared = {"run_after": None, "delay_s": None} if options.keys() & {"run_after", "delay_s"} else {}
        configured = object.__new__(type(self))
        vars(configured).update(vars(self), __rota_options__={**self.__rota_options__, **cleared, **options})
        return configured

    @overload
    def enqueue[T](self: Task[P, Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs) -> Enqueued[T]: ...
    @overload
    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Enqueued[R]: ...
    def enqueue(self, /, *args: Any, **kwargs: Any) -> Enqueued[Any]:
        """Adds a job that calls the function with these arguments, and blocks until the database has it.

        In a coroutine, use `aenqueue`. This method works there too, but blocks the event loop while it waits.

        Returns:
            The job's `id`, and `created`. Pass it to `App.result` for the function's return value.

        Raises:
            PayloadError: The arguments do not match the function's signature or annotations, or cannot be stored. The
                other errors of `App.enqueue` apply too.
        """
        app, options = self._destination()
        return app.sync.enqueue(self.name, self._arguments.by_name(args, kwargs), **options)

    @overload
    async def aenqueue[T](
        self: Task[P, Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs
    ) -> Enqueued[T]: ...
    @overload
    async def aenqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> Enqueued[R]: ...
    async def aenqueue(self, /, *args: Any, **kwargs: Any) -> Enqueued[Any]:
        """The async form of `enqueue`."""
        app, options = self._destination()
        return await app.enqueue(self.name, self._arguments.by_name(args, kwargs), **options)

    def _destination(self) -> tuple[_Queue, dict[str, Any]]:
        """Returns the app on the database that `using` has selected, and the other options."""
        options = dict(self.__rota_options__)
        name = options.pop("database", None)
        return self._app if name is None else self._app.on(name), options

    @overload
    def new[T](self: Task[P, Coroutine[Any, Any, T]], /, *args: P.args, **kwargs: P.kwargs) -> NewJob[T]: ...
    @overload
    def new(self, /, *args: P.args, **kwargs: P.kwargs) -> NewJob[R]: ...
    def new(self, /, *args: Any, **kwargs: Any) -> NewJob:
        """Builds and validates a job without enqueueing it, for `enqueue_many`, batches and `ctx.enqueue`.

        Raises:
            PayloadError: The arguments are invalid, as for `enqueue`. In a replay, the error for a time that has passed
                since the job was created is raised only if the new job is added.
            EnqueueError: An option of `using` is invalid.
        """
        options = dict(self.__rota_options__)
        if options.pop("conn", None) is not None:
            raise EnqueueError(f"{self.name}.new() cannot use conn=…: pass it to the call that enqueues the job.")
        if options.pop("database", None) is not None:
            raise EnqueueError(f"{self.name}.new() cannot use database=…: enqueue the job through app.on(name).")
        named = self._arguments.by_name(args, kwargs)
        try:
            job = self._app.new(self.name, named, **options)
        except PayloadError as error:
            if not _may_repeat_valid_call(named, error):
                raise
            return expired_job(self.name, error, options)
        # `ctx.spawn` takes 0 for the default, and replaces it. It keeps None, which is stored as 0.
        return msgspec.structs.replace(job, priority=None) if options.get("priority") == 0 else job

    def __repr__(self) -> str:
        return f"<Task {self.name}>"

    def __reduce__(self) -> str:
        # Like a function, a task is pickled by its name and is not copied.
        return self.__qualname__

    if not TYPE_CHECKING:
        # Hidden from type checkers, which would otherwise accept every attribute.
        def __getattr__(self, name):
            advice = f": use {self.name}.{_CELERY_METHODS[name]}" if name in _CELERY_METHODS else ""
            raise AttributeError(f"A task has no attribute {name!r}{advice}.")

    @functools.cached_property
    def _result_decoder(self) -> Callable[[str], Any]:
        return result_decoder(self.function)


class TaskDecorator(Protocol):
    """What `app.task` returns when it is called with options."""

    def __call__[**P, T](self, function: Callable[P, T], /) -> Task[P, T]:
        """Registers the function."""
        ...


type MakeTask = Callable[..., Task[..., Any]]
"""Takes the arguments of `Task`."""


def declare(
    app: Any, function: Callable[..., Any], *, name: object, options: Mapping[str, Any], make: MakeTask
) -> Task[..., Any]:
    """Creates a task, and registers its handler with `app.job`."""
    if not callable(function) or not isinstance(name, str | None):
        wrong = name if callable(function) else function
        raise SettingsError(f"@app.task takes the task's name as a string, or a function; not {wrong!r}.")
    name = name or app._default_name(function)
    if not name:
        raise SettingsError(f"A {type(function).__name__} has no name of its own: use app.task(function, name=…).")
    check_names(options, known=TaskOptions, where=f"Task {name!r}", error=SettingsError)
    task = make(function, name=str(name), app=app)
    options = dict(options)
    aliases, upgrade = options.pop("aliases", None), options.pop("upgrade", None)
    if aliases is not None or upgrade is not None:
        setattr(task._handler, FORMER, checked_former(task.name, task._arguments, aliases=aliases, upgrade=upgrade))
    if upgrade is not None:
        forbid_generating(task._handler)
    app.job(task.name, payload=task._arguments, **options)(task._handler)
    introduce(task, app._registry)
    return task


def introduce(task: Task[..., Any], registry: Registry) -> None:
    """Makes a registry that has a task's handler recognize the task and its function, and decode its results."""
    registry.mark(task.function, task.name)
    former = getattr(task._handler, FORMER, None)
    if former is not None:
        registry.formers[task.name] = former
    for name in (task.name, *(former.aliases if former else ())):
        registry.result_decoders[name] = functools.partial(_result_of, task)
    # A registry recognizes the task by the attributes of its handler.
    vars(task).update(vars(task._handler))
    for method in _ENQUEUE_METHODS:
        # The task has copied the attributes of its function, which may be those of `explain_enqueue`.
        vars(task).pop(method, None)


def explain_enqueue(function: Callable[..., Any]) -> None:
    """Makes `enqueue` name the fix on a scheduled function that is not a `Task`, and must stay a plain function."""

    def refuse(*_args: Any, **_kwargs: Any) -> None:
        raise AttributeError(
            f"{function.__name__} only has a schedule. To enqueue it too, add @app.task below @app.cron or @app.every."
        )

    if inspect.isfunction(function):
        for method in _ENQUEUE_METHODS:
            vars(function).setdefault(method, refuse)


def _may_repeat_valid_call(named: Mapping[str, Any], error: PayloadError) -> bool:
    """Returns whether an earlier run may have built a job from these arguments, and passed it to a stored step."""
    context = CURRENT.get()
    if context is None or (run := context._steps_if_any()) is None:
        return False
    is_replaying = run.branches.logs.is_holding or run.branches.scheduler.turns.is_replaying
    return is_replaying and has_expired(named, error.path, since=context.job.created_at, now=datetime.now(UTC))


def _result_of(task: Task[..., Any], text: str) -> Any:
    """Decodes a stored result as the task's return type, or as it was returned if it is not of that type."""
    try:
        return task._result_decoder(text)
    except PayloadError:
        return decoder(Any)(text)


def check_takes(task: Task[..., Any], payload_class: type, *, use: str) -> None:
    """Raises `SettingsError` unless the task can be called with a payload that Rota builds itself."""
    if missing := task._arguments.missing_from(payload_class):
        raise SettingsError(
            f"Task {task.name!r} cannot be {use}, because nothing provides its argument {missing[0]!r}. "
            f"Give the parameter a default, or annotate it with rota.{payload_class.__name__}."
        )


def _check_function(function: Callable[..., Any], *, name: str) -> None:
    if isinstance(function, Task):
        raise SettingsError(f"{function.name} is already a task. To add a second name, register its `function`.")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise SettingsError(f"Task {name!r} is a generator: return one result instead of using `yield`.")
    try:
        shape = shape_of(function)
    except (TypeError, ValueError) as error:
        raise SettingsError(f"Task {name!r} is not a function: {error}.") from None
    for position, parameter in enumerate(shape.signature.parameters.values()):
        named_so = position == 0 and parameter.name in ("self", "ctx") and parameter.annotation is parameter.empty
        if (named_so or _is_context(parameter.annotation)) and parameter.name not in shape.optional:
            raise SettingsError(
                f"Task {name!r} has the parameter {parameter.name!r}, but a task receives only the arguments that are "
                "enqueued. Use a plain function, and call rota.current() for the job's context. For a function that "
                "takes (ctx, payload), use @app.job."
            )


def _is_context(annotation: object) -> bool:
    """Returns whether an annotation is `rota.Context`, which a program that has not used it need not load."""
    loaded = sys.modules.get("rota.worker.io.execution.ctx.context")
    return as_quoted(annotation) in (getattr(loaded, "Context", "rota.Context"), "rota.Context")
