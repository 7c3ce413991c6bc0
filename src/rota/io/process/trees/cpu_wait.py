"""Estimates how long a process and its descendants have waited for a CPU.

Linux reports how long each living thread has run and waited. The ratio of the two is applied to all CPU time of the
tree, which includes the threads and subprocesses that have ended between two samples.
"""

import contextlib
import os
from collections.abc import Iterable, Iterator
from typing import Final

import psutil

from rota.io.process.trees.tree import descendants

NS: Final = 1e9


def cpu_wait_s(*, elapsed_s: float, cpu_s: float, wait_ratio: float) -> float:
    """Returns the delay that other work has caused. CPU time is never part of it, so an endless loop gains nothing."""
    return max(0.0, min(cpu_s * wait_ratio, elapsed_s - cpu_s))


class CpuWait:
    """Samples one process tree, from its creation at `now` on."""

    def __init__(self, pid: int, *, now: float) -> None:
        self._pid, self._since = pid, now
        self._first_cpu_s, self._threads = self._read()
        self._ran_s = self._waited_s = self._estimate_s = 0.0

    def sample(self, *, now: float, jobs_per_cpu: float) -> float:
        """Returns the wait so far. Where the system does not report waits, it assumes that all jobs are computing."""
        cpu_s, threads = self._read()
        for thread, (ran_s, waited_s) in threads.items():
            ran_before_s, waited_before_s = self._threads.get(thread, (0.0, 0.0))
            self._ran_s += max(0.0, ran_s - ran_before_s)
            self._waited_s += max(0.0, waited_s - waited_before_s)
        self._threads = threads
        estimate_s = cpu_wait_s(
            elapsed_s=now - self._since,
            cpu_s=max(cpu_s - self._first_cpu_s, self._ran_s),
            wait_ratio=self._waited_s / self._ran_s if self._ran_s else jobs_per_cpu - 1,
        )
        self._estimate_s = max(self._estimate_s, estimate_s)
        return self._estimate_s

    def _read(self) -> tuple[float, dict[str, tuple[float, float]]]:
        pids, cpu_s = [self._pid, *descendants(self._pid)], 0.0
        for pid in pids:
            with contextlib.suppress(psutil.Error, OSError):
                times = psutil.Process(pid).cpu_times()
                cpu_s += times.user + times.system + times.children_user + times.children_system
        return cpu_s, dict(_scheduler_times(pids))


def _scheduler_times(pids: Iterable[int]) -> Iterator[tuple[str, tuple[float, float]]]:
    """Yields the ID of each thread, with its seconds on a CPU and in a run queue."""
    for pid in pids:
        with contextlib.suppress(OSError):
            for thread in os.listdir(f"/proc/{pid}/task"):
                with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{thread}/schedstat", "rb", 0) as file:
                    ran_ns, waited_ns, *_ = file.read().split()
                    yield thread, (int(ran_ns) / NS, int(waited_ns) / NS)
