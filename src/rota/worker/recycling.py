"""Decides when a worker process or a child process is replaced by a fresh one."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Literal

MIB: Final = 1 << 20
LONG_JOB_S: Final = 1.0
"""How long a recycled worker lets new jobs wait for its running ones."""


@dataclass(frozen=True, slots=True)
class RecycleLimits:
    """How many jobs a process may run, and how much resident memory it may use. None means no limit."""

    jobs: int | None = None
    memory_mib: int | None = None

    def __bool__(self) -> bool:
        return self.jobs is not None or self.memory_mib is not None

    def reached(self, *, jobs: int, memory_bytes: Callable[[], int]) -> str | None:
        """Returns why a process that has just ended a job must be recycled, or None if it may continue.

        Args:
            jobs: How many jobs it has run.
            memory_bytes: Measures its memory. It is called only if there is a limit.
        """
        if self.jobs is not None and jobs >= self.jobs:
            return f"it has run {jobs:,} of at most {self.jobs:,} jobs"
        if self.memory_mib is not None and (used := memory_bytes()) > self.memory_mib * MIB:
            return f"it uses {used // MIB:,} of at most {self.memory_mib:,} MiB"
        return None

    def with_long_jobs(
        self, *, supervised: bool, exclusive: bool, memory_bytes: Callable[[], int]
    ) -> Literal["replace", "postpone", "drain"]:
        """Decides who takes new jobs while a recycled worker has long ones: a replacement, the worker, or neither.

        Args:
            supervised: Whether a supervisor can start a replacement.
            exclusive: Whether a running kind has a limit of one, which a second process would exceed.
            memory_bytes: Measures the worker's memory.
        """
        if supervised and not exclusive:
            return "replace"
        # More jobs could get the process killed for its memory, and a limit of one job is meant to isolate them.
        return "drain" if self.jobs == 1 or self.reached(jobs=0, memory_bytes=memory_bytes) else "postpone"
