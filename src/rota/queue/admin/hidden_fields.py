"""Masks the values of named fields in stored JSON, and puts them back into a payload that a person has edited.

It works on the text, so every digit stays, and the beginning of a value can be masked without the rest. The masks are
numbered, so that a value follows its mask when the items of an array are removed or reordered.
"""

import json
import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from rota.errors import PayloadError
from rota.queue.payloads.codec import SEALED
lazy from rota.queue.monitor.search import PayloadMatch

_STRING: Final = r'"(?:[^"\\]++|\\.?)*+"?'
"""A string, which the end of the text may have cut off."""
_STRING_OR_KEY: Final = re.compile(rf"({_STRING})(\s*:\s*)?", re.DOTALL)
_SCALAR: Final = re.compile(rf"{_STRING}|[^\s,\]}}]*", re.DOTALL)
_STRING_OR_BRACKET: Final = re.compile(rf"{_STRING}|[\[\]{{}}]", re.DOTALL)
_MASK: Final = re.compile(r'(?<!\\)"\(hidden \d+\)"')


class _Field(NamedTuple):
    name: str
    start: int
    end: int


class HiddenFields:
    """The names of the fields to hide, besides the sealed one. They match at any depth and in any letter case."""

    def __init__(self, names: Iterable[str] | None = None, *, sealed: bool = True) -> None:
        self._names = frozenset(name.casefold() for name in (*(names or ()), *[SEALED] * sealed))

    @property
    def chosen(self) -> tuple[str, ...]:
        """The names that the application hides, in lower case."""
        return tuple(sorted(self._names - {SEALED}))

    def __contains__(self, name: str) -> bool:
        return name.casefold() in self._names

    def mask(self, text: str) -> str:
        """Replaces the hidden values in JSON text, or in its beginning, with `"(hidden 1)"`, `"(hidden 2)"`, …"""
        return _replaced(text, [(field, _mask(number)) for number, field in enumerate(self._find(text), start=1)])

    def restore(self, text: str, original: str) -> str:
        """Replaces each mask in an edited payload with the value that it stands for in the payload `original`.

        Raises:
            PayloadError: A mask stands for nothing, or was moved to a field of another name, which could reveal it.
                Or the sealed field has a new value.
        """
        if self._names <= {SEALED} and not any(self._find(text)):
            return text
        values = {
            (field.name, _mask(number)): original[field.start : field.end]
            for number, field in enumerate(self._find(original), start=1)
        }
        found = [(field, values.get((field.name, text[field.start : field.end]))) for field in self._find(text)]
        known = [(field, value) for field, value in found if value is not None]
        if stray := _MASK.search(_replaced(text, [(field, "null") for field, _ in known])):
            raise PayloadError(
                f"The mask {stray[0]} stands for no hidden value here. Type the value, or leave the mask in its field "
                "of a job of the same task and tenant."
            )
        sealed = {value for (name, _), value in values.items() if name == SEALED}
        if any(one.name == SEALED and (value or text[one.start : one.end]) not in sealed for one, value in found):
            raise PayloadError(f"Only the application can set the field {SEALED}. Leave it as it was, or remove it.")
        return _replaced(text, known)

    def is_tested_by(self, match: PayloadMatch) -> bool:
        """Returns whether a search with this condition would confirm a guess of a hidden value."""
        # A condition can also compare a whole object, as text.
        return any(key in self for key in match.path) or any(self._find(match.value))

    def _find(self, text: str) -> Iterator[_Field]:
        if not self._names:
            return
        folded = text.casefold()
        # The sealed field's name has no character with a short escape.
        escape = "\\u00" if self._names == {SEALED} else "\\"
        if escape not in text and not any(name in folded for name in self._names):
            return
        position = 0
        while token := _STRING_OR_KEY.search(text, position):
            position = token.end()
            if token[2] and (name := _name(token[1])) in self._names:
                position = _end_of_value(text, position)
                yield _Field(name, token.end(), position)


NOTHING_HIDDEN: Final = HiddenFields(sealed=False)


def _mask(number: int) -> str:
    return f'"(hidden {number})"'


def _name(key: str) -> str:
    try:
        return str(json.loads(key) if "\\" in key else key[1:-1]).casefold()
    except ValueError:
        return ""


def _end_of_value(text: str, start: int) -> int:
    if not text.startswith(("{", "["), start):
        scalar = _SCALAR.match(text, start)
        return scalar.end() if scalar else len(text)
    depth = 0
    for token in _STRING_OR_BRACKET.finditer(text, start):
        depth += {"{": 1, "[": 1, "}": -1, "]": -1}.get(token[0], 0)
        if not depth:
            return token.end()
    return len(text)


def _replaced(text: str, replacements: Iterable[tuple[_Field, str]]) -> str:
    parts, position = [], 0
    for field, value in replacements:
        parts += [text[position : field.start], value]
        position = field.end
    return "".join([*parts, text[position:]])
