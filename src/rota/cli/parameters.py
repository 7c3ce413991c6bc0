"""Derives a command's click parameters from the annotations of its function.

`limit: Annotated[int, Option("--limit", min=1)] = 20` gives the type and the default once, to click and to mypy.
"""

from collections.abc import Callable
from enum import Enum, EnumType
from inspect import Parameter
from pathlib import Path
from types import NoneType
from typing import Any, Union, get_args, get_origin

import click

from rota.reflection.introspection import signature_of


class _IntRange(click.IntRange):
    name = "integer"  # for "'x' is not a valid integer"


class _FloatRange(click.FloatRange):
    name = "number"


class _Declared:
    """A parameter as its annotation declares it.

    Args:
        names: The spellings of an option.
        type: A click type, or a function that converts the text. By default, the annotation decides.
        min: The least number.
        max: The greatest number.
        settings: The other arguments of click's class, such as `help`.
    """

    def __init__(
        self, *names: str, type: Any = None, min: float | None = None, max: float | None = None, **settings: Any
    ) -> None:
        self._names = names
        self._type = type
        self._range = (min, max)
        self._settings = settings

    def _click_settings(self, item: Any, *, default: Any, is_list: bool) -> dict[str, Any]:
        settings = {"type": self._type or self._click_type(item), **self._settings}
        settings["required"] = default is Parameter.empty
        if is_list:
            settings["callback"] = lambda _context, _parameter, values: list(values) or default
        elif default is not Parameter.empty:
            settings["default"] = default
        return settings

    def _click_type(self, item: Any) -> Any:
        if self._range != (None, None):
            range_type: Any = _IntRange if item is int else _FloatRange
            return range_type(*self._range)
        if item is Path:
            return click.Path(path_type=Path)
        if isinstance(item, EnumType):
            return click.Choice(item, case_sensitive=False)
        return item


class Option(_Declared):
    """An option. A `bool` is a flag, and a list may be repeated."""

    def to_click(self, name: str, item: Any, *, default: Any, is_list: bool) -> click.Parameter:
        """Returns the option for the function's parameter `name`."""
        settings = self._click_settings(item, default=default, is_list=is_list)
        is_flag = True if item is bool else None
        shown = default != "" and not isinstance(default, Enum)
        return click.Option([name, *self._names], is_flag=is_flag, multiple=is_list, show_default=shown, **settings)


class Argument(_Declared):
    """A positional argument. A list takes all remaining words."""

    def to_click(self, name: str, item: Any, *, default: Any, is_list: bool) -> click.Parameter:
        """Returns the argument for the function's parameter `name`."""
        settings = self._click_settings(item, default=default, is_list=is_list)
        return _ClickArgument([name], nargs=-1 if is_list else 1, **settings)


class _ClickArgument(click.Argument):
    def get_usage_pieces(self, ctx: click.Context) -> list[str]:
        """Puts an optional argument in brackets, which click does only if it has no `metavar`."""
        metavar = self.make_metavar(ctx)
        return [metavar if self.required else f"[{metavar}]"]


def parameters_of(function: Callable[..., Any]) -> list[click.Parameter]:
    """Returns a click parameter for each parameter of the function but the context."""
    found = []
    for name, parameter in signature_of(function).parameters.items():
        if parameter.annotation is click.Context:
            continue
        annotation, declared = get_args(parameter.annotation)
        if get_origin(annotation) is Union:
            (annotation,) = set(get_args(annotation)) - {NoneType}
        is_list = get_origin(annotation) is list
        item = get_args(annotation)[0] if is_list else annotation
        found.append(declared.to_click(name, item, default=parameter.default, is_list=is_list))
    return found
