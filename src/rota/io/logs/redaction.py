"""Removes secrets from text and values before they are logged, and bounds their size."""

import itertools
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

_BREAKS: Final = re.compile(r"([\s\"'<>]+)")
"""What an address ends at. Text is cut there first, so that a long line costs time in proportion to its length."""
CHARS_MAX: Final = 64 * 1024
"""Characters of one value in a line: an error may quote a whole file."""
PARTS_MAX: Final = 1000
"""Parts of one value, those of its parts included."""
DEPTH_MAX: Final = 20
NUMBER_MAX: Final = 1 << 64
"""Python writes no larger number out than it likes, and JSON has no infinity."""
_KEYWORD: Final = re.compile(r"\b(\w*password\s*=\s*)('(?:\\.|[^'\\])*+'|(?:\\.|[^\s&])++)", re.IGNORECASE)


def redact(text: str) -> str:
    """Removes passwords, and the queries of addresses, which may be signatures or hold passwords (I10)."""
    if "://" in text:
        text = "".join(_redacted_address(part) if "://" in part else part for part in _BREAKS.split(text))
    return _KEYWORD.sub(r"\1…", text)


def _redacted_address(address: str) -> str:
    scheme, _, rest = address.partition("://")
    # As far as the last @: a password that was not percent-encoded may hold anything.
    account, at, place = rest.rpartition("@")
    user, colon, _ = account.partition(":")
    if at and colon and "/" not in user:
        rest = f"{user}:…@{place}"
    path, _, query = rest.partition("?")
    return f"{scheme}://{path}?…" if query else f"{scheme}://{rest}"


def redacted(value: Any) -> Any:
    """A value as it may be shown: numbers as they are, containers part by part, the rest as text without secrets.

    Long texts lose their middle, large containers their end. What cannot be shown says so: a line is no reason for its
    job, or its worker, to fail.
    """
    return _redacted(value, _Room(), depth=0)


@dataclass(slots=True)
class _Room:
    """What is left for one value."""

    parts: int = PARTS_MAX
    chars: int = CHARS_MAX


def _redacted(value: Any, room: _Room, *, depth: int) -> Any:
    room.parts -= 1
    if depth > DEPTH_MAX or room.parts < 0 or room.chars < 0:
        return "…"
    try:
        match value:
            case None | bool():
                return value
            case int() | float() if abs(value) < NUMBER_MAX:
                return value
            case Mapping():
                some = itertools.islice(value.items(), room.parts + 1)
                return {redact_whole(str(key)): _redacted(part, room, depth=depth + 1) for key, part in some}
            case list() | tuple():
                return [_redacted(part, room, depth=depth + 1) for part in value[: room.parts + 1]]
            case _:
                text = redact_whole(str(value))
                room.chars -= len(text)
                return text
    except Exception as error:
        return f"<{type(value).__name__} that cannot be shown: {type(error).__name__}>"


def redact_whole(text: str) -> str:
    """As `redact`, and a text of more than CHARS_MAX loses its middle."""
    if len(text) <= CHARS_MAX:
        return redact(text)
    # Of each end more than is kept, and no part of a word: half a secret does not look like one.
    head, tail = text[:CHARS_MAX].rsplit(None, 1), text[-CHARS_MAX:].split(None, 1)
    half = CHARS_MAX // 2 - 32  # with room for the note, so that a second pass changes nothing
    return f"{redact(head[0])[:half]} … of {len(text):,} characters … {redact(''.join(tail[1:]))[-half:]}"
