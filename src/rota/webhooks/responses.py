"""Decides what a target's response means for its delivery: success, a retry after some wait, or failure."""

import re
from datetime import UTC
from email.utils import parsedate_to_datetime
from typing import Final

from msgspec import Struct

RETRY_AFTER_S_MAX: Final = 3600.0
"""The longest wait that a target can ask for with `Retry-After`."""
INTERIM_MAX: Final = 10
"""A final status must come before this many interim ones, such as 103 Early Hints."""
INTERRUPTED: Final = "The worker stopped during this try; the target may have received the request"


class Response(Struct, frozen=True, gc=False):
    """The outcome of one request.

    Attributes:
        status: The HTTP status, or None if there was no response.
        error: Why the try failed, or None for a success. It has no part of the URL, because the job shows it to users
            who may not see the target.
        text: The start of the response's body, for a failure.
        retry_after_s: The least wait before the next try that the target has asked for.
    """

    status: int | None
    error: str | None = None
    text: str | None = None
    retry_after_s: float = 0.0

    @property
    def asks_to_wait(self) -> bool:
        """Whether the target has asked for fewer requests."""
        return self.status == 429 or self.retry_after_s > 0


def status_of(start: bytes) -> int | None:
    """Returns the final status at the start of a response: None if it has yet to arrive, and 0 if this is not HTTP."""
    for _ in range(INTERIM_MAX):
        start = start.lstrip(b"\r\n")
        line, complete, _ = start.partition(b"\n")
        if not complete:
            return None if b"HTTP/1.".startswith(line[:7]) else 0
        if (status := re.match(rb"HTTP/1\.\d +([1-9]\d\d)(\s|$)", line)) is None:
            return 0
        if int(status[1]) >= 200 or int(status[1]) == 101:
            return int(status[1])
        if (end := re.search(rb"\n\r?\n", start)) is None:
            return None
        start = start[end.end() :]
    return 0


def error_of(status: int) -> str | None:
    """Returns why a status is a failure, or None for 2xx."""
    if 200 <= status < 300:
        return None
    return f"HTTP {status}: redirects are not followed" if 300 <= status < 400 else f"HTTP {status}"


def retry_after_s(header: str, *, now: float) -> float:
    """Returns the bounded wait of a `Retry-After` header, which is seconds or a date. An invalid one is 0."""
    try:
        if header.strip().isdecimal():
            wait_s = float(header)
        else:
            at = parsedate_to_datetime(header)
            wait_s = at.replace(tzinfo=at.tzinfo or UTC).timestamp() - now
    except ValueError, OverflowError:
        return 0.0
    return min(max(0.0, wait_s), RETRY_AFTER_S_MAX)
