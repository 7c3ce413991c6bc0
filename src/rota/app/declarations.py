"""The decorators that declare a program's handlers, tasks and passes (periodic tasks).

A decorator validates and records its arguments. They are combined with the settings on first use, so that a module with
handlers can be imported without any settings. This module opens no connections: `App` adds those.
"""

import sys
import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cache, cached_property, partial
from math import inf
from typing import Any, Concatenate, Final, Self, Unpack, overload
from weakref import WeakValueDictionary

from msgspec import structs

from rota import settings as settings_module
from rota.errors import EnqueueError, SettingsError
from rota.formats.durations import Duration, to_seconds
from rota.io import tracing
from rota.queue.arguments.option_names import check_names
from rota.queue.arguments.validation import PRIORITY_MAX, is_number
from rota.queue.conditions import Served
from rota.queue.declarations.kind_settings import EXEC_LIMIT, LIMIT, MAX_TRIES, KindSettings
from rota.queue.declarations.queues import kinds_of, served_by
from rota.queue.declarations.registry import Registry
from rota.queue.failures import JobFailure
from rota.queue.job import NewJob
from rota.queue.new_job import (
    JobOptions,
    KindRules,
    build_job,
    checked_follow_up,
)
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.noted import CustomPayload, decoder
from rota.queue.payloads.payload_type import PayloadType
from rota.queue.payloads.plans import forget_unresolved, plan_of
from rota.queue.retry import Fixed
from rota.reflection.introspection import program_stacklevel
from rota.settings import LIMIT_TABLES, Settings, django_setting
from rota.tasks.definition import Definition, module_of
from rota.worker.handlers.handler_types import KindFor, PayloadFor
from rota.worker.handlers.job_options import (
    FOR_ENQUEUE,
    RETRY_OPTIONS,
    HandlerOptions,
    TaskOptions,
    kind_fields,
    with_defaults,
)
from rota.worker.handlers.signatures import signature_warning
from rota.worker.io.hooks.registry import HookDecorators
lazy from rota.io.host import cpu_count
lazy from rota.queue.declarations.default_zone import check_default_zone
lazy from rota.queue.pass_run import PassRun
lazy from rota.queue.periodic import INTERVAL_S_MAX, Declared, Every, Schedule, checked_expiry, cron_schedule
lazy from rota.queue.periodic import check as check_schedule
lazy from rota.tasks.io.chunk_task import ChunkTask, ChunkTaskDecorator
lazy from rota.tasks.io.outer_decorators import check_outermost
lazy from rota.tasks.io.task import MakeTask, Task, TaskDecorator, check_takes, declare, explain_enqueue
lazy from rota.worker.claiming.budget import check_roles, default_limit
lazy from rota.worker.completions.time_limit import default_quiet_s
lazy from rota.worker.handlers.chunk_options import for_chunks
lazy from rota.worker.handlers.former_jobs import aliases_by_task, under_each_name, with_former_names
lazy from rota.worker.handlers.handler import (
    CHUNKING,
    FORMER,
    PAYLOAD_TYPE,
    PREFORK,
    Handler,
    make_handler,
    payload_type_of,
    why_no_timeout,
)
lazy from rota.worker.handlers.options_function import declared_options, fixed_priority
lazy from rota.worker.io.execution.task_handler import HANDLER, injected

KindOrHandler = str | Callable[..., Any]

_DEFAULT_ZONE: Final[Any] = sentinel("DEFAULT_ZONE")
"""Not None, which stays an error because it usually comes from an unset variable."""
DECLARERS: Final[WeakValueDictionary[int, TaskDecorators]] = WeakValueDictionary()
"""The apps and blueprints of this process, by `id`, because a program's subclass need not be hashable."""


