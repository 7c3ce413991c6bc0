"""Decides when a runner reports the progress of ffmpeg or ffprobe.

The calling job keeps its lease only while these reports change. ffmpeg's own reports do not suffice: a filter such as
`tile` or `palettegen` can consume a whole input before the first frame is written. As on exec servers, CPU time and
bytes read therefore count as progress too. A program that only waits produces no report.
"""

from collections.abc import Sequence
from typing import Final

from rota.model.stall import StallDetector
from rota.runners.media.ffmpeg_output import ProgressReader, expected_s

QUIET_S: Final = 1.5
"""Resource usage is reported after this long without news from ffmpeg, which reports once a second."""
IDLE_CPU_SHARE: Final = 0.001
"""The share of a CPU that does not count as progress. A blocked ffmpeg still wakes up to write its reports."""

Report = tuple[float | None, str | None]
"""A fraction from 0.0 to 1.0 if it is known, and a short description. The fraction never decreases."""


class RunProgress:
    """The progress of one run.

    Args:
        argv: The command's arguments.
        now: The monotonic time, in seconds.
    """

    def __init__(self, argv: Sequence[str], now: float) -> None:
        self._argv = argv
        self._reader = ProgressReader(None)
        self._detector = StallDetector(now)
        self._started_at = self._reported_at = now
        self._reported: Report = (None, None)
        self._reported_moves = 0

    def feed(self, chunk: bytes, *, duration_s: float | None, now: float) -> Report | None:
        """Consumes output of `ffmpeg -progress`, and returns a report if there is news.

        Args:
            chunk: The next chunk, which may end in the middle of a line.
            duration_s: The duration of the longest input, if it is known.
            now: The monotonic time, in seconds.
        """
        finished, written_s = self._reader.feed(chunk), self._reader.out_time_s
        fraction = self._reported[0]
        if finished == 1.0:
            report: Report = (1.0, None)
        elif finished is not None and written_s is not None:
            if expected := expected_s(self._argv, duration_s):
                # The expected duration can grow as ffmpeg lists more inputs.
                fraction = max(fraction or 0.0, min(0.999, written_s / expected))
            report = (fraction, f"{written_s:.1f} s written")
        else:
            return None
        if report == self._reported:
            return None
        self._reported, self._reported_at = report, now
        return report

    def observe(self, *, read_bytes: int, cpu_s: float, now: float) -> Report | None:
        """Records the totals of the command's processes, and returns a report if it works without reporting."""
        working_s = cpu_s - (now - self._started_at) * IDLE_CPU_SHARE
        self._detector.observe(bytes_count=read_bytes, cpu_s=working_s, now=now)
        if now - self._reported_at < QUIET_S or self._detector.moves == self._reported_moves:
            return None
        self._reported_moves = self._detector.moves
        read = f", {read_bytes:,} bytes read" if read_bytes else ""
        return self._reported[0], f"{cpu_s:.2f} s of CPU time{read}"
