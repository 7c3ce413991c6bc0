"""The payload and the result of one job of a chunk task, from a function that takes and returns lists. Pure."""

import re
import typing
from collections.abc import Callable, Collection, Iterable, MutableSequence, Reversible, Sequence
from inspect import Parameter, Signature, formatannotation
from typing import Any, Final

from rota.errors import SettingsError
from rota.queue.failures import JobFailure
from rota.queue.payloads import annotations
from rota.reflection.introspection import as_quoted
from rota.worker.handlers.task_arguments import VARIADIC, Arguments

ITEM: Final = "item"
"""The only field of a job's payload."""
_LISTS: Final = (list, Sequence, MutableSequence, Collection, Reversible, Iterable)
_QUOTED_LIST: Final = re.compile(rf"(?:\w+\.)*(?:List|{'|'.join(one.__name__ for one in _LISTS)})\[(.+)\]", re.DOTALL)
_EXAMPLE: Final = "such as `items: list[Item]`"


def list_parameter(of_call: Arguments) -> Parameter:
    """Returns the parameter that takes the items. Raises `SettingsError` unless the function needs no other."""
    kind = of_call._kind
    first = next(iter(of_call._signature.parameters.values()), None)
    if first is None or first.kind in VARIADIC:
        raise SettingsError(f"Chunk task {kind!r} needs a first parameter for the list of items, {_EXAMPLE}.")
    if others := [name for name in of_call._required if name != first.name]:
        raise SettingsError(
            f"Chunk task {kind!r} has the parameter {others[0]!r}, but a call gets only the list of items. "
            "Move it into the item, or give it a default or rota.Depends(…)."
        )
    return first


def item_arguments(of_call: Arguments) -> Arguments:
    """Returns the payload type of one job, given the arguments of the function that takes the list."""
    function, kind = of_call.function, of_call._kind
    annotation = _item_type(list_parameter(of_call), function, kind=kind)
    item = Parameter(ITEM, Parameter.POSITIONAL_OR_KEYWORD, annotation=annotation)
    return Arguments(function, Signature([item]), kind=kind, whole=(JobFailure,))


def _item_type(parameter: Parameter, function: Callable[..., Any], *, kind: str) -> Any:
    """The result may be quoted, or name a class that is defined further down."""
    written = as_quoted(parameter.annotation)
    if isinstance(written, str) and (match := _QUOTED_LIST.fullmatch(written.strip("'\""))):
        return match[1]
    try:
        resolved = annotations.resolve(parameter.annotation, function=function)
    except Exception:
        resolved = None
    if resolved is Any:
        return Any
    bare, _ = annotations.unwrapped(resolved)
    if (typing.get_origin(bare) or bare) not in _LISTS:
        shown = written if isinstance(written, str) else formatannotation(written)
        raise SettingsError(
            f"Chunk task {kind!r} takes `{parameter.name}: {shown}`, but is called with a list. "
            f"Annotate it with the type of one item, {_EXAMPLE}."
        )
    return (typing.get_args(bare) or (Any,))[0]


def entry_type(returned: Any) -> Any:
    """Returns the type of one result, given the function's return type. Exceptions and outcomes are no results."""
    entries: list[Any] = []
    for member in annotations.members(returned):
        bare, _ = annotations.unwrapped(member)
        if typing.get_origin(bare) in (*_LISTS, tuple):
            entries += [
                one for given in typing.get_args(bare) if given is not ... for one in annotations.members(given)
            ]
        elif bare is not type(None):
            return Any
    results = [one for one in entries if not _is_exception(one)]
    return typing.Union[tuple(results or [Any])]  # noqa: UP007 - the members are not known statically


def _is_exception(annotation: Any) -> bool:
    cls = typing.get_origin(annotation) or annotation
    return isinstance(cls, type) and issubclass(cls, BaseException)