class TaskDecorators:
    """The decorators that declare tasks and schedules. This is a base class of `App` and `Blueprint`."""

    def __init__(self) -> None:
        self._functions: dict[str, tuple[Callable[..., Any], Mapping[str, Any]]] = {}
        self._registry = Registry()
        self._defaults: Mapping[str, Any] = {}
        self._qualified_names = False
        self._definitions: dict[str, Definition] = {}
        self._passes: dict[str, Declared] = {}
        self._crons_without_zone: dict[str, str] = {}
        DECLARERS[id(self)] = self

    @overload
    def job[Function: Callable[..., Any]](self, name: Function, /) -> Function: ...

    @overload
    def job[Function: Callable[..., Any]](
        self, name: str | None = None, /, **options: Unpack[HandlerOptions]
    ) -> Callable[[Function], Function]: ...

    def job(self, name: str | Callable[..., Any] | None = None, /, **options: Unpack[HandlerOptions]) -> Any:
        """Registers a function that takes `(ctx, payload)`, `(ctx)` or nothing as a task, and returns it unchanged.

        Use it as `@app.job`, or with options as `@app.job("send_email", max_tries=5)`.

        Args:
            name: The name of the task, 1 to 200 characters. The default is the function's name.
            **options: The keys of `HandlerOptions`, such as `queue`, `limit`, `max_tries`, `retry` and `timeout_s`.

        Raises:
            SettingsError: An option is invalid, or another task has this name. A function that does not fit its
                options, or a conflict with the settings, is reported when a worker starts.
        """
        check_names(options, known=HandlerOptions, where="@app.job", error=TypeError)

        def register(function: Any) -> Any:
            if not callable(function):
                raise SettingsError(f"@app.job takes the task's name as a string, or a function; not {function!r}.")
            kind = str(name) if name and isinstance(name, str) else self._default_name(function)
            merged = with_defaults(options, self._defaults, name=kind)
            if (chunking := getattr(function, CHUNKING, None)) is not None:
                merged = for_chunks(merged, own=options, kind=kind) | {"chunking": chunking}
            self._add_job(kind, function, merged)
            self._job_added(kind, options)
            return function

        return register if name is None or isinstance(name, str) else register(name)

    def _add_job(self, kind: str, function: Callable[..., Any], options: Mapping[str, Any]) -> None:
        check_text("The name of a task", kind)
        if not kind or len(kind) > 200:
            raise SettingsError(f"Invalid task name {kind[:50]!r}: use 1 to 200 characters.")
        if kind in self._functions and not self._definitions[kind].is_replaced_by(Definition.of(function)):
            raise _two_handlers(kind, self._functions[kind][0], function, is_periodic=kind in self._passes)
        fields = kind_fields(options)
        fields["on_failure"] = self._on_failure_kind(kind, fields["on_failure"])
        _check_options(kind, fields)
        payload_type = cache(partial(_payload_type, function, kind, _given_type(fields)))
        declared = declared_options(kind, options, payload_type) if options.keys() & FOR_ENQUEUE else None
        at_most_once = bool(fields["at_most_once"])
        if at_most_once:
            fields["max_tries"] = None  # The start sets it to 1. Until then, a lost claim may be repeated.
        if (warning := signature_warning(function, kind=kind)) is not None:
            warnings.warn(warning, stacklevel=program_stacklevel())
        self._functions[kind] = (function, fields)
        self._definitions[kind] = Definition.of(function)
        self._passes.pop(kind, None)
        self._crons_without_zone.pop(kind, None)
        no_timeout = why_no_timeout(function, isolation=fields["isolation"])
        rules = KindRules(kind, payload_type, fields["max_tries"], at_most_once, no_timeout, declared)
        if (former := getattr(function, FORMER, None)) is not None:
            for alias in former.aliases:
                self._registry.add_alias(former.rules(alias, rules), of=kind)
            rules = former.rules(kind, rules)
        self._registry.add(function, rules)
        if fields["payload_type"] is not Any:
            with suppress(AttributeError, TypeError):
                setattr(getattr(function, "__func__", function), PAYLOAD_TYPE, fields["payload_type"])
        self._declared(function)

    @overload
    def task[**P, T](
        self, function: Callable[P, T], /, *, name: str | None = None, **options: Unpack[TaskOptions]
    ) -> Task[P, T]: ...
    @overload
    def task(
        self, function: str | None = None, /, *, name: str | None = None, **options: Unpack[TaskOptions]
    ) -> TaskDecorator: ...
    def task(self, function: Any = None, /, *, name: str | None = None, **options: Unpack[TaskOptions]) -> Any:
        """Registers an ordinary function, plain or async, as a task: `send_email.enqueue(7)` adds a job that calls it.

        Use it as `@app.task`, with options as `@app.task(max_tries=5)`, or with a name as `@app.task("mail.send")`.
        See docs/guide/tasks.md.

        Args:
            function: The function, or the task's name.
            name: The task's name, which is stored with its jobs. The default is the function's name.
            **options: The options of `job` except `payload`, and `aliases` and `upgrade`.

        Raises:
            SettingsError: An option is invalid, the name is taken, or the function cannot be a task.
        """
        if function is None or (isinstance(function, str) and name is None):
            return lambda decorated: self.task(decorated, name=function or name, **options)
        return self._task(function, name, options, Task)

    @overload
    def chunk_task[Item, **P, R](
        self,
        function: Callable[Concatenate[list[Item], P], R],
        /,
        *,
        size: int = ...,
        wait_s: Duration = ...,
        name: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> ChunkTask[Item, P, R]: ...
    @overload
    def chunk_task(
        self,
        function: str | None = None,
        /,
        *,
        size: int = ...,
        wait_s: Duration = ...,
        name: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> ChunkTaskDecorator: ...
    def chunk_task(
        self,
        function: Any = None,
        /,
        *,
        size: int = 100,
        wait_s: Duration = 0.1,
        name: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> Any:
        """Registers a function that takes a list as a task: `embed.enqueue(item)` adds a job, and jobs share calls.

        The function returns None, or one entry for each item: that job's result, exception or outcome. A call takes
        one slot, and counts once against limits and rates, but a `KeyLimit` counts jobs.
        See docs/guide/chunk-tasks.md.

        Args:
            function: The function, or the task's name.
            size: The most items in one call, 1 to 1,000. They all belong to one tenant.
            wait_s: How long a due job waits for others, from 0 seconds to an hour.
            name: The task's name, as for `task`.
            **options: The options of `task`, except `at_most_once`, `compensate` and `step_threads`.

        Raises:
            SettingsError: An option is invalid, the name is taken, or the function cannot be a chunk task.
        """
        if function is None or (isinstance(function, str) and name is None):
            return partial(self.chunk_task, size=size, wait_s=wait_s, name=function or name, **options)
        return self._task(function, name, options, partial(ChunkTask[Any, ..., Any], size=size, wait_s=wait_s))

    def _task(self, function: Any, name: object, options: Mapping[str, Any], make: MakeTask) -> Task[..., Any]:
        return declare(self, function, name=name, options=options, make=make)

    def _default_name(self, function: Callable[..., Any]) -> str:
        """Returns the name of a function's kind, or "" if it has none."""
        name = str(getattr(function, "__name__", ""))
        return f"{module_of(function)}.{name}" if name and self._qualified_names else name

    def _on_failure_kind(self, kind: str, handler: KindOrHandler | None) -> str | None:
        """Returns the name of the kind that follows a failure of `kind`. Raises `SettingsError` for a loop."""
        if callable(handler):
            if (rules := self._registry.find(handler)) is None:
                raise SettingsError(
                    f"Task {kind!r} has on_failure={getattr(handler, '__name__', handler)}, which is not a task of "
                    "this app. Decorate it with @app.task, or give a task's name."
                )
            if isinstance(handler, Task):
                check_takes(handler, JobFailure, use=f"the on_failure of {kind!r}")
            handler = rules.name
        chain = [kind, handler]
        while isinstance(last := chain[-1], str) and last in self._functions:
            chain.append(self._functions[last][1]["on_failure"])
        if chain[-1] == kind:
            loop = " -> ".join(map(repr, chain))
            raise SettingsError(f"The on_failure options form a loop: {loop}. Remove one of them.")
        return handler

    def _declared(self, function: Callable[..., Any]) -> None:
        """Called for each new handler. The app for Django extends this."""
        self.__dict__.pop("_handlers", None)

    def _job_added(self, kind: str, options: Mapping[str, Any]) -> None:
        """Called for each new kind with its options as they were written. `Blueprint` extends this."""

    def _add_pass(self, kind: str, declared: Declared, line_without_zone: str | None) -> None:
        self._passes[kind] = declared
        if line_without_zone is not None:
            self._crons_without_zone[kind] = line_without_zone
        self.__dict__.pop("_handlers", None)

    def every[Function: Callable[..., Any]](
        self,
        interval: Duration = 0,
        *,
        days: float = 0,
        hours: float = 0,
        minutes: float = 0,
        seconds: Duration = 0,
        name: str | None = None,
        first_after_s: Duration | None = None,
        expires: Duration | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Callable[[Function], Function]:
        """Schedules a task or a function to run once per interval, across all workers.

        Write `@app.every(minutes=5)` or `@app.every(timedelta(minutes=5))`. The parts add up to an interval from 1
        second to ten years. It is elapsed time, so daylight saving time does not affect it.

        Args:
            interval: The interval, as a `timedelta` or in seconds.
            days: Days of the interval.
            hours: Hours of the interval.
            minutes: Minutes of the interval.
            seconds: Seconds of the interval.
            name: The name of the schedule and of its task. The default is the function's name.
            first_after_s: The delay before a new schedule's first run, from 0 seconds to ten years. The default is one
                interval.
            expires: A run that has not started this long after its due time ends as `expired`.
            **options: The options of `job`. `limit` is 1 by default. For a task, only `priority`, which its
                scheduled jobs then have instead of the task's.

        Raises:
            SettingsError: The interval or an option is invalid.
        """
        interval, seconds = to_seconds(interval), to_seconds(seconds)
        parts = {"interval": interval, "days": days, "hours": hours, "minutes": minutes, "seconds": seconds}
        for part, value in parts.items():
            if not is_number(value, 0, INTERVAL_S_MAX):
                raise SettingsError(f"Invalid {part}={value!r} for a schedule: use a number, for at most ten years.")
        interval_s = interval + days * 86_400 + hours * 3600 + minutes * 60 + seconds
        return self._pass(
            Every(interval_s),
            name,
            options,
            expires=expires,
            first_after_s=to_seconds(first_after_s),
        )

    def cron[Function: Callable[..., Any]](
        self,
        line: str,
        *,
        tz: str = _DEFAULT_ZONE,
        name: str | None = None,
        expires: Duration | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Callable[[Function], Function]:
        """Schedules a task or a function to run at the times of a cron expression, once across all workers.

        Args:
            line: A cron expression: minute, hour, day, month and weekday, such as `0 3 * * *`. With six fields, the
                first is the second. Nicknames such as `@daily` work too.
            tz: The time zone of the schedule, such as `Europe/Berlin`. The default is UTC. If Django's `TIME_ZONE`
                would give other times, a worker refuses to start without it.
            name: The name of the schedule and of its task. The default is the function's name.
            expires: A run that has not started this long after its due time ends as `expired`.
            **options: The options of `job`, as for `every`.

        Raises:
            SettingsError: The cron expression, the time zone or an option is invalid.
        """
        for option, value in options.items():
            if option in ("timezone", "time_zone", "tzinfo"):
                raise SettingsError(f"A cron schedule has no option {option!r}: write tz={str(value)!r}.")
        schedule = cron_schedule(line, "UTC" if tz is _DEFAULT_ZONE else tz)
        line_without_zone = schedule.line if tz is _DEFAULT_ZONE else None
        return self._pass(schedule, name, options, expires=expires, line_without_zone=line_without_zone)

    def _pass[Function: Callable[..., Any]](
        self,
        schedule: Schedule,
        name: str | None,
        options: Mapping[str, Any],
        *,
        expires: Duration | None,
        first_after_s: float | None = None,
        line_without_zone: str | None = None,
    ) -> Callable[[Function], Function]:
        own_priority = options.get("priority")
        options = {option: value for option, value in options.items() if option != "priority"}

        def register(function: Function) -> Function:
            is_task = isinstance(function, Task)
            kind = self._task_as_pass(function, name, options) if is_task else str(name or self._default_name(function))
            check_schedule(schedule, name=kind)
            if own_priority is not None and not is_number(own_priority, -PRIORITY_MAX, PRIORITY_MAX, whole=True):
                raise SettingsError(f"The schedule {kind!r} has priority={own_priority!r}: use a 32-bit integer.")
            if first_after_s is not None and not is_number(first_after_s, 0, INTERVAL_S_MAX):
                raise SettingsError(
                    f"The schedule {kind!r} has first_after_s={first_after_s!r}: use 0 seconds or more."
                )
            expires_s = checked_expiry(expires, name=kind)
            if not is_task:
                self.job(kind, **{"limit": 1, **options})(function)
                explain_enqueue(function)
            of_task = self._fixed_priority(kind, use="scheduled in the code") or 0
            priority = of_task if own_priority is None else own_priority
            self._add_pass(kind, Declared(str(schedule), priority, first_after_s, expires_s), line_without_zone)
            return function

        return register

    def _fixed_priority(self, kind: str, *, use: str) -> int | None:
        """Returns the priority that a task declares, for a use in which the database creates its jobs."""
        rules = self._registry.rules_of(kind)
        return None if rules.declared is None else fixed_priority(rules, use=use)

    def _task_as_pass(self, task: Any, name: str | None, options: Mapping[str, Any]) -> str:
        """Checks that a task can run on a schedule, and returns its name."""
        if hasattr(task, CHUNKING):
            raise SettingsError(
                f"Chunk task {task.name!r} cannot have a schedule, because nothing provides its item. "
                "Schedule another task that enqueues the items."
            )
        if self._registry.find(task) is None:
            raise SettingsError(
                f"Task {task.name!r} belongs to another app or blueprint, so this one cannot schedule it. "
                "An app can schedule a blueprint's task after app.include."
            )
        if options or name not in (None, task.name):
            check_names(options, known=TaskOptions, where=f"The schedule of task {task.name!r}", error=SettingsError)
            option = next(iter(options), "name")
            raise SettingsError(f"The schedule of task {task.name!r} has the option {option}: give it to @app.task.")
        if task.name in self._passes:
            raise SettingsError(f"Task {task.name!r} has two schedules. Call it from a second task for the other one.")
        check_takes(task, PassRun, use="scheduled")
        return str(task.name)


class BaseBlueprint(TaskDecorators, ABC):
    """The part of `Blueprint` that an app uses."""

    @abstractmethod
    def _add_app(self, app: Declarations, *, default: bool) -> None:
        """Repeats the blueprint's declarations in the app."""


class Declarations(TaskDecorators, HookDecorators):
    """A program without connections: its settings, handlers, passes and hooks. `App` extends it with a queue.

    Args:
        flags: Settings that override the file and the environment, as command-line flags do.
        settings: The complete settings. If None, they are loaded on first use.
    """

    def __init__(self, flags: Mapping[str, Any], settings: Settings | None) -> None:
        super().__init__()
        self._flags = flags
        self._ordered_queues = False
        self._uncompared_settings: set[str] = set()
        self._given_settings = settings
        self._blueprint_kinds: set[str] = set()

    def override(self, **flags: Any) -> Self:
        """Overrides settings by name, as command-line flags do, and returns the app. Call it before the first use.

        Values that are None are ignored.
        """
        self._flags = {**self._flags, **{name: value for name, value in flags.items() if value is not None}}
        if self._given_settings is not None:
            if flags.get("concurrency"):
                flags["role_concurrency"] = {}
            self._given_settings = replace(
                self._given_settings, **{name: value for name, value in flags.items() if value is not None}
            )
        for cached in ("settings", "_handlers"):
            self.__dict__.pop(cached, None)
        return self

    def include(self, blueprint: BaseBlueprint, *, default: bool = False) -> None:
        """Adds the tasks and schedules of a blueprint, also those that it declares later. A second call adds nothing.

        Args:
            blueprint: The `Blueprint`. The app's `defaults` apply to its tasks.
            default: Makes the tasks enqueue through this app, if apps with other databases include the blueprint too.

        Raises:
            SettingsError: A task's name is taken, or the app has `qualified_names` and the blueprint does not.
        """
        if not isinstance(blueprint, BaseBlueprint):
            raise SettingsError(f"app.include takes a rota.Blueprint, not {blueprint!r}.")
        blueprint._add_app(self, default=default)

    @cached_property
    def settings(self) -> Settings:
        """The app's settings, loaded on first use.

        Raises:
            SettingsError: A setting is unknown or invalid.
        """
        return self._given_settings or settings_module.load(flags=self._flags)

    @cached_property
    def _handlers(self) -> dict[str, Handler]:
        """The tasks by name and by alias, with the defaults and limits of the settings applied.

        Raises:
            SettingsError: A task is invalid, or a limit is set for an unknown task.
        """
        settings = self.settings
        handlers, usual_limit = {}, default_limit(settings, cpu_count)
        for name, (function, options) in self._functions.items():
            overrides = {key: value for key, value in options.items() if value is not None}
            lease_s = overrides.get("lease_s", settings.lease_s)
            limit, fleet = (settings_module.limit_of(settings, name, table=table) for table in LIMIT_TABLES)
            if limit is not None:
                overrides.pop("urgent_priority", None)
                overrides["limit"] = limit
            if overrides.get("limit") == "cpu":
                overrides |= {"limit": cpu_count(), "cpu_bound": True}
            if fleet is not None:
                overrides["limits"] = replace(overrides["limits"], fleet=fleet)
            if "on_failure" in overrides:
                use = f"the on_failure of {name!r}"
                overrides["on_failure_priority"] = self._fixed_priority(overrides["on_failure"], use=use)
            kind = KindSettings(
                name=name,
                is_periodic=name in self._passes,
                repeats_only_try="chunking" in overrides or not overrides.get("at_most_once", True),
                timeout_grace_s=0.0 if hasattr(function, PREFORK) else settings.timeout_grace_s,
                has_own_lease="lease_s" in overrides,
                has_default_limit="limit" not in overrides and not overrides.get("exec") and settings.limit == LIMIT,
                quiet_s=0.0 if "lease_s" in overrides else default_quiet_s(function, settings),
                **{
                    "limit": EXEC_LIMIT if overrides.get("exec") else usual_limit,
                    "lease_s": lease_s,
                    # A short lease gets a shorter heartbeat interval, unless the kind sets one.
                    "heartbeat_s": min(settings.heartbeat_s, lease_s / 3) if is_number(lease_s, 1, inf) else 0,
                    "max_tries": MAX_TRIES if overrides.get("at_most_once") else settings.max_tries,
                    "retry": Fixed(),
                    **overrides,
                },
            )
            handlers[name] = make_handler(function, kind=kind, registry=self._registry, inject=injected)
        unknown = settings_module.unknown_limits(settings, list(handlers))
        if unknown:
            known = ", ".join(sorted(handlers)) or "none"
            raise SettingsError(f"{unknown[0]} limits a task that this program does not have. Its tasks: {known}.")
        for name, aliases in self._aliases().items():
            handlers |= under_each_name(handlers[name], aliases)
        return handlers

    def _aliases(self) -> dict[str, tuple[str, ...]]:
        """Returns the former names of each task that has any. Raises `SettingsError` if two tasks have one name."""
        functions = {name: function for name, (function, _options) in self._functions.items()}
        return aliases_by_task(functions) if any(hasattr(one, FORMER) for one in functions.values()) else {}

    def _settings_with_aliases(self) -> Settings:
        """Returns the settings, in which a role that lists a task also lists its former names."""
        if aliases := self._aliases():
            return replace(self.settings, roles=with_former_names(self.settings.roles, aliases))
        return self.settings

    def _check_declarations(self) -> None:
        """Raises `SettingsError` if jobs would not run as written. Only a program that is fully imported shows that."""
        for name, (function, _options) in self._functions.items():
            check_outermost(name, function)
        for name, line in self._crons_without_zone.items():
            check_default_zone(line, project_zone=django_setting.time_zone(), name=name)

    def _taken(self) -> dict[str, Handler]:
        """Returns the tasks that this process runs, given its settings `queue` and `role`.

        Raises:
            SettingsError: A setting, a task or a queue is invalid.
        """
        queues = {name: handler.kind.queue for name, handler in self._handlers.items()}
        self._check_declarations()
        check_roles(self.settings, queues.values())
        taken = kinds_of(self.settings.role, kinds=queues, table=self._settings_with_aliases().roles)
        if self.settings.queue:
            self._served()  # It validates the names.
            return dict(self._handlers)
        return {name: handler for name, handler in self._handlers.items() if name in taken}

    def _served(self) -> Served:
        queues = {name: handler.kind.queue for name, handler in self._handlers.items()}
        return served_by(self._settings_with_aliases(), kinds=queues, ordered=self._ordered_queues)

    def new[PayloadT](
        self,
        kind: KindFor[PayloadT],
        payload: PayloadFor[PayloadT] = None,
        **options: Unpack[JobOptions],
    ) -> NewJob:
        """Builds and validates a job without enqueueing it, for `enqueue_many` and batches.

        The arguments are those of `enqueue`.
        """
        trace = tracing.current() if tracing.API in sys.modules else None
        return build_job(self._registry.resolve(kind), payload, trace, **options)

    def _follow_up(self, then: NewJob | tuple[KindOrHandler, Any]) -> NewJob:
        if not isinstance(then, NewJob) and not (isinstance(then, tuple | list) and len(then) in (1, 2)):
            raise EnqueueError("Invalid `then` of a batch: give (task, payload), or a job made with app.new(…).")
        job = checked_follow_up(then if isinstance(then, NewJob) else self.new(*then))
        payload_type = self._registry.payload_type(job.kind)
        return job if payload_type is None else structs.replace(job, payload=payload_type.for_batch(job.payload))


def _payload_type(function: Callable[..., Any], kind: str, given: Any) -> PayloadType | None:
    try:
        declared = payload_type_of(function, kind=kind, given=given)
        return declared if isinstance(declared, PayloadType) else PayloadType(declared)
    except SettingsError, TypeError, ValueError, NameError:
        # The worker reports this when it starts. A process that only enqueues need not fail.
        return None


def _two_handlers(
    kind: str, first: Callable[..., Any], second: Callable[..., Any], *, is_periodic: bool
) -> SettingsError:
    if is_periodic and getattr(first, HANDLER, None) is second:
        return SettingsError(
            f"Task {kind!r} has @app.task above its schedule. Swap them: @app.cron or @app.every goes on top."
        )
    modules = [getattr(function, "__module__", None) for function in (first, second)]
    decorator = "task" if getattr(second, "__qualname__", "").endswith(HANDLER) else "job"
    if modules[0] == modules[1]:
        return SettingsError(f"Two tasks have the name {kind!r}. Give one of them another name.")
    return SettingsError(
        f"Two tasks have the name {kind!r}, in the modules {modules[0]} and {modules[1]}: a task's default name does "
        f'not include the module. Give one of them another name, such as @app.{decorator}("{modules[1]}.{kind}").'
        " A new app can qualify all names instead: rota.App(qualified_names=True)."
    )


def _given_type(options: Mapping[str, Any]) -> Any:
    return Any if options["payload_type"] is None else options["payload_type"]


def _check_options(kind: str, options: Mapping[str, Any]) -> None:
    """Raises `SettingsError`, naming the kind and the option, for options that no settings could make valid."""
    given = {name: value for name, value in options.items() if value is not None}
    if given.get("limit") == "cpu":
        given |= {"limit": 1, "cpu_bound": True}
    # The settings supply a missing lease_s or heartbeat_s, so the most permissive value is assumed for it.
    KindSettings(name=kind, **{"lease_s": 86_400, "heartbeat_s": 0.1, **given}).check()
    if given.get("at_most_once"):
        if given.get("compensate"):
            raise SettingsError(f"Task {kind!r} has at_most_once=True, so it cannot run again to compensate.")
        for name in RETRY_OPTIONS:
            if given.get(name, 1) != 1:
                raise SettingsError(f"Task {kind!r} has at_most_once=True, so it is never retried: leave out {name}.")
    if isinstance(options["payload_type"], CustomPayload):
        # Its annotations may refer to classes that are defined further down.
        return
    try:
        plan = plan_of(_given_type(options))
        # The type may refer to a class that is defined further down.
        if not forget_unresolved(plan):
            decoder(plan)
    except TypeError as error:
        raise SettingsError(f"Task {kind!r} has a payload type that cannot be read from JSON: {error}.") from None
