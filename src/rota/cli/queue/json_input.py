"""Splits the input of `rota jobs add` into JSON values: one document, or JSON lines."""

import json
import re
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

import msgspec

from rota.errors import PayloadError, SettingsError
from rota.queue.admin.manual import check_length, payload_text

JOBS_MAX: Final = 1_000_000
INPUT_BYTES_MAX: Final = 128 * 1024**2
"""The input is held in memory, so that all of it is validated before the transaction begins."""

_NOT_BLANK: Final = re.compile(r"\S")
_STRING_OR_NON_FINITE: Final = re.compile(r'"(?:[^"\\]|\\.)*+"?|(?P<word>-?\b(?:NaN|Infinity)\b)')
_BARE_DATE: Final = re.compile(r"\d*[/.-]\d{1,2}[/.-]\d|\.\d{4}\b")
"""What remains of a date without quotes, after the parser has read its beginning as a number."""
_DATE_ERROR: Final = re.compile(r"RFC3339 encoded date|valid date")
"""How msgspec and pydantic report a text that is not a date or a datetime."""
_DATE_FIX: Final = 'Write a date as "2026-12-31", and a time as "2026-12-31T14:00:00Z".'


def split(text: str, *, source: str) -> list[tuple[int, str]]:
    """Returns the text of each JSON value, with the number of the line on which it starts.

    Raises:
        SettingsError: There are more than `JOBS_MAX` lines.
    """
    found = _lines(text)
    lines = list(islice(found, 2))
    if len(lines) > 1:
        first_number, first_line = lines[0]
        if _is_one_document(first_line, text):
            return [(first_number, text.strip())]
    lines += islice(found, JOBS_MAX)
    if len(lines) > JOBS_MAX:
        raise SettingsError(f"{source} has more than {JOBS_MAX:,} lines, which is the limit. Split it.")
    return lines


def _lines(text: str) -> Iterator[tuple[int, str]]:
    """Yields the lines that are not blank, with their numbers. A list of all lines could take gigabytes."""
    number, end = 1, 0
    while found := _NOT_BLANK.search(text, end):
        start = text.rfind("\n", end, found.start()) + 1
        number += text.count("\n", end, start)
        end = text.find("\n", start)
        if end < 0:
            end = len(text)
        yield number, text[start:end]


def _is_one_document(first_line: str, text: str) -> bool:
    # An indented document is recognized even if it is invalid, so that the error names the right line.
    if first_line.strip() in ("{", "["):
        return True
    try:
        msgspec.json.decode(text, type=msgspec.Raw)
    except ValueError, RecursionError:
        return False
    return True


class InvalidJson(PayloadError):
    """A syntax error. `lines_before` is the number of lines of the value before the one that has the error."""

    def __init__(self, message: str, *, lines_before: int) -> None:
        super().__init__(message)
        self.lines_before = lines_before


def checked(text: str) -> str:
    """Returns one JSON value as the text to store.

    Raises:
        PayloadError: The text is not JSON, or cannot be stored without loss.
    """
    check_length(text)
    try:
        return payload_text(text.encode(errors="surrogateescape"), Any)
    except PayloadError:
        # Python's parser gives the line and the column of a syntax error. Any other error is raised as it is.
        try:
            _refuse_non_finite(text)
            json.loads(text)
        except json.JSONDecodeError as error:
            raise InvalidJson(_explain(error), lines_before=error.lineno - 1) from None
        except ValueError, RecursionError:
            pass
        raise


def with_fix(error: Exception) -> str:
    """Returns the message for an invalid job, and adds the format of a date if that is the cause."""
    if _DATE_ERROR.search(str(error)):
        return f"{error} {_DATE_FIX}"
    return str(error)


def _refuse_non_finite(text: str) -> None:
    """Raises `JSONDecodeError` at a NaN or an Infinity, which Python's json module both writes and reads."""
    for found in _STRING_OR_NON_FINITE.finditer(text):
        word = found["word"]
        if word:
            reason = f"the value {word} is not allowed. Write a number, or null for a missing value"
            raise json.JSONDecodeError(reason, text, found.start())


def _explain(error: json.JSONDecodeError) -> str:
    if _BARE_DATE.match(error.doc, error.pos):
        return f"Invalid JSON at column {error.colno}: a date needs double quotes. {_DATE_FIX}"
    if error.msg == "Extra data":
        return f"Invalid JSON at column {error.colno}: more follows the value. Put each job on one line of its own."
    reason = error.msg.removesuffix(" at").removesuffix(" starting")
    return f"Invalid JSON at column {error.colno}: {reason[0].lower()}{reason[1:]}."
