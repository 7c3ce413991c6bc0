"""Enforces the memory limit of a bubblewrap container without cgroups, by measuring its processes from outside."""

import asyncio
import contextlib
import os
import re
from pathlib import Path
from typing import Final

from rota.io.process.trees.tree import children_of
from rota.runners.workspaces.cgroups import Counters
from rota.runners.workspaces.io.supervisor import Supervisor
from rota.runners.workspaces.runtime import ContainerLimits

INTERVAL_S: Final = 0.05
"""A command can exceed the memory limit by what it allocates in this time."""
PIDS_MARGIN: Final = 16
"""The kernel does not count the forks that RLIMIT_NPROC refuses, and the process that was refused may have exited with
its threads before the next sample. A count this close to the limit is therefore reported as having reached it.
"""
_MEMORY: Final = re.compile(rb"^(?:RssAnon|RssShmem|VmSwap|VmPTE):\s+(\d+) kB$", re.MULTILINE)
_THREADS: Final = re.compile(rb"^Threads:\s+(\d+)$", re.MULTILINE)


class Monitor:
    """Measures the container of the bubblewrap process `pid`."""

    def __init__(self, pid: int, limits: ContainerLimits) -> None:
        self._pid = pid
        self._limits = limits
        self._refused_forks = self._oom_kills = 0
        self._cpu_s = 0.0

    def counters(self) -> Counters:
        """Returns the equivalent of a cgroup's counters."""
        return Counters(self._refused_forks, self._oom_kills, self._cpu_s)

    async def watch(self, supervisor: Supervisor) -> None:
        """Measures until it is cancelled, and kills the running command at the memory limit."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            if await self.sample() > self._limits.memory_bytes:
                self._oom_kills += 1
                await supervisor.kill_command()

    async def sample(self) -> int:
        """Updates the counters, and returns the memory in use, in bytes."""
        threads, memory_bytes, cpu_s = await asyncio.to_thread(self._measure)
        self.count_threads(threads)
        self._cpu_s = max(self._cpu_s, cpu_s)
        return memory_bytes

    def count_threads(self, threads: int) -> None:
        """Records a number of threads that the container has had."""
        self._refused_forks += threads >= self._limits.pids - PIDS_MARGIN

    def _measure(self) -> tuple[int, int, float]:
        """Returns the number of threads, the memory in bytes and the CPU time in seconds."""
        threads = memory_kib = ticks = 0
        for folder in self._processes():
            with contextlib.suppress(OSError):  # It has exited.
                status = (folder / "status").read_bytes()
                threads += sum(map(int, _THREADS.findall(status)))
                memory_kib += _memory_kib(folder, status)
                ticks += sum(map(int, (folder / "stat").read_bytes().rpartition(b")")[2].split()[11:15]))
        return threads, memory_kib << 10, ticks / os.sysconf("SC_CLK_TCK")

    def _processes(self) -> list[Path]:
        """Returns the folders of the processes in the container's own /proc."""
        with contextlib.suppress(OSError):
            return [entry for pid in children_of(self._pid) for entry in Path(f"/proc/{pid}/root/proc").glob("[0-9]*")]
        return []


def _memory_kib(folder: Path, status: bytes) -> int:
    if sizes := _MEMORY.findall(status):
        return sum(map(int, sizes))
    # The status of a process whose main thread has exited shows no memory, but that of its other threads does.
    for thread in (folder / "task").iterdir():
        with contextlib.suppress(OSError):
            if sizes := _MEMORY.findall((thread / "status").read_bytes()):
                break
    return sum(map(int, sizes))
