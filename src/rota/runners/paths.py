"""Validates and normalises the paths of files in a session.

Session paths are virtual and relative, such as `in/0001.mp4`. Anything that an operating system or a program could
interpret differently is refused: schemes and drives (`:`), backslashes, `..`, characters that look like a slash,
Windows device names, and components that Windows would shorten. Only the spelling is checked, not symbolic links.

On every platform, joining the result of `session_path` to a folder gives a path inside that folder.
"""

import re
import unicodedata
from collections.abc import Callable

from rota.errors import PathNotAllowed
from rota.formats.windows import is_device

PATH_CHARACTERS_MAX = 1024
COMPONENT_BYTES_MAX = 255
"""The longest file name on Linux, macOS and Windows."""
SPELLINGS_MAX = 4
"""How many spellings of one folder are searched. Where all of them exist, their number would double at each level."""

_ENCODED = re.compile(r"%(?:2e|2f|5c|00)", re.IGNORECASE)
_ENVIRONMENT = re.compile(r"\$\{?[A-Z_]{2,}\}?/|%[A-Z_]{2,}%")
_SLASH_LIKE = frozenset("\u2044\u2215\u29f5\u29f8\u29f9\ufe68\uff0f\uff3c")
_BIDI_CONTROLS = frozenset("\u061c\u200e\u200f\u202a\u202b\u202c\u202d\u202e\u2066\u2067\u2068\u2069")


def session_path(text: str) -> str:
    """Returns the canonical form of a session path.

    Args:
        text: The path as the caller wrote it, such as `./in/0001.mp4`.

    Returns:
        The path without `.` and empty components, such as `in/0001.mp4`. Its Unicode form is kept, because
        programs open a file by the exact name.

    Raises:
        PathNotAllowed: The path could refer to something outside the session. The message gives the reason.
    """
    if not text:
        raise PathNotAllowed("the path is empty")
    if len(text) > PATH_CHARACTERS_MAX:
        raise PathNotAllowed(f"the path is longer than {PATH_CHARACTERS_MAX} characters")
    for character in text:
        _check_character(character)
    if text[0] in "/~" or _ENVIRONMENT.match(text):
        raise PathNotAllowed("the path is not relative to the session")
    if text[0] == "-":
        raise PathNotAllowed("it begins with '-': write './-name'")
    if _ENCODED.search(text):
        raise PathNotAllowed("it holds an encoded dot, slash or NUL")
    components = [part for part in text.split("/") if part not in {"", "."}]
    if not components:
        raise PathNotAllowed("the path names the session's folder itself")
    for component in components:
        _check_component(component)
    return "/".join(components)


def spellings(name: str) -> list[str]:
    """Returns a name, and its composed and decomposed Unicode forms if they differ from it."""
    return list(dict.fromkeys([name, unicodedata.normalize("NFC", name), unicodedata.normalize("NFD", name)]))


def existing_spelling(name: str, exists: Callable[[str], bool]) -> str:
    """Returns a canonical path, or its composed or decomposed Unicode spelling if only that exists.

    The forms look the same, and programs mix them: the names of files from macOS are often decomposed.
    """
    if name.isascii() or exists(name):
        return name
    found = [""]
    for part in name.split("/"):
        paths = (f"{folder}/{form}" if folder else form for folder in found for form in spellings(part))
        found = [path for path in paths if exists(path)][:SPELLINGS_MAX]
    return found[0] if found else name


def _check_character(character: str) -> None:
    if character == ":":
        raise PathNotAllowed("it holds a colon: URLs, protocols and drives are not allowed")
    if character == "\\":
        raise PathNotAllowed("it holds a backslash")
    if character in _SLASH_LIKE:
        raise PathNotAllowed("it holds a character that looks like a slash")
    if character in _BIDI_CONTROLS:
        raise PathNotAllowed("it holds a character that turns the direction of text")
    if unicodedata.category(character) in {"Cc", "Cs", "Zl", "Zp"}:
        raise PathNotAllowed("it holds a control character")


def _check_component(component: str) -> None:
    if component == "..":
        raise PathNotAllowed("it holds '..'")
    if component[-1] in ". ":
        raise PathNotAllowed("a part of it ends in a dot or a blank, which some systems drop")
    if not unicodedata.normalize("NFKC", component).strip(". "):
        raise PathNotAllowed("a part of it looks like dots")
    if len(component.encode()) > COMPONENT_BYTES_MAX:
        raise PathNotAllowed(f"a part of it is longer than {COMPONENT_BYTES_MAX} bytes")
    if is_device(component):
        raise PathNotAllowed("a part of it is the name of a device on Windows")
