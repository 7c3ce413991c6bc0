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
        is_remembered = path in warned or len(warned) < PATHS_MAX
        place = path if is_remembered else "another path"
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
        what = f"{before.__name__} at {path}"
        if path == "$":
            what = f"{before.__name__} result"
        return (
            f"The task receives the step's {what} as {after.__name__}, because no annotation declares its type. "
            "Pass type=… to the step, annotate its function's return type, or convert the value."
        )
    return None


def _may_repeat() -> bool:
    """Returns whether a filter may want every occurrence. Python's own record of warnings ends with any new filter."""
    if getattr(sys.flags, "context_aware_warnings", False):
        return True  # The current filters cannot be read.
    for action, _, category, _, _ in warnings.filters:
        if action in ("error", "always", "all") and issubclass(PayloadWarning, category):
            return True
    return False


def _lost_types(root: _Part) -> dict[str, tuple[type, type]]:
    """Returns the path of each value that loses its type, with its class as enqueued and as decoded."""
    found: dict[str, tuple[type, type]] = {}
    entered: set[int] = set()
    # A loop, because a payload may be nested deeper than Python's stack allows.
    todo = [root]
    while todo:
        path, sent, got, declared = todo.pop()
        if type(got) in ATOMS:
            if path in found:
                continue
            if isinstance(to_builtin(sent), _NEED_ANNOTATION) and annotations.is_untyped(declared):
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
    before = sent if isinstance(sent, Mapping) else fields_of(sent)
    after = got if isinstance(got, Mapping) else fields_of(got)
    if not before or not after:
        return
    # The usual case needs no slow inspection of annotations.
    is_bare = declared in _BARE
    # The record or the TypedDict that declares the fields, if there is one.
    cls: Any = None
    if after is not got:
        cls = type(got)
    elif not is_bare:
        cls = annotations.typed_dict_in(declared)
    fields = {} if cls is None else annotations.of_fields(cls)
    keys: list[Any] = [Any]
    values: list[Any] = [Any]
    if not is_bare:
        keys, values = annotations.of_entries(declared)
    # Decoding keeps the order of a mapping, even if it converts the keys.
    in_order = cls is None and before is sent and len(before) == len(after)
    received_keys = after if in_order else before
    for key, received_key in zip(before, received_keys, strict=True):
        if type(key) not in ATOMS:
            yield f"{path}.keys()", key, received_key, keys
        if type(before[key]) in ATOMS or received_key not in after:
            continue
        step = "*"
        if isinstance(key, str) and _FIELD_NAME.fullmatch(key):
            step = key
        of_value = [fields[key]] if key in fields else values
        yield f"{path}.{step}", before[key], after[received_key], of_value
