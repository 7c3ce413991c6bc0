"""Converts the types that msgspec does not support: paths, subclasses of scalars, lazy strings and NumPy's values."""

import sys
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path, PurePath
from typing import Any, Final
from uuid import UUID

import msgspec

ATOMS: Final = frozenset({str, int, float, bool, type(None)})
DATES: Final = tuple(cls for cls in datetime.__mro__ if cls.__module__ == "datetime")
"""`datetime` and `date`. If freezegun is active when this module is imported, those names are its subclasses."""
STANDARD: Final = (int, float, bytes, Decimal, UUID, *DATES, time, timedelta, type(Path()))
"""The classes that a note can name without an annotation, or for a constrained type such as `FutureDatetime`."""


def _datetime(cls: type[datetime], value: datetime) -> datetime:
    return cls(*datetime.timetuple(value)[:6], value.microsecond, value.tzinfo, fold=value.fold)


def _date(cls: type[date], value: date) -> date:
    return cls(value.year, value.month, value.day)


def _time(cls: type[time], value: time) -> time:
    return cls(value.hour, value.minute, value.second, value.microsecond, value.tzinfo, fold=value.fold)


def _timedelta(cls: type[timedelta], value: timedelta) -> timedelta:
    return cls(days=value.days, seconds=value.seconds, microseconds=value.microseconds)


def _call(cls: type, value: Any) -> Any:
    return cls(value)


# datetime comes before date, its base class.
_COPY_AS: Final[Mapping[type, Callable[[Any, Any], Any]]] = {
    str: _call,
    int: _call,
    float: _call,
    bytes: _call,
    Decimal: _call,
    DATES[0]: _datetime,
    DATES[1]: _date,
    time: _time,
    timedelta: _timedelta,
}


def to_builtin(value: Any) -> Any:
    """Converts a subclass instance, a lazy string or a NumPy value to its standard type. Others are unchanged."""
    cls = type(value)
    if cls in _COPY_AS or cls is bool or value is None:
        return value
    if issubclass(cls, str):
        # str(value) would call the subclass, which may return itself (SafeString) or other text (an enum).
        return str.__str__(value)
    for base, copy_as in _COPY_AS.items():
        if issubclass(cls, base):
            return copy_as(base, value)
    django = sys.modules.get("django.utils.functional")
    if django is not None and issubclass(cls, django.Promise):
        text = str(value)
        if value == text:  # Otherwise it is a lazy value of another type.
            return str.__str__(text)
    if _is_numpy(cls, "generic") or _is_numpy(cls, "ndarray"):
        return _from_numpy(value)
    return value


def _is_numpy(cls: type, base: str) -> bool:
    return issubclass(cls, getattr(sys.modules.get("numpy"), base, ()))


def _from_numpy(value: Any) -> Any:
    """Converts a scalar or an array, unless that would lose precision, a unit or the names of fields."""
    kind = value.dtype.kind
    if kind in "Mm":  # datetime64 and timedelta64
        return _from_numpy_time(value)
    is_long_double = value.dtype.char == "g"
    if kind in "biufUTSO" and not is_long_double:  # Booleans, real numbers, strings, bytes and objects
        return value.tolist()
    return value


def _from_numpy_time(value: Any) -> Any:
    usual = value
    if value.dtype.name.endswith("[ns]"):
        usual = value.astype(f"{value.dtype.kind}8[us]")
    is_exact = usual.astype(value.dtype).tobytes() == value.tobytes()
    # `tolist` returns a bare number for a time that Python's types cannot hold, such as one in nanoseconds.
    if not is_exact or int in map(type, usual.ravel().tolist()):
        return value
    return usual.tolist()


def from_json(wanted: Any, value: Any) -> Any:
    """Converts a JSON value to a path, a NumPy number or a subclass of a standard type, or returns it unchanged.

    Raises:
        TypeError: The value has the wrong JSON type.
        ValueError: The wanted type rejects the value.
    """
    if not isinstance(wanted, type):
        return value
    if issubclass(wanted, PurePath):
        return wanted(_convert(value, str))
    for base, copy_as in _COPY_AS.items():
        if issubclass(wanted, base):
            return copy_as(wanted, _convert(value, base))
    for name, base in (("integer", int), ("floating", float), ("bool_", bool)):
        if _is_numpy(wanted, name):
            return _call(wanted, _convert(value, base))
    return value


def is_known_scalar(cls: type) -> bool:
    """Returns whether msgspec or `from_json` can read a class."""
    if any(_is_numpy(cls, name) for name in ("integer", "floating", "bool_")):
        return True
    if cls.__module__.startswith("pydantic") or hasattr(cls, "__get_pydantic_core_schema__"):
        return False
    known = (*_COPY_AS, bytearray, memoryview, UUID, PurePath, Enum, type(None), msgspec.Raw, msgspec.UnsetType)
    return issubclass(cls, known)


def _convert(value: Any, base: type) -> Any:
    try:
        return msgspec.convert(value, base)
    except msgspec.ValidationError as error:
        # msgspec adds the field's path only to a TypeError or ValueError that is not its own.
        raise TypeError(str(error)) from None


def are_distinct(one: Any, other: Any) -> bool:
    """Returns whether two values are known to differ. Objects without `__eq__`, such as two locks, are not."""
    cls: Any = type(one)
    has_eq = cls.__eq__ is not object.__eq__ or isinstance(one, Enum) or type(one) is not type(other)
    return has_eq and not are_equal(one, other)


def are_equal(sent: Any, got: Any) -> bool:
    """Like `==`, but NaN equals NaN, and it never raises."""
    if type(sent) is type(got) and type(sent) in ATOMS and sent == got:
        return True
    if isinstance(sent, datetime) and isinstance(got, datetime) and sent.tzinfo and got.tzinfo:
        # `==` between two time zones is always false in the hour that repeats when clocks go back.
        return not sent - got
    if isinstance(sent, float | Decimal) and isinstance(got, float | Decimal) and str(sent) == str(got):
        return True
    if hasattr(type(sent), "tolist") and hasattr(type(got), "tolist"):
        sent, got = sent.tolist(), got.tolist()
    try:
        return bool(sent == got)
    except Exception:
        return False
