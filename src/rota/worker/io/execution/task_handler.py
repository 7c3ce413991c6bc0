"""Generates the handler that calls a task's function, and lets a child process find it."""

import functools
import inspect
import sys
from collections.abc import Callable, Mapping
from typing import Any, Final

from rota.queue.failures import JobFailure
from rota.queue.pass_run import PassRun
from rota.reflection.introspection import signature_of
from rota.worker.handlers.decorated_arguments import DecoratedArguments
from rota.worker.handlers.handler import IS_TASK, PAYLOAD_TYPE
from rota.worker.handlers.task_arguments import Arguments
from rota.worker.io.execution.wrappers import shape_of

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

    def call(_ctx: Any, payload: Mapping[str, Any]) -> Any:
        args, kwargs = arguments.for_call(payload)
        return function(*args, **kwargs)

    async def call_async(_ctx: Any, payload: Mapping[str, Any]) -> Any:
        args, kwargs = arguments.for_call(payload)
        return await function(*args, **kwargs)

    is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
    handler = call_async if is_async else call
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


def find_handler(module: Any, path: str, *, kind: str) -> Any:
    """Returns the handler, of a task or not, that has this qualified name in a module."""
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
