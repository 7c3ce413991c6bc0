"""Removes secrets from text and values before they are logged, and bounds their size."""

import itertools
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

_BREAKS: Final = re.compile(r"([\s\"'<>]+)")
"""The characters that end a URL. Text is split at them first, so that redaction takes linear time."""
CHARS_MAX: Final = 64 * 1024
"""The most characters logged of one value. An error message may quote a whole file."""
PARTS_MAX: Final = 1000
"""The most elements logged of one value, including nested ones."""
DEPTH_MAX: Final = 20
NUMBER_MAX: Final = 1 << 64
"""Larger numbers are logged as text, because Python refuses to print huge integers and JSON has no infinity."""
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


def redacted(value: Any) -> Any:
    """Returns a copy of a value that is safe to log. Numbers are kept, containers are redacted element by element, and
    everything else becomes redacted text.

    Long texts lose their middle and large containers their end. A value that cannot be converted is replaced by a note,
    because logging must never make a job or a worker fail.
    """
    return _redacted(value, _Budget(), depth=0)


@dataclass(slots=True)
class _Budget:
    """How much more of one value may be logged."""

    parts: int = PARTS_MAX
    chars: int = CHARS_MAX


def _redacted(value: Any, budget: _Budget, *, depth: int) -> Any:
    budget.parts -= 1
    if depth > DEPTH_MAX or budget.parts < 0 or budget.chars < 0:
        return "…"
    try:
        match value:
            case None | bool():
                return value
            case int() | float() if abs(value) < NUMBER_MAX:
                return value
            case Mapping():
                some = itertools.islice(value.items(), budget.parts + 1)
                return {redact_whole(str(key)): _redacted(part, budget, depth=depth + 1) for key, part in some}
            case list() | tuple():
                return [_redacted(part, budget, depth=depth + 1) for part in value[: budget.parts + 1]]
            case _:
                text = redact_whole(str(value))
                budget.chars -= len(text)
                return text
    except Exception as error:
        return f"<{type(value).__name__} that cannot be shown: {type(error).__name__}>"


def redact_whole(text: str) -> str:
    """Like `redact`, but also cuts the middle out of a text that is longer than `CHARS_MAX`."""
    if len(text) <= CHARS_MAX:
        return redact(text)
    # Redact more of each end than is kept, and drop partial words: half a secret would not be recognised.
    head, tail = text[:CHARS_MAX].rsplit(None, 1), text[-CHARS_MAX:].split(None, 1)
    half = CHARS_MAX // 2 - 32  # Leave room for the note, so that a second pass changes nothing.
    return f"{redact(head[0])[:half]} … of {len(text):,} characters … {redact(''.join(tail[1:]))[-half:]}"
