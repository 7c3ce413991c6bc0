"""Measures a value before it is encoded, so that one past a limit is refused without that work.

A list that contains another list twice is small in memory, but its JSON doubles with each level. So the walk takes one
level at a time, and stops when it has passed the limit.
"""

import copy
import functools
import sys
from collections.abc import Callable, Iterable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Final
from uuid import UUID

from msgspec import Struct

from rota.queue.payloads import annotations, records

DEPTH_MAX: Final = 500
"""The deepest nesting allowed in a payload, result or progress value."""

_SMALL: Final[frozenset[type]] = frozenset({int, bool, type(None), date, datetime, time, timedelta, Decimal, UUID})


class Extent(Struct):
    """What is known about the JSON of a value.

    Attributes:
        bytes_min: It has at least this size.
        may_have_odd_floats: Whether it may have NaN, infinity or an exponent.
        has_hidden_items: Whether it has a subclass of `list` that keeps its items elsewhere, as the
            errors of a Django form do. msgspec would write that as empty.
    """

    bytes_min: int = 0
    is_too_deep: bool = False
    may_have_odd_floats: bool = False
    has_hidden_items: bool = False


def extent_of(value: Any, bytes_max: int, *, depth_max: int = DEPTH_MAX) -> Extent:
    """Measures a value, until it has more than `bytes_max` or `depth_max`."""
    size = 0
    has_odd_floats = has_hidden_items = False
    level = [value]
    for _ in range(depth_max + 1):
        below: list[Any] = []
        has_containers = False
        # Each part has at least one character, and a comma or a bracket after it.
        size += len(level)
        for part in level:
            cls: Any = type(part)
            if cls is str or cls is bytes:
                size += len(part)
                continue
            if cls in _SMALL:
                continue
            if cls is float:
                # Only floats of this magnitude are written without an exponent. NaN has none.
                if not (1e-5 <= part < 1e16 or -1e16 < part <= -1e-5 or part == 0):
                    has_odd_floats = True
                continue
            if cls is list:
                below += part
            elif cls is dict:
                below += part.values()
                size += 3 * len(part)  # The quotes of a key, and its colon
            elif (parts_of := _parts_of(cls)) is not None:
                below += parts_of(part)
                has_hidden_items |= parts_of is _hidden_items
            else:
                has_odd_floats = has_odd_floats or _may_have_floats(cls)
                continue
            has_containers = True
            if size + len(below) > bytes_max:
                return Extent(size + len(below))
        size += len(below)
        if not has_containers or size > bytes_max:
            return Extent(size, may_have_odd_floats=has_odd_floats, has_hidden_items=has_hidden_items)
        level = below
    return Extent(size, is_too_deep=True)


@functools.lru_cache(maxsize=1024)
def _parts_of(cls: Any) -> Callable[[Any], Iterable[Any]] | None:
    """Returns the function that lists the stored parts of an instance, or None if they are not known."""
    if annotations.is_record(cls):
        if records.has_serializers(cls) or (issubclass(cls, Struct) and cls.__struct_config__.omit_defaults):
            return None
        return records.field_values(cls)
    if issubclass(cls, Mapping):
        return dict.values if issubclass(cls, dict) else cls.values
    if issubclass(cls, list) and cls.__iter__ is not list.__iter__:
        return _hidden_items
    return iter if issubclass(cls, records.ARRAYS) else None


def _hidden_items(container: Iterable[Any]) -> Iterable[Any]:
    return iter(container)


def with_plain_lists(value: Any) -> Any:
    """Returns a copy of a value in which the lists with hidden items, and those around them, are plain ones."""
    if not extent_of(value, sys.maxsize).has_hidden_items:
        return value
    if (fields := records.fields_of(value)) is not None:
        record = copy.copy(value)
        for name, field in fields.items():
            records.assign(record, name, with_plain_lists(field))
        return record
    if isinstance(value, Mapping):
        return {key: with_plain_lists(item) for key, item in value.items()}
    return list(map(with_plain_lists, value))


@functools.lru_cache(maxsize=1024)
def _may_have_floats(cls: Any) -> bool:
    if issubclass(cls, Enum):
        return any(type(member.value) not in (str, int) for member in cls)
    return not issubclass(cls, (str, *_SMALL))
