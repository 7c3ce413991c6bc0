"""Computes results from the records that the handlers of a drain wrote. This module performs no I/O."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from bench.everyday.job import RECORD
from bench.report import NotMeasured

MARGIN: Final = 0.1
"""The share of the jobs at each end of a drain that is not timed, because the worker starts or runs out of work."""


class Run(NamedTuple):
    """One run of a handler."""

    number: int
    started_at: float
    ended_at: float


def parse(records: bytes, jobs: int) -> list[Run]:
    """Returns the runs in the order of their starts.

    Raises:
        NotMeasured: The jobs 0 to `jobs - 1` did not each run exactly once.
    """
    runs = [Run(*record) for record in RECORD.iter_unpack(records)]
    missing = set(range(jobs)) - {run.number for run in runs}
    if missing or len(runs) != jobs:
        raise NotMeasured(f"{jobs:,} jobs had {len(runs):,} runs, and {len(missing):,} did not run")
    return sorted(runs, key=lambda run: run.started_at)


def rate(runs: Sequence[Run]) -> float:
    """Returns the jobs started per second."""
    timed = _timed(runs)
    return (len(timed) - 1) / (timed[-1].started_at - timed[0].started_at)


def overall_rate(runs: Sequence[Run]) -> float:
    """Returns the jobs per second from the first start to the last end."""
    return len(runs) / (max(run.ended_at for run in runs) - runs[0].started_at)


def busy_slots(runs: Sequence[Run]) -> float:
    """Returns the mean number of handlers that were running."""
    timed = _timed(runs)
    start, end = timed[0].started_at, timed[-1].started_at
    return sum(max(0.0, min(run.ended_at, end) - max(run.started_at, start)) for run in runs) / (end - start)


def most_at_once(runs: Sequence[Run]) -> int:
    """Returns the largest number of handlers that were running together."""
    running = most = 0
    for _, change in sorted([(run.started_at, 1) for run in runs] + [(run.ended_at, -1) for run in runs]):
        running += change
        most = max(most, running)
    return most


def _timed(runs: Sequence[Run]) -> Sequence[Run]:
    margin = int(len(runs) * MARGIN)
    return runs[margin : len(runs) - margin]
