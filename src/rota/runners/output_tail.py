"""Carries the output of a running command in progress reports, any of which may be dropped or read twice.

Each report has the latest lines and the number of lines so far. From these the reader finds the lines that are new.
"""

from collections import deque
from typing import Final

import msgspec

from rota.formats.text import lines_of
from rota.runners.messages import TAIL_CHARACTERS_MAX, OutputTail

LINES_MAX: Final = 200
LINE_BYTES_MAX: Final = 1000


class TailWriter:
    """Keeps the latest complete lines of a command's streams. A carriage return also ends a line."""

    def __init__(self) -> None:
        self._lines: deque[bytes] = deque(maxlen=LINES_MAX)
        self._open_lines: dict[object, bytes] = {}
        self._count = 0

    def write(self, stream: object, chunk: bytes) -> None:
        """Appends a chunk of one stream."""
        *ended, rest = (self._open_lines.get(stream, b"") + chunk).replace(b"\r", b"\n").split(b"\n")
        self._open_lines[stream] = rest[:LINE_BYTES_MAX]
        lines = list(filter(None, ended))
        self._count += len(lines)
        self._lines.extend(line[:LINE_BYTES_MAX] for line in lines[-LINES_MAX:])

    def close(self) -> None:
        """Ends the last line of each stream."""
        for stream in self._open_lines:
            self.write(stream, b"\n")

    def tail(self) -> OutputTail | None:
        """Returns the lines that fit into a report, or `None` if there are none yet."""
        text = b"\n".join(self._lines).decode(errors="replace")
        if len(text) > TAIL_CHARACTERS_MAX:
            text = text[-TAIL_CHARACTERS_MAX:].partition("\n")[2]
        return OutputTail(text=text, lines=self._count) if self._count else None


class TailReader:
    """Returns each line of one command at most once."""

    def __init__(self) -> None:
        self._count = 0

    def read(self, reported: object) -> tuple[str, ...]:
        """Returns the new lines of an `outputTail`, without terminal escapes. One line stands for those missed."""
        try:
            tail = msgspec.convert(reported, OutputTail)
        except msgspec.ValidationError:
            return ()
        if (new := tail.lines - self._count) <= 0:
            return ()
        self._count = tail.lines
        lines = tail.text.split("\n")[-new:]
        if new > len(lines):
            lines.insert(0, f"[… {new - len(lines):,} lines omitted …]")
        return tuple(lines_of("\n".join(lines).encode(), length_max=LINE_BYTES_MAX, keep_indent=True))
