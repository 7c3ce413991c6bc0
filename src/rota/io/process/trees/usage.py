"""Measures the memory and CPU time of process trees.

One scan of the process table serves any number of trees. The functions block, so call them in a thread.
"""

import contextlib
import sys
from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

import psutil

from rota.io.process.trees.tree import descendants

SAMPLE_INTERVAL_S: Final = 0.25
"""How often an exec server samples its commands. A command that exits sooner is never sampled, and costs nothing."""


@dataclass(frozen=True, slots=True)
class UsageSample:
    """The resource usage of one process tree.

    Attributes:
        cpu_s: User and system time, including that of children that have been reaped.
        memory_bytes: Resident memory. A page that several processes share is counted once for each.
        pids: The processes in the tree.
    """

    cpu_s: float
    memory_bytes: int
    pids: tuple[int, ...]


NO_USAGE: Final = UsageSample(0.0, 0, ())


def sample_usage(roots: Collection[int]) -> dict[int, UsageSample]:
    """Returns the usage of the descendants of each of these processes. The roots themselves are not counted."""
    processes: dict[int, psutil.Process] = {}
    children: dict[int, list[int]] = {}
    # psutil raises IndexError if /proc is empty. Nothing is measured then, or while no file can be opened.
    with contextlib.suppress(OSError, IndexError):
        for process in psutil.process_iter():
            with contextlib.suppress(psutil.Error):
                children.setdefault(process.ppid(), []).append(process.pid)
                processes[process.pid] = process
    return {
        root: _total([processes[pid] for pid in descendants(root, lambda parent: children.pop(parent, []))])
        for root in roots
    }


def usage_of(pids: Collection[int]) -> UsageSample:
    """Returns the usage of these processes. Those that have exited are left out."""
    processes = []
    for pid in pids:
        with contextlib.suppress(psutil.Error, OSError):
            processes.append(psutil.Process(pid))
    return _total(processes)


def read_bytes(pids: Collection[int]) -> int:
    """Returns how many bytes these processes have read, also from the page cache. It is 0 on macOS."""
    total = 0
    for pid in pids:
        with contextlib.suppress(psutil.Error, OSError, AttributeError):
            counters = psutil.Process(pid).io_counters()
            total += getattr(counters, "read_chars", counters.read_bytes)  # Windows has only the second.
    return total


def proportional_memory_bytes(pids: Collection[int]) -> int:
    """Returns the memory of these processes with each shared page divided among its users (PSS). It is slow.

    Only Linux reports that. Elsewhere, this is the sum of their resident memory: macOS denies the details of another
    process, or blocks the caller.
    """
    has_pss = sys.platform == "linux"
    total = largest_hidden = 0
    for pid in pids:
        with contextlib.suppress(psutil.Error):
            process = psutil.Process(pid)
            try:
                if has_pss:
                    memory = process.memory_full_info()
                    total += getattr(memory, "pss", None) or memory.uss
                else:
                    total += process.memory_info().rss
            except psutil.AccessDenied:
                # It is set-user-id or not dumpable. It may share all its pages, so its size is only a lower bound.
                largest_hidden = max(largest_hidden, process.memory_info().rss)
    return max(total, largest_hidden)


def _total(processes: list[psutil.Process]) -> UsageSample:
    cpu_s, memory_bytes = 0.0, 0
    for process in processes:
        with contextlib.suppress(psutil.Error, OSError):
            times = process.cpu_times()
            cpu_s += times.user + times.system + times.children_user + times.children_system
            memory_bytes += process.memory_info().rss
    return UsageSample(cpu_s, memory_bytes, tuple(process.pid for process in processes))
