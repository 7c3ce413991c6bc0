"""Encodes file content and program output for the payload of a message, and decodes it.

JSON escaping grows text up to sixfold, so the size that counts is the encoded one.
"""

import base64
import contextlib
from typing import Final

import msgspec

from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.frames import PAYLOAD_BYTES_MAX

CONTENT_BYTES_MAX: Final = PAYLOAD_BYTES_MAX - 4096
"""The room for the texts of a result. The rest of a payload is for field names, numbers, the opId and the job token."""


def json_bytes(text: str) -> int:
    """Returns the size of a text as a JSON string."""
    return len(msgspec.json.encode(text))


def fitting_text(data: bytes, *, json_bytes_max: int) -> tuple[str, bool]:
    """Decodes as much of the start of some output as fits. Invalid UTF-8 becomes U+FFFD.

    Returns:
        The text, and whether it was truncated. A truncated text ends with a complete line, if it has one.
    """
    text = data.decode(errors="replace")
    if json_bytes(text) <= json_bytes_max:
        return text, False
    fitting, room, step = 0, json_bytes_max - json_bytes(""), 64 * 1024
    while step:
        size = json_bytes(text[fitting : fitting + step]) - json_bytes("")
        if size <= room:
            fitting, room = fitting + step, room - size
        else:
            step //= 2
    return text[: text.rfind("\n", 0, fitting) + 1 or fitting], True


def encoded_file(content: bytes) -> tuple[str, str]:
    """Returns a file's content as text, and the encoding: `utf8`, or `base64` if it is binary or only that can fit."""
    with contextlib.suppress(UnicodeDecodeError):
        text = content.decode()
        if json_bytes(text) <= max(CONTENT_BYTES_MAX, len(content) * 4 // 3):
            return text, "utf8"
    return base64.b64encode(content).decode(), "base64"


def decoded_file(text: str, encoding: str) -> bytes:
    """Returns the content of a `writeFile`. Raises `OpFailure` (`invalid_args`) if it is not in that encoding."""
    if encoding not in ("utf8", "base64"):
        raise OpFailure(OpCode.INVALID_ARGS, f"Invalid encoding {encoding!r}: use utf8 or base64.")
    try:
        if encoding == "utf8":
            return text.encode()
        return base64.b64decode(text, ignorechars=b"\r\n")
    except ValueError:
        wanted = "Unicode" if encoding == "utf8" else "base64 with padding, in the alphabet with + and /"
        raise OpFailure(OpCode.INVALID_ARGS, f"The content is not valid {wanted}.") from None
