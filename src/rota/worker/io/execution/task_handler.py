"""Generates the handler that calls a task's function, and lets a child process find it."""

import functools
import inspect
import sys
from collections.abc import Callable, Mapping
from typing import Any, Final

from rota.queue.failures import JobFailure
from rota.queue.pass_run import PassRun
from rota.reflection.introspection import signature_of
from rota.worker.handlers import markers
from rota.worker.handlers.decorated_arguments import DecoratedArguments
from rota.worker.handlers.handler import CHUNK_HANDLER, IS_TASK, PAYLOAD_TYPE
from rota.worker.handlers.task_arguments import Arguments
from rota.worker.io.execution.wrappers import shape_of
lazy from rota.worker.io.execution.chunk_handler import chunk_handler
lazy from rota.worker.io.resources.injection import with_dependencies

HANDLER: Final = "__rota_handler__"
"""The attribute of a task and of its function that holds the generated handler."""
_HANDLER_OR_NEW: Final = f"any{HANDLER}"
"""Ends the path of a handler that a child process may generate itself, if importing the function did not."""


def task_handler(function: Callable[..., Any], *, name: str) -> Callable[..., Any]:
    """Returns a handler that calls the function with the payload's fields. Its payload type is an `Arguments`."""
    shape, whole = shape_of(function), (JobFailure, PassRun)
    is_reshaped = list(shape.signature.parameters) != list(signature_of(function).parameters)
    arguments = (
        DecoratedArguments(function, shape, kind=name, whole=whole)
        if shape.optional or shape.converted or shape.aliases or shape.keywords or is_reshaped
        else Arguments(function, shape.signature, kind=name, whole=whole)
    )
    run = injected(function, name=name) if arguments._injected else function

    def call(_ctx: Any, payload: Mapping[str, Any]) -> Any:
        args, kwargs = arguments.for_call(payload)
        return run(*args, **kwargs)

    async def call_async(_ctx: Any, payload: Mapping[str, Any]) -> Any:
        args, kwargs = arguments.for_call(payload)
        return await run(*args, **kwargs)

    handler = call_async if _is_async(function) else call
    handler.__name__ = name
    handler.__doc__ = function.__doc__
    setattr(handler, PAYLOAD_TYPE, arguments)
    setattr(handler, IS_TASK, True)
    if hasattr(function, "__qualname__") and hasattr(function, "__dict__") and not inspect.ismethod(function):
        last = _HANDLER_OR_NEW if _is_importable(function) else HANDLER
        handler.__module__, handler.__qualname__ = function.__module__, f"{function.__qualname__}.{last}"
        # After `task = app.task(function)`, the name that a child process imports is still the function's.
        setattr(function, HANDLER, handler)
    return handler


def injected(
    function: Callable[..., Any], *, name: str, is_direct: bool = False, convert: Callable[[Any], Any] | None = None
) -> Callable[..., Any]:
    """Returns a function that adds the `rota.Depends` arguments to each call, or the same one if it has none.

    Args:
        function: The task's function.
        name: The task's name.
        is_direct: Whether the program makes the calls, and may pass such arguments itself.
        convert: A framework's conversion of the result, whose failure the providers must see.

    Raises:
        SettingsError: A provider is unsuitable.
    """
    if not markers.dependencies_of(function):
        return function
    return with_dependencies(function, name=name, is_async=_is_async(function), is_direct=is_direct, convert=convert)


def _is_async(function: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


def forbid_generating(handler: Callable[..., Any]) -> None:
    """Makes a child process load this very handler, because one that it generated would lack the task's `upgrade`."""
    handler.__qualname__ = handler.__qualname__.replace(f".{_HANDLER_OR_NEW}", f".{HANDLER}")


def find_handler(module: Any, path: str, *, kind: str) -> Any:
    """Returns the handler, of a task or not, that has this qualified name in a module."""
    if path.endswith(f".{CHUNK_HANDLER}"):
        of_list = find_handler(module, path.removesuffix(f".{CHUNK_HANDLER}"), kind=kind)
        return getattr(of_list, CHUNK_HANDLER, None) or chunk_handler(of_list)
    found = functools.reduce(getattr, path.removesuffix(f".{_HANDLER_OR_NEW}").split("."), module)
    if path.endswith(_HANDLER_OR_NEW):
        return getattr(found, HANDLER, None) or task_handler(found, name=kind)
    return found


def _is_importable(function: Callable[..., Any]) -> bool:
    """Returns whether the function's name leads to it. That of a decorator's wrapper leads to the wrapped function."""
    found: Any = sys.modules.get(function.__module__)
    for part in function.__qualname__.split("."):
        found = getattr(found, part, None)
    return found is function
