"""Converts the durations that the API accepts to seconds, and formats seconds for people."""

from datetime import timedelta
from math import ceil
from typing import overload

type Duration = float | timedelta
"""A number of seconds, or a `timedelta`."""


@overload
def to_seconds(value: Duration) -> float: ...
@overload
def to_seconds[T](value: Duration | T) -> float | T: ...
def to_seconds(value: object) -> object:
    """Converts a `timedelta` to seconds. Any other value is returned unchanged, for the caller to validate."""
    return value.total_seconds() if isinstance(value, timedelta) else value


@overload
def to_whole_seconds(value: int | timedelta) -> int: ...
@overload
def to_whole_seconds[T](value: int | timedelta | T) -> int | T: ...
def to_whole_seconds(value: object) -> object:
    """Like `to_seconds`, for a duration that a protocol carries as an integer. A `timedelta` is rounded up."""
    return ceil(value.total_seconds()) if isinstance(value, timedelta) else value


def convert_fields(instance: object, *names: str) -> None:
    """Applies `to_seconds` to fields of a frozen data class, from its `__post_init__`.

    Such a class declares the fields as `float`, and its `__init__` for type checkers with `Duration`.
    """
    for name in names:
        object.__setattr__(instance, name, to_seconds(getattr(instance, name)))


def duration(seconds: float) -> str:
    """Formats a duration in a suitable unit: `3 s`, `4 min`, `2 h`, `5 d`."""
    size = abs(seconds)
    if size < 120:
        return f"{size:.0f} s"
    if size < 7200:
        return f"{size / 60:.0f} min"
    if size < 172_800:
        return f"{size / 3600:.0f} h"
    return f"{size / 86_400:.0f} d"


def measured(seconds: float) -> str:
    """Formats a measured time like `duration`, but with one decimal below 10 seconds: `0.3 s`."""
    return f"{seconds:.1f} s" if abs(seconds) < 9.95 else duration(seconds)


def span(low_s: float, high_s: float) -> str:
    """Formats a range: `3 to 5 min`, `100 s to 3 min`, or `about 61 s` if both ends round to the same text."""
    low, high = duration(low_s), duration(high_s)
    number, _, unit = low.partition(" ")
    if low == high:
        return f"about {low}"
    return f"{number} to {high}" if high.endswith(f" {unit}") else f"{low} to {high}"
