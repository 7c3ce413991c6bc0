"""Formats and parses the protocol's timestamps, which are always RFC 3339 in UTC."""

import re
from datetime import UTC, datetime
from typing import Final

_UTC_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\d)[Tt](?!24)(\d\d:\d\d:\d\d)(\.\d+)?(?:[Zz]|\+00:00)", re.ASCII)
"""Excludes hour 24, which Python accepts but RFC 3339 does not."""


def stamp(wall: float) -> str:
    """Formats a Unix time with millisecond precision."""
    return datetime.fromtimestamp(wall, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def parse(text: str) -> float | None:
    """Returns the Unix time, or None if `text` is not an RFC 3339 time in UTC."""
    match = _UTC_TIME.fullmatch(text)
    if match is None:
        return None
    day, time, fraction = match.groups()
    if time == "23:59:60":  # Unix time has no leap seconds
        time, fraction = "23:59:59", ".999"
    try:
        whole = datetime.fromisoformat(f"{day}T{time}+00:00").timestamp()
    except ValueError:
        return None
    return whole + float(fraction or 0)
