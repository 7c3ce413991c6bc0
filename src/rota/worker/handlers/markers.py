"""Defaults that only describe a parameter to another library, such as `Field(default=3)`. A task must not get them."""

from inspect import Parameter
from typing import Any, Final

from rota.errors import SettingsError
from rota.queue.payloads.records import is_field_info

_PROVIDED_ELSEWHERE: Final = {
    "attr": "_CountingAttr",
    "dataclasses": "Field",
    "fast_depends": "Dependant",
    "fastapi": "Depends",
    "msgspec": "Field",
    "typer": "ParameterInfo",
}
"""By package, the class of the markers for which only that package can provide a value."""


def is_required(parameter: Parameter) -> bool:
    """Returns whether a parameter has no default, or a `Field` without one."""
    return parameter.default is parameter.empty or (
        is_field_info(parameter.default) and parameter.default.is_required()
    )


def check_default(parameter: Parameter, *, kind: str) -> None:
    """Raises `SettingsError` if a parameter's default is a marker that a worker cannot replace."""
    if not _classes_of(parameter.default).isdisjoint(_PROVIDED_ELSEWHERE.items()):
        cls = type(parameter.default)
        raise SettingsError(
            f"The default of parameter {parameter.name!r} of task {kind!r} is a {cls.__name__} of "
            f"{cls.__module__.partition('.')[0]}, which a worker cannot resolve. Use a plain default, or get the value "
            "inside the task."
        )


def _classes_of(value: Any) -> set[tuple[str, str]]:
    return {(cls.__module__.partition(".")[0], cls.__name__) for cls in type(value).__mro__}
