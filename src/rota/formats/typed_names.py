"""Finds the spaces and invisible characters that come along with a typed or pasted name."""

import unicodedata
from typing import Final

BLANK: Final = "it has only spaces or invisible characters. Give a name, or leave it out"
"""Why a blank name is refused. Ignoring it instead would select all tenants, or none."""

_FILLERS: Final = frozenset("\u034f\u115f\u1160\u2800\u3164\uffa0")
"""Characters that show nothing, although Unicode counts them as letters, marks or symbols."""


def trimmed(typed: str) -> str:
    """Returns a name without the spaces and invisible characters around it, such as no-break and zero-width spaces."""
    return typed.strip("".join(filter(_is_invisible, set(typed))))


def is_blank(typed: str) -> bool:
    """Returns whether a name is empty, or looks empty."""
    return all(map(_is_invisible, typed))


def _is_invisible(char: str) -> bool:
    return char.isspace() or char in _FILLERS or unicodedata.category(char) == "Cf"
