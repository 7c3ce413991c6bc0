"""Warns about a value that reaches its handler as a string, because no annotation declares its type."""

import re
import sys
import warnings
from collections.abc import Iterator, Mapping, Sequence, Set
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any, Final
from uuid import UUID

from rota.queue.payloads import annotations
from rota.queue.payloads.codec import fields_of, short_path
from rota.queue.payloads.scalars import ATOMS, to_builtin
from rota.reflection.introspection import program_stacklevel

PATHS_MAX: Final = 64
"""The most paths that are remembered for a kind, because keys may be data. Further paths share one warning."""

_NEED_ANNOTATION: Final = (date, time, timedelta, Decimal, UUID, PurePath, Enum)
_BARE: Final = ([Any], [dict])
_FIELD_NAME: Final = re.compile(r"[A-Za-z_-]{1,40}\d{0,2}")
"""Any other key may be data, such as an email address or a token, and is shown as `*`."""

_Part = tuple[str, Any, Any, Sequence[Any]]
"""A path, its value as enqueued and as decoded, and the annotations that are declared for it."""

_warned: Final[dict[str, set[str]]] = {}


class PayloadWarning(UserWarning):
    """A value such as a `datetime`, `Decimal` or `UUID` will arrive as a string, because its type is not declared.

    This happens in a bare `dict` or `list`, and in an untyped payload. Declare the type with a `TypedDict` or a
    dataclass, or convert the value yourself. A process warns once for each task and path, and the job is enqueued.

    With pytest's `filterwarnings = ["error::rota.PayloadWarning"]`, every such enqueue raises instead, and adds no job.
    """


def warn_of_lost_types(sent: Any, got: Any, annotation: Any, *, kind: str, root: str) -> None:
    """Issues a `PayloadWarning` for each new path at which a value and its decoded form differ in type."""
    warned = _warned.setdefault(kind, set())
    for path, (before, after) in _lost_types((root, sent, got, [annotation])).items():
        place = path if path in warned or len(warned) < PATHS_MAX else "another path"
        if place not in warned or _may_repeat():
            warnings.warn(
                f"Task {kind!r} will receive the {before.__name__} at {place} as {after.__name__}, because no "
                "annotation declares its type. Declare it with a TypedDict or a dataclass, or convert the value.",
                PayloadWarning,
                stacklevel=program_stacklevel(),
            )
            warned.add(place)


def lost_result_type(sent: Any, got: Any, annotation: Any) -> str | None:
    """Returns the warning about the first such value in the result of a step, if there is one."""
    for path, (before, after) in _lost_types(("$", sent, got, [annotation])).items():
        what = f"{before.__name__} result" if path == "$" else f"{before.__name__} at {path}"
        return (
            f"The task receives the step's {what} as {after.__name__}, because no annotation declares its type. "
            "Pass type=… to the step, annotate its function's return type, or convert the value."
        )
    return None


def _may_repeat() -> bool:
    """Returns whether a filter may want every occurrence. Python's own record of warnings ends with any new filter."""
    if getattr(sys.flags, "context_aware_warnings", False):
        return True  # The current filters cannot be read.
    return any(
        each[0] in ("error", "always", "all") and issubclass(PayloadWarning, each[2]) for each in warnings.filters
    )


def _lost_types(root: _Part) -> dict[str, tuple[type, type]]:
    found: dict[str, tuple[type, type]] = {}
    entered: set[int] = set()
    # A loop, because a payload may be nested deeper than Python's stack allows.
    todo = [root]
    while todo:
        path, sent, got, declared = todo.pop()
        if type(got) in ATOMS:
            if (
                path not in found
                and isinstance(to_builtin(sent), _NEED_ANNOTATION)
                and annotations.is_untyped(declared)
            ):
                found[short_path(path)] = type(sent), type(got)
        elif id(got) not in entered:  # A validator may have linked records in a cycle.
            entered.add(id(got))
            todo += reversed([*_children(path, sent, got, declared)])
    return found


def _children(path: str, sent: Any, got: Any, declared: Sequence[Any]) -> Iterator[_Part]:
    """Yields the items, keys and fields of a value that are not JSON scalars."""
    if isinstance(sent, list | tuple | Set) and isinstance(got, list | tuple):
        items = annotations.of_items(declared)
        for item, received in zip(sent, got, strict=False):
            if type(item) not in ATOMS:
                yield f"{path}[*]", item, received, items
        return
    before, after = (each if isinstance(each, Mapping) else fields_of(each) for each in (sent, got))
    if not before or not after:
        return
    # The usual case needs no slow inspection of annotations.
    is_bare = declared in _BARE
    cls: Any = type(got) if after is not got else None if is_bare else annotations.typed_dict_in(declared)
    fields = {} if cls is None else annotations.of_fields(cls)
    keys, values = ([Any], [Any]) if is_bare else annotations.of_entries(declared)
    # Decoding keeps the order of a mapping, even if it converts the keys.
    in_order = cls is None and before is sent and len(before) == len(after)
    for key, received_key in zip(before, after if in_order else before, strict=True):
        if type(key) not in ATOMS:
            yield f"{path}.keys()", key, received_key, keys
        if type(before[key]) not in ATOMS and received_key in after:
            step = key if isinstance(key, str) and _FIELD_NAME.fullmatch(key) else "*"
            yield f"{path}.{step}", before[key], after[received_key], [fields[key]] if key in fields else values
