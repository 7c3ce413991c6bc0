"""Samples the memory of the jobs that run in child processes after a crash, in case the container is killed again."""

import asyncio
import os
from collections.abc import Callable
from typing import Final

from rota.formats.units import MIB
from rota.io.process.trees.tree import descendants
from rota.model.ids import JobId
from rota.worker.io.execution.job_run import JobRun
from rota.worker.io.recycler import resident_bytes

SAMPLE_S: Final = 0.05
"""A process can allocate about 100 MB in this time."""


class MemorySampler:
    """Passes the memory of the worker and of each added run to `record`, in MiB."""

    def __init__(self, record: Callable[[int, dict[JobId, int]], None]) -> None:
        self._record = record
        self._runs: list[JobRun] = []

    def add(self, run: JobRun) -> None:
        """Samples a run until it ends."""
        if not self._runs:
            asyncio.get_running_loop().call_soon(self._sample)
        self._runs.append(run)

    def _sample(self) -> None:
        self._runs = [run for run in self._runs if run.held.is_active]
        jobs_mib = {run.job.id: _tree_mib(run.child.pid) for run in self._runs if run.child is not None}
        self._record(resident_bytes(os.getpid()) // MIB, jobs_mib)
        if self._runs:
            asyncio.get_running_loop().call_later(SAMPLE_S, self._sample)


def _tree_mib(pid: int) -> int:
    return sum(map(resident_bytes, (pid, *descendants(pid)))) // MIB
