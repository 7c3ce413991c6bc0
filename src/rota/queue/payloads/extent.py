"""Measures a value before it is encoded, so that one past a limit is refused without that work.

A list that contains another list twice is small in memory, but its JSON doubles with each level. So the walk takes one
level at a time, and stops when it has passed the limit.
"""

import functools
import math
from collections.abc import Iterable, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from enum import Enum
from itertools import chain
from typing import Any, Final
from uuid import UUID

from msgspec import Struct

from rota.queue.payloads import annotations, records

DEPTH_MAX: Final = 500
"""The deepest nesting allowed in a payload, result or progress value."""

_SMALL: Final = frozenset({int, bool, type(None)})
_USUAL_FLOATS: Final = (1e-5, 1e16)
"""Floats of this magnitude are written without an exponent."""


class Extent(Struct):
    """What is known about the JSON of a value.

    Attributes:
        bytes_min: It has at least this size.
        may_have_odd_floats: Whether it may have NaN, infinity or an exponent.
    """

    bytes_min: int = 0
    is_too_deep: bool = False
    may_have_odd_floats: bool = False


def extent_of(value: Any, bytes_max: int, *, depth_max: int = DEPTH_MAX) -> Extent:
    """Measures a value, until it has more than `bytes_max` or `depth_max`."""
    extent = Extent()
    level = [value]
    for _ in range(depth_max + 1):
        classes = set(map(type, level))
        extent.bytes_min += len(level)
        below: list[Iterable[Any]] = []
        for cls in classes - _SMALL:
            same = level if len(classes) == 1 else [part for part in level if type(part) is cls]
            below += _measure(extent, cls, same)
        if not below or extent.bytes_min > bytes_max:
            return extent
        level = list(chain.from_iterable(below))
    extent.is_too_deep = True
    return extent


def _measure(extent: Extent, cls: type, values: list[Any]) -> list[Iterable[Any]]:
    """Adds values of one class to the extent, and returns their parts."""
    if cls is str or cls is bytes:
        extent.bytes_min += sum(map(len, values))
        return []
    if cls is float:
        smallest = min(map(abs, filter(None, values)), default=1)
        largest = max(map(abs, values))
        if smallest < _USUAL_FLOATS[0] or largest >= _USUAL_FLOATS[1] or math.isnan(sum(values)):
            extent.may_have_odd_floats = True
        return []
    parts_of = _parts_of(cls)
    if parts_of is None:
        extent.may_have_odd_floats |= not _is_without_floats(cls)
        return []
    groups = values if parts_of is iter else list(map(parts_of, values))
    # Each part is followed by a comma or a bracket.
    extent.bytes_min += sum(map(len, groups))
    return [chain.from_iterable(groups)]


@functools.lru_cache(maxsize=1024)
def _parts_of(cls: Any) -> Any:
    """Returns the function that lists the stored parts of an instance, or None if they are not known."""
    if annotations.is_record(cls):
        if records.has_serializers(cls) or (issubclass(cls, Struct) and cls.__struct_config__.omit_defaults):
            return None
        if records.is_pydantic(cls) and cls.model_config.get("extra") != "allow":
            names = records.fields(cls).keys()
            return lambda model: own.values() if (own := vars(model)).keys() == names else _fields(model)
        return _fields
    if issubclass(cls, dict):
        return dict.values
    if issubclass(cls, Mapping):
        return cls.values
    return iter if issubclass(cls, records.ARRAYS) else None


def _fields(record: Any) -> Iterable[Any]:
    return (records.fields_of(record) or {}).values()


@functools.lru_cache(maxsize=1024)
def _is_without_floats(cls: type) -> bool:
    if issubclass(cls, Enum):
        return all(type(member.value) in (str, int) for member in cls)
    return issubclass(cls, (str, int, date, time, timedelta, Decimal, UUID))
