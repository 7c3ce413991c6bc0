"""Finds the values in JSON text, or in its beginning, without parsing it. So every digit stays as it is."""

import json
import re
from collections.abc import Container, Iterable, Iterator
from typing import Final, NamedTuple

_STRING: Final = r'"(?:[^"\\]++|\\.?)*+"?'
"""A string, which the end of the text may have cut off."""
_STRING_OR_KEY: Final = re.compile(rf"({_STRING})(\s*:\s*)?", re.DOTALL)
_SCALAR: Final = re.compile(rf"{_STRING}|[^\s,\]}}]*", re.DOTALL)
_STRING_OR_BRACKET: Final = re.compile(rf"{_STRING}|[\[\]{{}}]", re.DOTALL)
_TOKEN: Final = re.compile(rf"({_STRING}|-?\d[\d.eE+-]*)(\s*:\s*)?", re.DOTALL)
_MEMBER: Final = re.compile(rf"[\s,]*+(?:({_STRING})\s*:\s*)?(?=[^\]}}])", re.DOTALL)


class Span(NamedTuple):
    """Where a value is. `name` is its key in lower case, or its index."""

    name: str
    start: int
    end: int


def named(text: str, names: Container[str]) -> Iterator[Span]:
    """Finds the outermost values that have one of these keys, at any depth."""
    position = 0
    while token := _STRING_OR_KEY.search(text, position):
        position = token.end()
        if token[2] and (name := _name(token[1])) in names:
            position = _end_of_value(text, position)
            yield Span(name, token.end(), position)


def members(text: str, start: int = 0) -> Iterator[Span]:
    """Finds the values of the object or array that begins at `start`."""
    start = start or len(text) - len(text.lstrip())
    if not text.startswith(("{", "["), start):
        return
    position, index = start + 1, 0
    while member := _MEMBER.match(text, position):
        position = _end_of_value(text, member.end())
        yield Span(_name(member[1]) if member[1] else str(index), member.end(), position)
        index += 1


def scalars(text: str, *, keys: bool = False) -> Iterator[Span]:
    """Finds all strings and numbers. The name of a key, or of an item of an array, is empty."""
    key = None
    for token in _TOKEN.finditer(text):
        has_key = key is not None and key.end() == token.start()
        if keys or not token[2]:
            yield Span(_name(key[1]) if key and has_key else "", *token.span(1))
        key = token if token[2] else None


def decoded(scalar: str) -> str:
    """Returns the text of a string or a number. That of a string which is cut off keeps its escapes."""
    if not scalar.startswith('"'):
        return scalar
    try:
        return str(json.loads(scalar, strict=False))
    except ValueError:
        return scalar[1:]


def replaced(text: str, replacements: Iterable[tuple[Span, str]]) -> str:
    """Replaces values, which must be in order and must not overlap."""
    parts, position = [], 0
    for span, value in replacements:
        parts += [text[position : span.start], value]
        position = span.end
    return "".join([*parts, text[position:]])


def outermost(spans: Iterable[Span]) -> list[Span]:
    """Sorts values, and leaves out those inside another. Of two for the same value, the first stays."""
    found: list[Span] = []
    for span in sorted(spans, key=lambda one: one.start):
        if not found or (span.start >= found[-1].end and span.start > found[-1].start):
            found.append(span)
    return found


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
