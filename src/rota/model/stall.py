"""Detects stalled commands. I/O and CPU time count as progress; merely being alive does not. This module is pure."""

from typing import Final

CPU_STEP_S: Final = 0.02
"""The CPU time that counts as progress. A process that uses less is only waking up to poll."""


class StallDetector:
    """Tracks when a command last made progress.

    Args:
        now: The monotonic time, in seconds.
    """

    def __init__(self, now: float) -> None:
        self._progress_at = now
        self._bytes = 0
        self._cpu_s = 0.0
        self.moves = 0

    def observe(self, *, bytes_count: int, cpu_s: float, now: float) -> None:
        """Records a sample: the total bytes on all streams, and the total CPU time of the live processes."""
        if bytes_count != self._bytes or cpu_s >= self._cpu_s + CPU_STEP_S:
            self._progress_at = now
            self.moves += 1
            self._bytes, self._cpu_s = bytes_count, cpu_s
        # The total drops when a process exits.
        self._cpu_s = min(self._cpu_s, cpu_s)

    def idle_s(self, now: float) -> float:
        """Returns the time since the last progress."""
        return now - self._progress_at
