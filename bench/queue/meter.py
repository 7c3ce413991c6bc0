"""Counts job starts in a small memory-mapped file, which the benchmark process reads while the workers run.

Each worker process has its own file. It holds the number of jobs started, the start time of the first job, and how long
each numbered job waited before it started. Times come from the monotonic clock, which all processes on the machine
share.
"""

import mmap
import struct
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

_HEAD: Final = struct.Struct("=qd")
_WAIT: Final = struct.Struct("=d")


class Meter:
    """Writes a meter file from a worker process.

    Args:
        path: The file to create.
        waits: The number of waiting times to store, for the jobs numbered 0 to `waits - 1`.
    """

    def __init__(self, path: Path, *, waits: int = 0) -> None:
        path.write_bytes(bytes(_HEAD.size + waits * _WAIT.size))
        with path.open("r+b") as file:
            view = memoryview(mmap.mmap(file.fileno(), 0))
        self._counts = view[:8].cast("q")
        self._times = view[8:].cast("d")
        self._count = 0

    def started(self) -> None:
        """Records the start of a job."""
        if not self._count:
            self._times[0] = time.monotonic()
        self._count += 1
        self._counts[0] = self._count

    def handled(self, payload: Mapping[str, Any]) -> None:
        """Records the start and the waiting time of a job whose payload has the keys `number` and `sent_at`."""
        now = time.monotonic()
        self.started()
        if payload["sent_at"]:
            self.waited(payload["number"], now - payload["sent_at"])

    def waited(self, number: int, seconds: float) -> None:
        """Records how long a job waited. Numbers outside the stored range belong to warm-up jobs and are ignored."""
        if 0 <= number < len(self._times) - 1:
            self._times[1 + number] = seconds


def started(paths: Iterable[Path]) -> tuple[int, float]:
    """Returns the number of jobs started and the start time of the first, which is infinity if there is none."""
    total, first = 0, float("inf")
    for path in paths:
        head = path.read_bytes()[: _HEAD.size]
        if len(head) == _HEAD.size:
            count, started_at = _HEAD.unpack(head)
            total += count
            first = min(first, started_at) if count else first
    return total, first


def waits(path: Path) -> list[float]:
    """Returns the waiting times, in seconds, of the numbered jobs that have started."""
    return [wait for (wait,) in _WAIT.iter_unpack(path.read_bytes()[_HEAD.size :]) if wait]
