"""Reads the text files that people edit, with the same result however an editor saved them."""

import json
import os
import re
import unicodedata
from typing import Any, Final
lazy import tomllib

FILE_BYTES_MAX: Final = 16 * 1024**2
TOML_DEPTH_MAX: Final = 32

_TOML_STRING_OR_COMMENT: Final = re.compile(
    r'"""(?:[^\\]|\\.)*?(?:"{3,5}|\\?\Z)'
    r"|'''.*?(?:'{3,5}|\Z)"
    r'|"(?:[^"\\\n]|\\[^\n])*+"?'
    r"|'[^'\n]*+'?|#[^\n]*+",
    re.DOTALL,
)


class TextFileError(ValueError):
    """A file cannot be read. The message is a clause that follows the file's name: `exec.toml cannot be read: …`."""


def read_text(path: str | os.PathLike[str], *, bytes_max: int = FILE_BYTES_MAX, errors: str = "strict") -> str:
    """Returns the content of a file or a pipe as text. See `read_bytes` and `decode` for the errors."""
    return decode(read_bytes(path, bytes_max=bytes_max), errors=errors)


def read_bytes(path: str | os.PathLike[str], *, bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Returns the content of a file or a pipe.

    Raises:
        TextFileError: The file is unreadable or too large. Its `__cause__` is the `OSError`, if there was one.
    """
    is_stdin = path == "/dev/stdin"  # Windows has no such file.
    try:
        with open(0 if is_stdin else path, "rb", closefd=not is_stdin) as file:
            data = file.read(bytes_max + 1)
    except OSError as error:
        raise TextFileError(error.strerror or str(error)) from error
    except ValueError:
        raise TextFileError("its name contains a NUL character") from None
    if len(data) > bytes_max:
        limit = f"{bytes_max // 1024**2} MiB" if bytes_max % 1024**2 == 0 else f"{bytes_max:,} bytes"
        raise TextFileError(f"it is larger than the limit of {limit}")
    return data


def decode(data: bytes, *, errors: str = "strict") -> str:
    """Decodes UTF-8, UTF-16 or UTF-32. The result has no byte order mark, and its lines end with `\\n`.

    Args:
        data: The content of a file.
        errors: As for `bytes.decode`. `replace` suits a format in which only ASCII is significant.

    Raises:
        TextFileError: The data has another encoding. It is not guessed, as that could change a password or a path.
    """
    encoding = json.detect_encoding(data)
    try:
        text = data.decode(encoding, errors)
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(encoding, "replace").count("\n") + 1
        raise TextFileError(f"line {line} is not valid {encoding[:6].strip('-').upper()}; save it as UTF-8") from None
    if "\r" in text:
        text = re.sub(r"\r+\n|\r", "\n", text)
    if "\ufeff" in text:
        # Files that were joined with `cat` have a mark at the start of each part.
        text = re.sub(r"(?m)^\ufeff+", "", text)
    return text


def parse_toml(text: str) -> dict[str, Any]:
    """Parses TOML that is nested at most `TOML_DEPTH_MAX` deep.

    Raises:
        TextFileError: The text is not valid TOML, or exceeds a limit.
    """
    if _too_deep(text):
        raise TextFileError(f"it is nested deeper than the limit of {TOML_DEPTH_MAX} levels")
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        message = str(error) + _lookalike(text, str(error))
        raise TextFileError(message if len(message) <= 160 else f"{message[:100]}…{message[-40:]}") from None
    except ValueError:
        raise TextFileError("a number has more than the limit of 4,300 digits") from None


def _lookalike(text: str, message: str) -> str:
    """Names the character at the position in tomllib's message if it only resembles a space or a quotation mark."""
    if position := re.search(r"line (\d+), column (\d+)\)$", message):
        character = text.split("\n")[int(position[1]) - 1][int(position[2]) - 1 :][:1]
        if not character.isascii() and unicodedata.category(character) in ("Zs", "Cf", "Pi", "Pf"):
            return f": replace the {unicodedata.name(character).lower()} there"
    return ""


def _too_deep(text: str) -> bool:
    """Checked before parsing: tomllib recurses into brackets, and needs quadratic memory for a long dotted key."""
    depth = dots = 0
    for sign in re.findall(r"[\[\]{}.,=\n]", _TOML_STRING_OR_COMMENT.sub("", text)):
        depth += (sign in "[{") - (sign in "]}")
        dots = dots + 1 if sign == "." else 0
        if depth > TOML_DEPTH_MAX or dots >= TOML_DEPTH_MAX:
            return True
    return False
