"""Registers an app's hooks, and finds the same hooks again in a child process.

A function cannot be sent to another process. The worker sends a `HookPath` instead, and the child repeats the import
that registered the hook.
"""

import inspect
import sys
from collections.abc import Callable, Iterable
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from functools import partial
from types import FunctionType, MethodType
from typing import Any, Final, cast, overload

from rota.errors import SettingsError
from rota.reflection.introspection import signature_of
from rota.worker.children.import_paths import CHILD_MAIN, HookPath, HookType, ModulePath
lazy from rota.worker.io.execution.uninjected import uninjected_parameter

_PARAMETERS: Final = {"middleware": ("ctx",), "enqueue_middleware": ("job",), "lifespan": ()}
_YIELDS_TO: Final = {
    "middleware": "the task runs",
    "enqueue_middleware": "the job is enqueued",
    "lifespan": "the setup is complete",
}
_CONTEXTLIB_WRAPPERS: Final = [wrap(print).__code__ for wrap in cast("Any", (contextmanager, asynccontextmanager))]
"""The code of the functions that these decorators return, which is the same whatever they decorate."""
_registered: Final[dict[tuple[HookType, ModulePath, str], list[Hook]]] = {}
"""The hooks of all apps in this process, by their type, the module that registered them, and their name."""


@dataclass(frozen=True, slots=True)
class Hook:
    """A generator function that was registered with one of the three decorators.

    Attributes:
        function: The application's function.
        is_async: Whether it is an async generator function.
        path: How a child process finds it.
        place: The file and line of its definition.
    """

    function: Callable[..., Any]
    is_async: bool
    path: HookPath
    place: str

    def __str__(self) -> str:
        return str(self.path)


@dataclass(frozen=True, slots=True)
class Hooks:
    """The hooks of an app, in the order of their registration."""

    all: tuple[Hook, ...] = ()
    middleware: tuple[Hook, ...] = ()
    enqueue_middleware: tuple[Hook, ...] = ()
    lifespan: tuple[Hook, ...] = ()

    @classmethod
    def of(cls, hooks: Iterable[Hook]) -> Hooks:
        """Groups hooks by their type."""
        every = tuple(hooks)
        return cls(every, **{name: tuple(hook for hook in every if hook.path.type == name) for name in _PARAMETERS})


NO_HOOKS: Final = Hooks()


class HookDecorators:
    """The decorators that register hooks. This is a base class of `App`."""

    _hooks = NO_HOOKS

    @overload
    def middleware[Function: Callable[..., Any]](self, function: Function) -> Function: ...
    @overload
    def middleware[Function: Callable[..., Any]](self) -> Callable[[Function], Function]: ...
    def middleware(self, function: Any = None) -> Any:
        """Registers a generator function that runs around every run of every task. Use it as a decorator.

        The function takes the job's context and yields once, in the thread or process of the task. `yield` returns
        the task's result or raises its exception. The middleware that is registered first is the outermost. It may
        be async. See docs/guide/hooks.md.

        Raises:
            SettingsError: The function is not a generator function with one parameter.
        """
        return self._register("middleware", function)

    @overload
    def enqueue_middleware[Function: Callable[..., Any]](self, function: Function) -> Function: ...
    @overload
    def enqueue_middleware[Function: Callable[..., Any]](self) -> Callable[[Function], Function]: ...
    def enqueue_middleware(self, function: Any = None) -> Any:
        """Registers a generator function that runs around the enqueue of every job. Use it as a decorator.

        The function takes a `PendingJob` and yields once. Before that, it may change the job, or raise an exception to
        refuse it. `yield` returns the result of the enqueue or raises its exception.

        Raises:
            SettingsError: The function is not a plain generator function with one parameter.
        """
        return self._register("enqueue_middleware", function)

    @overload
    def lifespan[Function: Callable[..., Any]](self, function: Function) -> Function: ...
    @overload
    def lifespan[Function: Callable[..., Any]](self) -> Callable[[Function], Function]: ...
    def lifespan(self, function: Any = None) -> Any:
        """Registers a generator function that runs once in each worker and child process. Use it as a decorator.

        The code before `yield` runs before the first job, and the rest after the last. The function may yield a
        mapping, whose entries tasks find in `ctx.state`. It may be async.

        Raises:
            SettingsError: The function is not a generator function, or it has a parameter.
        """
        return self._register("lifespan", function)

    def _register(self, hook_type: HookType, decorated: Any) -> Any:
        if decorated is None:
            return partial(self._register, hook_type)
        function = _without_contextlib(decorated)
        # A factory that is called twice, or a module that is imported twice, may register the same function again.
        if not any(hook.function == function and hook.path.type == hook_type for hook in self._hooks.all):
            inner = _unwrapped(function)
            name = getattr(inner, "__qualname__", repr(inner))
            module = module_path(getattr(inner, "__module__", None) or "")
            registered_by = _importing_module() or module
            same_name = _registered.setdefault((hook_type, registered_by, name), [])
            importable = inner is function and "<" not in name and not inspect.ismethod(function)
            path = HookPath(hook_type, name, registered_by, len(same_name), module if importable else None)
            hook = _checked(function, path)
            same_name.append(hook)
            self._hooks = Hooks.of([*self._hooks.all, hook])
        return decorated


