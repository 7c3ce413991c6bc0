"""Captures a bounded part of a command's stdout and stderr as they stream by, and counts their bytes exactly."""

from typing import Final

from rota.formats.text import HeadTailBuffer, lines_of
from rota.slots.digest import DIGEST_OF_NOTHING, Digest
from rota.slots.messages import STDOUT_PREFIX_BYTES_MAX
from rota.slots.stderr import ERROR_WORDS

STDERR_BYTES_MAX: Final = 32 * 1024
"""How much of stderr is kept by default: a quarter from its start, and the rest from its end."""


class Stdout:
    """Counts and hashes stdout, and keeps its first bytes.

    Attributes:
        count: The number of bytes that the command wrote.
    """

    def __init__(self, bytes_max: int) -> None:
        self.count = 0
        self._bytes_max = bytes_max
        self._prefix = bytearray()
        self._digest: Digest | None = None  # Created on demand, because many commands write nothing.

    @property
    def over(self) -> bool:
        """Whether the command exceeded its output limit."""
        return self.count > self._bytes_max

    def take[Data: (bytes, memoryview)](self, data: Data) -> Data:
        """Consumes the next chunk and returns the part of it that is within the output limit."""
        allowed = data[: max(0, self._bytes_max - self.count)] if self.count + len(data) > self._bytes_max else data
        self.count += len(data)
        if self._digest is None:
            self._digest = Digest()
        self._digest.update(data)
        room = STDOUT_PREFIX_BYTES_MAX - len(self._prefix)
        if room > 0:
            self._prefix += allowed[:room]
        return allowed

    @property
    def prefix(self) -> bytes:
        """The first bytes."""
        return bytes(self._prefix)

    @property
    def digest(self) -> str:
        """The hash of the whole output, in the format of `Digest.text`."""
        return DIGEST_OF_NOTHING if self._digest is None else self._digest.text

    def dropped(self, *, delivered: bool, streamed: bool) -> int:
        """Returns how many bytes of output the client did not receive.

        Args:
            delivered: Whether a stream carried the whole output.
            streamed: Whether the client asked for a stream.
        """
        if streamed:
            return 0 if delivered else max(0, self.count - len(self._prefix))
        return self.count - len(self._prefix)


class Stderr:
    """Keeps the head and the tail of stderr, and picks lines from them for display."""

    def __init__(self, bytes_max: int = STDERR_BYTES_MAX) -> None:
        self._buffer = HeadTailBuffer(head_bytes=bytes_max // 4, tail_bytes=bytes_max - bytes_max // 4)

    def take(self, data: bytes) -> None:
        """Consumes the next chunk."""
        self._buffer.write(data)

    @property
    def count(self) -> int:
        """The number of bytes that the command wrote."""
        return self._buffer.count

    @property
    def text(self) -> str:
        """All of stderr, with a marker in place of the bytes that were not kept."""
        return self._buffer.joined().decode("utf-8", "replace") if self.count else ""

    @property
    def truncated(self) -> bool:
        """Whether `text` lacks some bytes."""
        return self._buffer.omitted > 0

    @property
    def last_line(self) -> str | None:
        """The most recent line, for status displays."""
        lines = lines_of(self._buffer.tail[-2048:])
        return lines[-1] if lines else None

    @property
    def decisive_line(self) -> str | None:
        """The line that most likely explains why the command failed."""
        tail = lines_of(self._buffer.tail)
        return (
            next((line for line in reversed(tail) if ERROR_WORDS.search(line)), None)
            or next((line for line in lines_of(self._buffer.head) if ERROR_WORDS.search(line)), None)
            or (tail[-1] if tail else None)
        )
