"""Removes secrets from text before it is logged or stored."""

import re
from typing import Final

_BREAKS: Final = re.compile(r"([\s\"'<>]+)")
"""The characters that end a URL. Text is split at them first, so that redaction takes linear time."""
CHARS_MAX: Final = 64 * 1024
"""The most characters logged of one value. An error message may quote a whole file."""
_KEYWORD: Final = re.compile(r"\b(\w*password\s*=\s*)('(?:\\.|[^'\\])*+'|(?:\\.|[^\s&])++)", re.IGNORECASE)


def redact(text: str) -> str:
    """Removes passwords and URL query strings, which may hold signatures or passwords."""
    if "://" in text:
        text = "".join(_redact_url(part) if "://" in part else part for part in _BREAKS.split(text))
    return _KEYWORD.sub(r"\1…", text)


def _redact_url(url: str) -> str:
    scheme, _, rest = url.partition("://")
    # Split at the last @, because a password that was not percent-encoded may contain one.
    account, at, location = rest.rpartition("@")
    user, colon, _ = account.partition(":")
    if at and colon and "/" not in user:
        rest = f"{user}:…@{location}"
    path, _, query = rest.partition("?")
    return f"{scheme}://{path}?…" if query else f"{scheme}://{rest}"


def redact_whole(text: str) -> str:
    """Like `redact`, but also cuts the middle out of a text that is longer than `CHARS_MAX`."""
    if len(text) <= CHARS_MAX:
        return redact(text)
    # Redact more of each end than is kept, and drop partial words: half a secret would not be recognised.
    head = text[:CHARS_MAX].rsplit(None, 1) or [""]  # Whitespace alone splits into nothing.
    tail = text[-CHARS_MAX:].split(None, 1)
    half = CHARS_MAX // 2 - 32  # Leave room for the note, so that a second pass changes nothing.
    return f"{redact(head[0])[:half]} … of {len(text):,} characters … {redact(''.join(tail[1:]))[-half:]}"
