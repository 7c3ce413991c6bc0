"""Shared memory in which a worker records its executing jobs, for the watchdog to read after a kill.

When a handler holds the GIL, the watchdog kills the worker and must work out which job was to blame. So the event loop
records the job that it is stepping, and each job in a thread is recorded with its thread ID. The watchdog sees which
thread uses the CPU; all other jobs were only waiting. Jobs in child processes are recorded because they may outlive the
worker briefly.

`watchdog_process` defines the layout.
"""

import mmap
import os
import threading
import weakref
from typing import Final

from rota.io.process.system import shared_memory
from rota.model.ids import JobId
from rota.worker.io.leases.watchdog_process import ENTRIES_MAX, ENTRY, ID_BYTES, OVERFLOW, OVERFLOW_AT, STATE_BYTES

FREE: Final = bytes(ID_BYTES)
NO_ENTRY: Final = -1


class WatchdogState:
    """The shared memory. Only the event loop's thread records steps; the methods are thread-safe.

    Attributes:
        descriptor: The file descriptor that is passed to the watchdog.
        memory: The mapping. Before each step, the job's ID is written to its start.
        words: The same memory as 64-bit integers. The first is set to 0 after each step; no ID starts with that.
    """

    def __init__(self) -> None:
        self.descriptor = shared_memory.create("rota-watchdog-state", STATE_BYTES)
        weakref.finalize(self, os.close, self.descriptor)
        self.memory = mmap.mmap(self.descriptor, STATE_BYTES)
        self.words = memoryview(self.memory).cast("q")
        self._lock = threading.Lock()
        self._free = list(reversed(range(ENTRIES_MAX)))
        self._overflow = 0

    @property
    def stepping(self) -> bytes | None:
        """The ID of the job that the event loop is stepping, if any."""
        found = bytes(self.memory[:ID_BYTES])
        return found if any(found[:8]) else None

    def add(self, job_id: JobId, *, thread: int = 0) -> int:
        """Records that a job starts in a thread or a child process.

        Args:
            job_id: The job.
            thread: The result of `threading.get_native_id`, or 0 for a child process.

        Returns:
            The index to pass to `remove`.
        """
        with self._lock:
            if not self._free:
                self._count_overflow(1)
                return NO_ENTRY
            index = self._free.pop()
            ENTRY.pack_into(self.memory, ID_BYTES + index * ENTRY.size, job_id.bytes, thread)
            return index

    def remove(self, index: int) -> None:
        """Removes the entry of a job whose work has completely ended."""
        with self._lock:
            if index == NO_ENTRY:
                self._count_overflow(-1)
                return
            ENTRY.pack_into(self.memory, ID_BYTES + index * ENTRY.size, FREE, 0)
            self._free.append(index)

    def _count_overflow(self, change: int) -> None:
        self._overflow += change
        OVERFLOW.pack_into(self.memory, OVERFLOW_AT, self._overflow)
