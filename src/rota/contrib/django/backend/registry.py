"""The Django tasks of this process, and their kinds in the project's app.

A job's kind is only ever looked up here. It is never imported, so a row cannot make a process import a module.
"""

import hashlib
import sys
import threading
from collections.abc import Iterable, Sequence
from functools import partial
from inspect import Parameter
from types import ModuleType
from typing import Any, Final

from msgspec.structs import replace

from rota.app import App
from rota.contrib.django.backend import options as task_options
from rota.contrib.django.backend.interface import Task
from rota.contrib.django.backend.kinds import DEFAULT, Route, role_of
from rota.contrib.django.backend.payloads import TaskPayload, callers_signature
from rota.contrib.django.backend.running import handler_of
from rota.contrib.django.project import manage_connections
from rota.queue.payloads.signatures import Signature, signature_of_parameters
from rota.worker.handlers.handler import CANNOT_REPORT, FRAMEWORK_TASK, IS_TASK


class Registry:
    """Collects tasks, and declares their kinds.

    Attributes:
        tasks: The tasks by their module path.
        routes: The declared kinds, by name.
    """

    def __init__(self) -> None:
        self.tasks: dict[str, Any] = {}
        self.routes: dict[str, Route] = {}
        self._lock = threading.Lock()

    def add(self, task: Any) -> None:
        """Registers a task. Copies from `.using(…)` are ignored."""
        if task.module_path not in self.tasks:
            # A task that was defined for another backend arrives here as such a copy.
            defined = getattr(sys.modules.get(task.func.__module__), task.name, None)
            self.tasks[task.module_path] = defined if getattr(defined, "func", None) is task.func else task

    def add_modules(self, modules: Iterable[ModuleType]) -> None:
        """Registers the tasks in these modules. Those of other backends can be sent here with `.using(backend=…)`."""
        for module in modules:
            for value in list(vars(module).values()):
                # `isinstance` would evaluate lazy objects.
                if issubclass(type(value), Task):
                    self.add(value)

    def declare(self, app: App, backends: Sequence[Any]) -> None:
        """Declares a kind for each task on each queue of each backend, unless it exists.

        Raises:
            SettingsError: A backend or a task has an invalid option.
        """
        with self._lock:
            tasks = list(self.tasks.values())
            for backend in backends:
                backend.check_settings()
                # An empty QUEUES allows any name.
                queues = sorted(backend.queues or {DEFAULT, *(task.queue_name for task in tasks)})
                for route in (Route(task, backend.alias, queue) for task in tasks for queue in queues):
                    if route.kind not in app._functions:
                        _declare(route, app, backend)
                        self.routes[route.kind] = route


def _declare(route: Route, app: App, backend: Any) -> None:
    function = route.task.func
    options = task_options.combined(backend.options, task_options.own_options(function), of_app=app._defaults)
    handler = handler_of(route, app=app, options=options, sender=type(backend))
    # A child process imports a handler by these two names, after it has declared the same kinds.
    handler.__module__ = function.__module__
    handler.__qualname__ = f"_rota_{function.__name__}_{hashlib.sha256(route.kind.encode()).hexdigest()[:12]}"
    if (module := sys.modules.get(function.__module__)) is not None:
        setattr(module, handler.__qualname__, handler)
    handler.__name__, handler.__doc__ = function.__name__, function.__doc__
    setattr(handler, IS_TASK, True)
    setattr(handler, FRAMEWORK_TASK, route.task)
    setattr(handler, CANNOT_REPORT, True)
    manage_connections(handler)
    payload = TaskPayload(route.task.module_path, _parameters_of(route.task))
    app.job(route.kind, queue=role_of(route.queue), payload=payload, **options)(handler)
    app._registry.describe(route.kind, partial(signature_of_task, route.task))


def signature_of_task(task: Any) -> Signature:
    """Describes the parameters that a task's caller fills."""
    return replace(signature_of_parameters(task.func, _parameters_of(task), "django"), task=task.module_path)


def _parameters_of(task: Any) -> list[Parameter]:
    parameters = list(callers_signature(task.func).parameters.values())
    if task.takes_context and parameters and parameters[0].kind is not Parameter.VAR_POSITIONAL:
        del parameters[0]
    return parameters


REGISTRY: Final = Registry()
