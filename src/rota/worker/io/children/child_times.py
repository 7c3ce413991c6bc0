"""The times of a child process's current job, in memory that it shares with its worker and its fork server.

A message would not do, because the child cannot read one while C code holds the GIL. Each value has one writer.
"""

import io
import mmap
import signal
from math import inf
from typing import Final

from rota.io.process.system import shared_memory

_FIRST_DEADLINE, _RENEWED_UNTIL, _CPU_WAIT_S, _CANCEL_SIGNAL = range(4)
_BYTES: Final = 4 * 8
INTERRUPT: Final = signal.SIGIO
"""Makes a child read `cancel_signal`. It must ignore a real SIGTERM, which a service manager sends to all processes."""


def new_file() -> io.FileIO:
    """Returns the memory for one child."""
    return io.FileIO(shared_memory.create("rota-child-times", _BYTES))


class ChildTimes:
    """One process's view of that memory. The descriptor may be closed afterwards."""

    def __init__(self, descriptor: int) -> None:
        self._values = memoryview(mmap.mmap(descriptor, _BYTES)).cast("d")

    @property
    def deadline(self) -> float:
        """When the job's lease expires, on the lease clock. It is infinite between jobs."""
        return max(self._values[_FIRST_DEADLINE] or inf, self._values[_RENEWED_UNTIL])

    def cpu_wait_s(self) -> float:
        """Returns how long the job has waited for a CPU, if it has a timeout."""
        return self._values[_CPU_WAIT_S]

    def cancel_signal(self) -> int:
        """Returns the signal with which the job was cancelled, or 0."""
        return int(self._values[_CANCEL_SIGNAL])

    def set_cancel_signal(self, number: int) -> None:
        """In the worker: records that signal. It is never reset, because the child gets no further job."""
        self._values[_CANCEL_SIGNAL] = number

    def set_deadline(self, deadline: float) -> None:
        """In the child: sets the deadline when a job starts, and `inf` when it ends."""
        self._values[_FIRST_DEADLINE] = deadline

    def renew(self, deadline: float) -> None:
        """In the worker: records until when the lease lasts."""
        self._values[_RENEWED_UNTIL] = deadline

    def set_cpu_wait(self, seconds: float) -> None:
        """In the worker: records how long the job has waited for a CPU."""
        self._values[_CPU_WAIT_S] = seconds
