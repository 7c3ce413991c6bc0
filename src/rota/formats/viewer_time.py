"""The time zone in which a person reads and types times. Format every time in a sentence with `full`.

The console sets the zone for each page, whose script reports it in a cookie. Everywhere else it is UTC: in the API, in
a command, and in a browser without scripts. A text that is stored, or cached for all viewers, should contain no time.
"""

import contextlib
import functools
import re
from collections.abc import Iterator
from contextvars import Context, ContextVar
from datetime import UTC, datetime, tzinfo
from typing import Final
lazy from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

COOKIE: Final = "rota_zone"

_zone: Final[ContextVar[tzinfo]] = ContextVar("rota_console_zone", default=UTC)


def zone() -> tzinfo:
    """Returns the time zone of the current request."""
    return _zone.get()


@contextlib.contextmanager
def using(name: str) -> Iterator[None]:
    """Sets the time zone for a request. An unknown name means UTC."""
    token = _zone.set(_named(name) if re.fullmatch(r"[\w+/-]{1,64}", name, re.ASCII) else UTC)
    try:
        yield
    finally:
        _zone.reset(token)


def new_context() -> Context:
    """Returns a context for a task, in which only the current time zone is set."""
    context = Context()
    context.run(_zone.set, zone())
    return context


def full(at: datetime) -> str:
    """Formats a time in the viewer's time zone: `2026-01-31 14:00:00 UTC+01:00`."""
    shown = local(at)
    return f"{shown:%Y-%m-%d %H:%M:%S} {label(shown)}"


def clock(at: datetime) -> str:
    """Formats a time of day in the viewer's time zone: `14:00:00 UTC+01:00`."""
    return full(at).partition(" ")[2]


def local(at: datetime) -> datetime:
    """Returns a time as the viewer's clock shows it."""
    try:
        return at.astimezone(zone())
    except OverflowError:
        return at


def as_utc(typed: datetime) -> datetime:
    """Returns a time that the viewer has entered. Without an offset, it is in their time zone."""
    return (typed if typed.tzinfo else typed.replace(tzinfo=zone())).astimezone(UTC)


def label(at: datetime) -> str:
    """Names a time's offset: `UTC`, `UTC+02:00`. An abbreviation such as IST could mean several zones."""
    offset = f"{at:%z}"
    return f"UTC{offset[:3]}:{offset[3:5]}" if at.utcoffset() else "UTC"


@functools.lru_cache(64)
def _named(name: str) -> tzinfo:
    try:
        return ZoneInfo(name)
    except ZoneInfoNotFoundError, ValueError, OSError:
        return UTC
