"""Records a worker's statistics: samples are buffered, and folded into its `WorkerStats` once a second.

A job therefore costs only two list appends. The same periodic task measures the event loop's lag, and writes the
statistics to a file for the parent process. A file outlives the worker, however the worker ended.
"""

import asyncio
import contextlib
import os
import threading
import time
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from rota.errors import RotaError
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.model.metrics import ExecStats
from rota.queue.job import ClaimedJob
from rota.queue.monitor.worker_stats import WorkerStats

UPDATE_EVERY_S: Final = 1.0
"""How often the statistics are updated and the event loop's lag is measured."""
LAG_SAMPLES: Final = 15
"""The reported lag is the worst of this many samples, which span a typical scrape interval."""
CLOCK_EVERY_S: Final = 60.0
"""How often the database's clock is queried. Wait times are measured by that clock."""

log = get_logger("rota.worker")


class StatsRecorder:
    """Collects the statistics of one worker.

    The heartbeat thread calls `fenced` and `failed_last`. All other methods are called from the worker's event loop.

    Args:
        file: Where to write the statistics for a parent process. If None, they are only kept in memory.

    Attributes:
        stats: The statistics as of their last update.
        exec_stats: Returns the statistics of the program's exec server client, or None if it has none.
    """

    def __init__(self, file: Path | None = None) -> None:
        self.stats = WorkerStats()
        self.exec_stats: Callable[[], ExecStats | None] = _no_exec_stats
        self._file = file
        self._ahead_s = 0.0
        self._waits: dict[str, list[float]] = defaultdict(list)
        self._runs: dict[str, list[float]] = defaultdict(list)
        self._lags: deque[float] = deque(maxlen=LAG_SAMPLES)
        self._lock = threading.Lock()
        """Held only briefly, because the heartbeat thread must not wait."""
        self._final_written = False

    @property
    def is_for_parent(self) -> bool:
        """Whether the statistics are written to a file for a parent process."""
        return self._file is not None

    def claimed(self, jobs: Sequence[ClaimedJob], *, took_s: float) -> None:
        """Records how long a claim took, and how long each of its jobs had waited."""
        self.stats.claim.observe((took_s,))
        if jobs:
            now = time.time() + self._ahead_s
            waits = self._waits
            for job in jobs:
                if job._chunk:
                    waits[job.kind].extend([now - one.run_after_unix for one in job._chunk])
                else:
                    waits[job.kind].append(now - job.run_after_unix)

    def ran(self, kind: str, seconds: float) -> None:
        """Records how long a handler ran."""
        self._runs[kind].append(seconds)

    def fenced(self, kind: str) -> None:
        """Records that this process is about to exit because a job of this kind could not be stopped."""
        self.stats.stalled(kind, how="fenced")
        self.write(last=True)

    def failed_last(self, kinds: Iterable[str]) -> None:
        """Records the jobs, by kind, that this process marked as failed in its final writes before exiting."""
        for kind in kinds:
            self.stats.failed(kind)
        self.write(last=True)

    async def run(self, ahead_s: Callable[[], Awaitable[float]]) -> None:
        """Updates and writes the statistics once a second, until cancelled.

        Args:
            ahead_s: Queries how far the database's clock is ahead of this machine's.
        """
        next_clock_query_at = lease_clock()
        while True:
            self.write()
            due = lease_clock() + UPDATE_EVERY_S
            await asyncio.sleep(UPDATE_EVERY_S)
            self._lags.append(max(0.0, lease_clock() - due))
            if lease_clock() >= next_clock_query_at:
                next_clock_query_at = lease_clock() + CLOCK_EVERY_S
                with contextlib.suppress(RotaError, OSError):
                    self._ahead_s = await ahead_s()

    def snapshot(self) -> WorkerStats:
        """Folds the buffered samples into the statistics, and returns them."""
        with self._lock:
            for kind in list(self._waits):
                self.stats.waited(kind, self._waits.pop(kind))
            for kind in list(self._runs):
                self.stats.ran(kind, self._runs.pop(kind))
        self.stats.loop_lag_s = max(self._lags, default=0.0)
        self.stats.exec = self.exec_stats()
        return self.stats

    def write(self, *, last: bool = False) -> None:
        """Replaces the file atomically with the current statistics.

        Args:
            last: This is the heartbeat thread's final write. Later writes from the event loop are dropped, because
                their data may be older.
        """
        if last:
            self._final_written = True
        # This is needed without a file too: otherwise the buffers would grow with every job.
        stats = self.snapshot()
        if self._file is None:
            return
        text = msgspec.json.encode(stats)
        # The temporary file is per thread, because the heartbeat thread may write at the same time.
        temporary = self._file.with_suffix(f".{threading.get_ident()}")
        try:
            temporary.write_bytes(text)
            with self._lock:
                if last or not self._final_written:
                    os.replace(temporary, self._file)
        except OSError as error:
            log.warning("the numbers of this process cannot be written", error=str(error))


def _no_exec_stats() -> None:
    """The default of `exec_stats`: there is no exec server client."""
