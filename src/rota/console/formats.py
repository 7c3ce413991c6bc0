"""Formats values for pages, and builds the console's URLs."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec

from rota.formats import viewer_time
from rota.formats.durations import duration

JSON_CHARS_MAX: Final = 50_000
"""JSON is cut to this many characters on a page. The API returns all of it."""


def number(value: float | None) -> str:
    """Formats a count with thousands separators."""
    return "–" if value is None else f"{value:,.0f}"


def seconds(value: float | None) -> str:
    """Formats a measured duration: `12 ms`, `3.4 s`, `5 min`."""
    if value is None:
        return "–"
    if abs(value) < 0.9995:
        return f"{value * 1000:.0f} ms"
    return f"{value:.1f} s" if abs(value) < 9.95 else duration(value)


def time(at: datetime | None) -> str:
    """Formats a time in full, in the viewer's time zone: `2026-01-31 14:00:00 UTC+01:00`."""
    return "–" if at is None else viewer_time.full(at)


def clock(at: datetime) -> str:
    """Formats the time of day of a log record, in the viewer's time zone: `14:00:00.250`."""
    return viewer_time.local(at).time().isoformat("milliseconds")


def relative(at: datetime, now: datetime) -> str:
    """Formats a time by its distance from now: `3 min ago`, `in 2 h`."""
    ago_s = (now - at).total_seconds()
    if abs(ago_s) < 1:
        return "just now"
    return f"{duration(ago_s)} ago" if ago_s > 0 else f"in {duration(-ago_s)}"


def pretty_json(value: Any) -> str:
    """Indents a value as JSON, and cuts it to `JSON_CHARS_MAX`. Pass JSON text as `msgspec.Raw`."""
    text = msgspec.json.encode(value)
    size = len(text)
    if size <= JSON_CHARS_MAX:
        # PostgreSQL accepts deeper nesting than Python does. Such a value is shown without indentation.
        with suppress(RecursionError):
            text = msgspec.json.format(text, indent=2)
    if len(text) <= JSON_CHARS_MAX:
        return text.decode()
    return f"{text[:JSON_CHARS_MAX].decode(errors='ignore')}\n… cut here; the whole value has {size:,} bytes"


def path_with_query(path: str, query: Mapping[str, Any]) -> str:
    """Appends a query string. A list becomes a repeated field, and None and the empty string are left out."""
    fields = [
        (name, _query_value(one))
        for name, value in query.items()
        for one in (value if isinstance(value, list | tuple | set | frozenset) else [value])
        if one is not None and one != ""
    ]
    return f"{path}?{urlencode(fields, quote_via=quote, safe=':')}" if fields else path


def _query_value(value: Any) -> str:
    if isinstance(value, datetime):
        return value.astimezone(UTC).isoformat().replace("+00:00", "Z")
    return str(value).lower() if isinstance(value, bool) else str(value)
