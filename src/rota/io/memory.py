"""How much memory this process may use, and how much a tree of processes takes.

What the machine has is not what a container may use, and who goes beyond that is killed without a word. What is mapped
is not what is taken: an allocator reserves far more than it touches. So what is counted here is resident.
"""

import contextlib
from pathlib import Path

import psutil

from rota.io.resources import CGROUPS, PROC, usable_resources


def memory_bytes(*, cgroups: Path = CGROUPS, own: Path = PROC / "cgroup") -> int:
    """What this process and those that it starts may use: the machine's memory, or the least that a control group above
    it allows.

    Args:
        cgroups, own: see `usable_resources`.
    """
    return usable_resources(own=own, cgroups=cgroups).memory_bytes


def taken_bytes(pid: int) -> int:
    """The resident memory of what a process has started, directly or not, without its own."""
    taken = 0
    with contextlib.suppress(psutil.Error):
        for process in psutil.Process(pid).children(recursive=True):
            with contextlib.suppress(psutil.Error):
                taken += process.memory_info().rss
    return taken
