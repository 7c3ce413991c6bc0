"""Bounds and cleans untrusted text, such as job data and the output of commands, so that it is safe to display."""

import re
from typing import Final

LINE_LENGTH_MAX: Final = 500

_ESCAPES: Final = re.compile(r"\x1b\[[0-9;?]*[ -/]*[@-~]|\x1b\][^\x07]*\x07|[\x00-\x08\x0b-\x1f\x7f]")
_LINE_BREAKS: Final = re.compile(r"[\r\n]+")


def visible(text: str) -> str:
    """Escapes the characters that would control a terminal or change the text direction. Newlines are kept."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() or char == "\n" else f"\\x{ord(char):02x}" for char in text)


def lines_of(data: bytes, *, length_max: int = LINE_LENGTH_MAX, keep_indent: bool = False) -> list[str]:
    """Returns the non-blank lines of a command's output, without terminal escapes and cut to `length_max`.

    A carriage return also ends a line.
    """
    lines = []
    for line in _LINE_BREAKS.split(data.decode("utf-8", "replace")):
        text = _ESCAPES.sub("", line).rstrip()
        if text:
            lines.append((text if keep_indent else text.lstrip())[:length_max])
    return lines


class HeadTailBuffer:
    """Captures the first and the last bytes of a stream, and only counts those in between.

    Args:
        head_bytes: How many bytes to keep from the start of the stream.
        tail_bytes: How many bytes to keep from its end.

    Attributes:
        count: The number of bytes written so far.
    """

    def __init__(self, *, head_bytes: int, tail_bytes: int) -> None:
        self.count = 0
        self._head_bytes = head_bytes
        self._tail_bytes = tail_bytes
        self._head = bytearray()
        self._tail = bytearray()

    def write(self, data: bytes) -> None:
        """Appends the next chunk of the stream."""
        self.count += len(data)
        self._head += data[: self._head_bytes - len(self._head)]
        self._tail += data[max(0, len(data) - self._tail_bytes) :]
        del self._tail[: max(0, len(self._tail) - self._tail_bytes)]

    @property
    def head(self) -> bytes:
        """The first bytes of the stream."""
        return bytes(self._head)

    @property
    def tail(self) -> bytes:
        """The last bytes of the stream. In a short stream they overlap with `head`."""
        return bytes(self._tail)

    @property
    def omitted(self) -> int:
        """The number of bytes between head and tail that were discarded."""
        return max(0, self.count - self._head_bytes - self._tail_bytes)

    def joined(self) -> bytes:
        """Returns the whole stream, with a one-line marker in place of the omitted bytes, if there are any."""
        if self.omitted:
            return self.head + f"\n[… {self.omitted} bytes cut …]\n".encode() + self.tail
        overlap = len(self._head) + len(self._tail) - self.count
        return self.head + self._tail[overlap:]
