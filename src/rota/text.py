"""Text of jobs, handlers and other machines as a terminal may show it."""

import re
from typing import Final


def visible(text: str) -> str:
    """The same text with what would drive a terminal, or turn its line around, made visible; lines stay lines."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() or char == "\n" else f"\\x{ord(char):02x}" for char in text)


LINE_LENGTH_MAX: Final = 500


_ESCAPES: Final = re.compile(r"\x1b\[[0-9;?]*[ -/]*[@-~]|\x1b\][^\x07]*\x07|[\x00-\x08\x0b-\x1f\x7f]")


_BREAKS: Final = re.compile(r"[\r\n]+")


def lines_of(data: bytes) -> list[str]:
    """The lines that hold something, without escapes and cut to a bounded length; a carriage return ends one too."""
    found = []
    for line in _BREAKS.split(data.decode("utf-8", "replace")):
        text = _ESCAPES.sub("", line).strip()
        if text:
            found.append(text[:LINE_LENGTH_MAX])
    return found
