"""Refuses a task that another decorator has wrapped after Rota's, because its jobs would skip that decorator."""

import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from types import FunctionType, MethodType
from typing import Any, Final

from rota.errors import SettingsError
from rota.tasks.io.task import Task
from rota.worker.handlers.handler import FRAMEWORK_TASK
from rota.worker.io.execution.task_handler import HANDLER

DECORATORS_MAX: Final = 10
"""How many decorators deep a task is looked for."""


def check_outermost(name: str, handler: Callable[..., Any]) -> None:
    """Raises `SettingsError` if the name of a task's function is bound to a wrapper around the task."""
    function = getattr(handler, FRAMEWORK_TASK).func if hasattr(handler, FRAMEWORK_TASK) else handler
    module = getattr(function, "__module__", None) or ""
    parts = [part for part in getattr(function, "__qualname__", "").split(".") if not part.endswith(HANDLER)]
    bound: object = sys.modules.get(module)
    for part in parts:
        bound = getattr(bound, "__dict__", {}).get(part)
    if type(bound) in (staticmethod, classmethod):
        bound = getattr(bound, "__func__", None)

    layer = [_function_of(bound, handler)]
    if layer[0] is function:
        return
    for _ in range(DECORATORS_MAX):
        inner = (_function_of(value, handler) for wrapper in layer for value in _wrapped_by(wrapper))
        layer = list({id(value): value for value in inner}.values())
        if any(value is function for value in layer):
            raise SettingsError(
                f"Jobs of the task {name!r} would skip the decorator above it, on {module}.{'.'.join(parts)}. Move "
                "that decorator directly above the function. If it is not meant for jobs, apply it to a second "
                "function that calls this one."
            )


def _function_of(value: Any, handler: Callable[..., Any]) -> object:
    """Returns the registered function if the value is the task's object, and any other value unchanged."""
    # `isinstance` would evaluate lazy objects.
    if issubclass(type(value), Task) and value._handler is handler:
        return handler
    if hasattr(handler, FRAMEWORK_TASK) and type(value) is type(getattr(handler, FRAMEWORK_TASK)):
        return value.func
    return value


def _wrapped_by(wrapper: Any) -> Iterator[object]:
    """Yields the function that `functools.wraps` has recorded, or else those that a closure or an object holds."""
    if not callable(wrapper) or issubclass(type(wrapper), type | Task) or _is_mock(wrapper):
        return
    if issubclass(type(wrapper), partial):
        yield from (wrapper.func, *wrapper.args, *wrapper.keywords.values())
    elif type(wrapper) is MethodType:
        yield wrapper.__func__
        yield from getattr(wrapper.__self__, "__dict__", {}).values()
    elif (wrapped := getattr(wrapper, "__wrapped__", None)) is not None:
        yield wrapped
    elif type(wrapper) is FunctionType:
        for cell in wrapper.__closure__ or ():
            with suppress(ValueError):  # The variable has no value yet.
                yield cell.cell_contents
    else:
        yield from getattr(wrapper, "__dict__", {}).values()


def _is_mock(value: object) -> bool:
    """Returns whether a test has replaced the task, as with `patch(…, wraps=task)`."""
    mock = sys.modules.get("unittest.mock")
    return mock is not None and issubclass(type(value), mock.NonCallableMock)
