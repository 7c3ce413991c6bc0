"""Converts between the scalar types that msgspec supports and those it does not: paths, subclasses and lazy strings."""

import sys
from collections.abc import Callable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any, Final

import msgspec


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
    str: _call, int: _call, float: _call, bytes: _call, Decimal: _call,
    datetime: _datetime, date: _date, time: _time, timedelta: _timedelta,
}  # fmt: skip


def to_builtin(value: Any) -> Any:
    """Converts a subclass instance to its standard type, and a lazy string to `str`. Other values are unchanged."""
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
    if django is not None and issubclass(cls, django.Promise) and value == (text := str(value)):
        return str.__str__(text)
    return value


def from_json(wanted: Any, value: Any) -> Any:
    """Converts a JSON value to a path or to a subclass of a standard type. For other types, it is returned unchanged.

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
    return value


def _convert(value: Any, base: type) -> Any:
    try:
        return msgspec.convert(value, base)
    except msgspec.ValidationError as error:
        # msgspec adds the field's path only to a TypeError or ValueError that is not its own.
        raise TypeError(str(error)) from None
