"""Finds hidden values in text that quotes them, such as an error message."""

import html
import json
from collections.abc import Iterable, Iterator
from typing import Final
from urllib.parse import quote, quote_plus

MASK: Final = "(hidden)"
NOT_EXAMINED: Final = "(hidden: this text may quote a hidden value)"
VALUE_CHARS_MIN: Final = 3
"""A shorter value, such as `1`, occurs in most texts by chance, and masking it there would reveal it."""
WORD_CHARS_MAX: Final = 5
"""A value of at most this length is found only as a whole word."""
PART_CHARS_MIN: Final = 4
"""The shortest beginning or end of a value that is found next to a cut."""
LINE_CHARS_MIN: Final = 16
"""The shortest line of a value with several lines that is found alone."""
CUT_TEXT_CHARS_MIN: Final = 150
"""A text of this length may have been cut without an ellipsis."""
VALUES_MAX: Final = 2000
"""With more values, every text is hidden, because searching would take too long."""

_ELLIPSES: Final = ("…", "...")


class Quotes:
    """The hidden values of one job, in the forms in which a program usually writes them.

    Args:
        values: The strings and numbers. None if they are not known, which hides every text.
    """

    def __init__(self, values: Iterable[str] | None = ()) -> None:
        wanted = {value for value in values or () if len(value.strip()) >= VALUE_CHARS_MIN}
        self._are_known = values is not None and len(wanted) <= VALUES_MAX
        self._forms = {form for value in wanted for form in _forms(value)} if self._are_known else set()

    def __bool__(self) -> bool:
        return bool(self._forms) or not self._are_known

    def mask(self, text: str, *, is_cut: bool = False) -> str:
        """Replaces each quote with `(hidden)`. With `is_cut`, the text may end in the middle of one."""
        if not self._are_known:
            return text and NOT_EXAMINED
        spans = sorted(span for form in self._forms for span in _spans(text, form, is_cut=is_cut))
        parts, position = [], 0
        for start, end in spans:
            if start >= position:
                parts += [text[position:start], MASK]
            position = max(position, end)
        return "".join([*parts, text[position:]])


def _forms(value: str) -> set[str]:
    encoded = value.encode(errors="replace")
    as_json = json.dumps(value)[1:-1]
    return {
        value.strip(),
        " ".join(value.split()),
        *(line.strip() for line in value.splitlines() if len(line.strip()) >= LINE_CHARS_MIN),
        repr(value)[1:-1],
        # Inside a longer string that has both sorts of quotation marks.
        repr(value + '"')[1:-2],
        repr(encoded)[2:-1],
        as_json,
        as_json.replace("/", "\\/"),
        json.dumps(as_json)[1:-1],
        json.dumps(value, ensure_ascii=False)[1:-1],
        quote(encoded),
        quote(encoded, safe=""),
        quote_plus(encoded),
        html.escape(value),
    }


def _spans(text: str, form: str, *, is_cut: bool) -> Iterator[tuple[int, int]]:
    for start in _starts(text, form):
        end = start + len(form)
        is_in_word = text[start - 1 : start].isalnum() or text[end : end + 1].isalnum()
        if len(form) > WORD_CHARS_MAX or not is_in_word:
            yield start, end
    if len(form) <= WORD_CHARS_MAX:
        return
    has_ellipsis = any(mark in text for mark in _ELLIPSES)
    if has_ellipsis or is_cut:
        yield from _beginnings(text, form, is_cut=is_cut)
    if has_ellipsis:
        for start, end in _beginnings(text[::-1], form[::-1], is_cut=False):
            yield len(text) - end, len(text) - start


def _beginnings(text: str, form: str, *, is_cut: bool) -> Iterator[tuple[int, int]]:
    """Finds the beginnings of a value that a cut follows."""
    for start in _starts(text, form[:PART_CHARS_MIN]):
        end = start
        while end - start < len(form) and text.startswith(form[end - start], end):
            end += 1
        if text.startswith(_ELLIPSES, end) or (is_cut and end == len(text)):
            yield start, end


def _starts(text: str, part: str) -> Iterator[int]:
    start = text.find(part)
    while start >= 0:
        yield start
        start = text.find(part, start + 1)
