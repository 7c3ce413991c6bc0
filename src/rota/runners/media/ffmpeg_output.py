"""Parses the output of a running ffmpeg: the tail of its stderr, and its progress.

stderr can hold anything: a million lines, one line of a megabyte, carriage returns, or invalid UTF-8. What is kept of
it is bounded and is valid text. Progress fractions are only for display.
"""

import contextlib
import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from rota.formats.text import HeadTailBuffer, lines_of
from rota.runners.media.refused_format import with_refusals_explained

TAIL_BYTES: Final = 64 * 1024
TAIL_CHARACTERS: Final = 16_000
"""About 150 lines, and below the limit for a text field in a protocol message."""
LINE_BYTES_MAX: Final = 4 * 1024
"""How much of an incomplete line is buffered. A line of ffmpeg's progress report has about 30 bytes."""

_DURATION: Final = re.compile(rb"^[ \t]*Duration: (\d{1,9}):(\d\d):(\d\d(?:\.\d+)?)", re.MULTILINE)
_TIME: Final = re.compile(r"(?:(?:(\d{1,9}):)?(\d{1,9}):)?(\d{1,18}(?:\.\d*)?)(ms|us|s)?")
"""A time in ffmpeg's syntax. The digits are limited because longer numbers are not plausible times."""
_UNITS: Final = {"ms": 1e-3, "us": 1e-6, "s": 1.0}
_TIME_OPTIONS: Final = frozenset({"-ss", "-t", "-to"})


class StderrTail:
    """Collects the stderr of one run.

    Attributes:
        duration_s: The longest input duration that ffmpeg has printed, or None if it has printed none yet.
    """

    def __init__(self) -> None:
        self.duration_s: float | None = None
        self._buffer = HeadTailBuffer(head_bytes=0, tail_bytes=TAIL_BYTES)
        self._line = b""

    def take(self, data: bytes) -> None:
        """Consumes the next chunk, which may end in the middle of a line."""
        self._buffer.write(data)
        complete, _, rest = (self._line + data).rpartition(b"\n")
        self._line = rest[-LINE_BYTES_MAX:]
        for hours, minutes, seconds in _DURATION.findall(complete):
            length_s = int(hours) * 3600 + int(minutes) * 60 + float(seconds)
            self.duration_s = max(self.duration_s or 0.0, length_s)

    @property
    def tail(self) -> str:
        """The last lines, as valid text without control characters. Only a line too long to fit is cut."""
        text = self._text()
        if len(text) > TAIL_CHARACTERS or self._buffer.omitted:
            # A partial line could be misread: the end of a number is another number.
            text = text[-TAIL_CHARACTERS - 1 :]
            text = text.partition("\n")[2] or text[-TAIL_CHARACTERS:]
        return text

    @property
    def truncated(self) -> bool:
        """Whether `tail` lacks the start of the output."""
        return self._buffer.omitted > 0 or len(self._text()) > TAIL_CHARACTERS

    @property
    def count(self) -> int:
        """The size of the whole output, in bytes."""
        return self._buffer.count

    def _text(self) -> str:
        return with_refusals_explained("\n".join(lines_of(self._buffer.tail, length_max=TAIL_BYTES)))


def expected_s(argv: Sequence[str], duration_s: float | None) -> float | None:
    """Estimates how many seconds of media a command will write.

    Args:
        argv: The command's arguments.
        duration_s: The duration of its longest input, or None if that is unknown.

    Returns:
        The estimate, or None if neither the arguments nor the duration allow one.
    """
    times = {option: _seconds(value) for option, value in pairwise(argv) if option in _TIME_OPTIONS}
    start = times.get("-ss") or 0.0
    requested = times.get("-t")
    if requested is None and (end := times.get("-to")) is not None:
        requested = max(0.0, end - start)
    remaining = None if duration_s is None else max(0.0, duration_s - start)
    known = [span for span in (requested, remaining) if span]
    return min(known) if known else None


def _seconds(text: str) -> float | None:
    match = _TIME.fullmatch(text)
    if match is None:
        return None
    hours, minutes, seconds, unit = match.groups()
    return (int(hours or 0) * 3600 + int(minutes or 0) * 60 + float(seconds)) * _UNITS[unit or "s"]


class ProgressReader:
    """Converts the output of `ffmpeg -progress` to a fraction between 0 and 1."""

    def __init__(self, duration_s: float | None) -> None:
        self.out_time_s: float | None = None
        self._duration_s = duration_s
        self._rest = b""
        self._changed = False
        self._counters: dict[bytes, bytes] = {}
        self._fraction = 0.0

    def feed(self, chunk: bytes) -> float | None:
        """Consumes the next chunk, which may end in the middle of a line.

        Returns:
            The latest fraction, which never decreases, if the chunk completed a report in which a counter changed.
            Otherwise None.
        """
        *lines, rest = (self._rest + chunk).split(b"\n")
        self._rest = rest[-LINE_BYTES_MAX:]
        newest: float | None = None
        for line in lines:
            key, _, value = line.strip().partition(b"=")
            if key == b"progress":
                self._advance(ended=value == b"end")
                if self._changed:
                    newest = self._fraction
                self._changed = False
            elif key in (b"frame", b"total_size", b"out_time_us", b"out_time_ms"):
                self._changed |= self._counters.get(key) != value
                self._counters[key] = value
        return newest

    def _advance(self, *, ended: bool) -> None:
        # Despite its name, out_time_ms is in microseconds too.
        with contextlib.suppress(ValueError, OverflowError):
            micros = int(self._counters.get(b"out_time_us", self._counters.get(b"out_time_ms", b"")))
            self.out_time_s = max(self.out_time_s or 0.0, micros / 1e6)
        if ended:
            self._changed = True
            self._fraction = 1.0
        elif self.out_time_s is not None and self._duration_s:
            self._fraction = max(self._fraction, min(1.0, self.out_time_s / self._duration_s))
