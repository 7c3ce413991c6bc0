"""Finds a `rota.Depends` default in a function that is no task, and would get the marker instead of a value."""

from collections.abc import Callable, Sequence
from functools import partial
from types import FunctionType, MethodType
from typing import Any

from rota.worker.handlers.markers import Dependency
lazy from rota.worker.io.execution.wrappers import shape_of


def uninjected_parameter(function: Callable[..., Any], args: Sequence[Any] = ()) -> str | None:
    """Returns the name of such a parameter that neither these arguments nor a decorator fill, if there is one."""
    if not _has_marker(function):
        return None
    signature = shape_of(function).signature
    try:
        passed = signature.bind_partial(*args).arguments
    except TypeError:
        return None
    for name, parameter in signature.parameters.items():
        if type(parameter.default) is Dependency and name not in passed:
            return name
    return None


def _has_marker(function: Any) -> bool:
    """Is cheap enough for every step. It stops at a task, whose direct call provides the values."""
    if type(function) is partial:
        return _has_marker(function.func)
    if type(function) is MethodType:
        return _has_marker(function.__func__)
    if type(function) is not FunctionType:
        return False
    if function.__defaults__ and Dependency in map(type, function.__defaults__):
        return True
    if function.__kwdefaults__ and Dependency in map(type, function.__kwdefaults__.values()):
        return True
    return hasattr(function, "__wrapped__") and _has_marker(function.__wrapped__)
