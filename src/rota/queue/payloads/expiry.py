"""Decides whether arguments that a replay builds again may have been valid when an earlier run built them."""

from collections.abc import Iterator
from contextlib import suppress
from datetime import date, datetime, time
from typing import Any

from rota.queue.payloads.codec import children, parts
from rota.queue.payloads.records import fields_of


def has_expired(value: Any, path: str, *, since: datetime, now: datetime) -> bool:
    """Returns whether the part at the path of an error is a time that has passed since, or a record that has one."""
    # A key has the same path as its value.
    refused = [part for at, part in parts(value, with_scalars=True) if at == path]
    for part in refused:
        for instant in _instants(part):
            if since < instant <= now:
                return True
    return False


def _instants(part: Any) -> Iterator[datetime]:
    """Yields the times among the fields of a record, or any other part itself if it is a time."""
    candidates = [part]
    if isinstance(part, dict) or fields_of(part) is not None:
        candidates = [child for _, child in children(part)]
    for candidate in candidates:
        with suppress(ValueError, OverflowError):
            if isinstance(candidate, str):
                yield datetime.fromisoformat(candidate).astimezone()
            elif isinstance(candidate, datetime):
                yield candidate.astimezone()
            elif isinstance(candidate, date):
                yield datetime.combine(candidate, time.min).astimezone()