def find_hook(path: HookPath, load: Callable[[ModulePath], dict[str, Any]]) -> Hook:
    """Returns a worker's hook in a child process. `load` imports a module, and returns its variables.

    Raises:
        SettingsError: The hook exists only in the worker.
    """
    # Avoid running a main file for a function of another module: it may not be safe to run twice.
    if path.module is None or path.registered_by.main_path is None or path.module == path.registered_by:
        load(path.registered_by)
        same_name = _registered.get((path.type, path.registered_by, path.name), [])
        if path.number < len(same_name):
            return same_name[path.number]
    if path.module is not None:
        first, *others = path.name.split(".")
        found = load(path.module).get(first)
        for part in others:
            found = getattr(found, part, None)
        if callable(found):
            return _checked(_without_contextlib(found), path)
    raise SettingsError(
        f"The {path} of {path.registered_by.main_path or path.registered_by.name} cannot be imported in a child "
        "process. Define it at the top level of a module, outside `if __name__ == '__main__'`."
    )


def module_path(name: str) -> ModulePath:
    """Returns the path by which a child process imports a module of this process."""
    main = sys.modules.get(name) if name in ("__main__", CHILD_MAIN) else None
    if main is None:
        return ModulePath(name)
    if main.__spec__ is not None:
        return ModulePath(main.__spec__.name)
    return ModulePath("__main__", getattr(main, "__file__", None))


def _importing_module() -> ModulePath | None:
    """Returns the innermost module whose top-level code is running."""
    frame = inspect.currentframe()
    while frame is not None:
        name = frame.f_globals.get("__name__")
        if frame.f_code.co_name == "<module>" and name in sys.modules:
            return module_path(name)
        frame = frame.f_back
    return None


def _without_contextlib(function: Any) -> Any:
    """Removes a `contextmanager` or `asynccontextmanager` decorator, whose generator follows the rules of a hook."""
    if isinstance(function, partial) and (inner := _without_contextlib(function.func)) is not function.func:
        return partial(inner, *function.args, **function.keywords)
    if getattr(function, "__code__", None) not in _CONTEXTLIB_WRAPPERS:
        return function
    inner = function.__wrapped__
    return MethodType(inner, function.__self__) if inspect.ismethod(function) else inner


def _unwrapped(function: Any) -> Any:
    """Returns the generator function behind partials, decorators and callable objects, if there is one."""
    while not (isinstance(function, FunctionType | MethodType) and _is_generator(function)):
        if isinstance(function, partial):
            function = function.func
        elif hasattr(function, "__wrapped__"):
            function = inspect.unwrap(function, stop=_is_generator)
        else:
            method = type(function).__call__
            return method if _is_generator(method) else function
    return function


def _is_generator(function: Any) -> bool:
    return inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)


def _checked(function: Callable[..., Any], path: HookPath) -> Hook:
    """Returns the hook for a function, or raises SettingsError if the function is unsuitable."""
    inner, parameters = _unwrapped(function), _PARAMETERS[path.type]
    code = getattr(inner, "__code__", None)
    if code is None:
        raise SettingsError(f"@app.{path.type} takes a generator function, not {function!r}.")
    place = f"{code.co_filename}:{code.co_firstlineno}"
    if not _is_generator(inner):
        raise SettingsError(f"The {path} ({place}) has no `yield`. Add one where {_YIELDS_TO[path.type]}.")
    is_async = inspect.isasyncgenfunction(inner)
    if is_async and path.type == "enqueue_middleware":
        raise SettingsError(
            f"The {path} ({place}) is async, but app.sync and ctx.enqueue cannot await it. Make it a plain function."
        )
    try:
        signature_of(function, follow_wrapped=False).bind(*parameters)
    except TypeError:
        raise SettingsError(
            f"The {path} ({place}) has the wrong parameters: write {path.name}({', '.join(parameters)})."
        ) from None
    if (name := uninjected_parameter(function, parameters)) is not None:
        raise SettingsError(
            f"The {path} ({place}) has rota.Depends on parameter {name!r}, which only a task gets. "
            "Create the value in the hook."
        )
    return Hook(function, is_async, path, place)
