"""Counts a worker's jobs and measures its memory, to tell it when it must be recycled."""

from collections.abc import Callable

import psutil

from rota.queue.job import ClaimedJob
from rota.worker.completions.transitions import Write
from rota.worker.recycling import RecycleLimits

OnEnded = Callable[[ClaimedJob, Write | None], None]


def counting_runs(on_ended: OnEnded, limits: RecycleLimits, *, reached: Callable[[str], None]) -> OnEnded:
    """Wraps the executor's callback for ended runs, so that `reached` is called once, with the reason."""
    process, jobs, reason = psutil.Process(), 0, None

    def count(job: ClaimedJob, write: Write | None) -> None:
        nonlocal jobs, reason
        if job._chunk is None:  # The head of a chunk has already ended as one of its jobs.
            jobs += 1
        if reason is None and (reason := limits.reached(jobs=jobs, memory_bytes=lambda: resident_bytes(process))):
            reached(reason)
        on_ended(job, write)

    return count


def resident_bytes(process: psutil.Process | int) -> int:
    """Returns the resident memory of a process, or 0 if it cannot be measured."""
    try:
        return int((psutil.Process(process) if isinstance(process, int) else process).memory_info().rss)
    except psutil.Error, OSError:
        return 0
