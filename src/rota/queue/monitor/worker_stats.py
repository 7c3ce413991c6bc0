"""A worker's statistics: counters, histograms and a few gauges.

Each worker process writes a snapshot periodically. The metrics endpoint sums the snapshots with `add_up`, including
those of processes that have exited, so that a counter never decreases.
"""

from collections.abc import Iterable
from typing import Any, Final

from msgspec import Struct, field

from rota.model.metrics import ExecStats, Histogram

WAIT_S: Final = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0)
"""Histogram buckets for a due job's wait: from the 2 ms of a notification to an hour in an overloaded queue."""
RUN_S: Final = (0.001, 0.005, 0.025, 0.1, 0.5, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0, 3600.0, 14_400.0)
"""Histogram buckets for a handler's run time: from one SQL statement to transcoding a film."""
CLAIM_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0)
"""Histogram buckets for the duration of a claim statement."""

KINDS_MAX: Final = 1000
"""The most kinds that get their own series. A worker has a few dozen at most; this only bounds the memory."""


class WorkerStats(Struct):
    """The statistics of one process, or the sum of several.

    Attributes:
        failures: Jobs that were marked as failed, by kind.
        timeouts: Tries that exceeded their timeout, by kind.
        lease_kills: Jobs that were stopped because they made no progress, by kind.
        stall_kills: The same jobs, by how they were stopped: `stopped`, `killed` or `fenced`.
        lease_lost: Lost leases, by reason: `taken` or `unwritten`.
        fenced: Processes that exited because a job could not be stopped.
        overlap_s: How long two workers ran the same job at once. This must be 0.
        wait: The time from when a job was due until it was claimed, by kind.
        run: The run time of handlers, by kind.
        claim: The duration of claim statements.
        loop_lag_s: The recent lag of the event loop.
        exec: The statistics of the exec server client, or None if there is none.
    """

    failures: dict[str, int] = field(default_factory=dict)
    lease_kills: dict[str, int] = field(default_factory=dict)
    stall_kills: dict[str, int] = field(default_factory=dict)
    lease_lost: dict[str, int] = field(default_factory=dict)
    fenced: int = 0
    overlap_s: float = 0.0
    wait: dict[str, Histogram] = field(default_factory=dict)
    run: dict[str, Histogram] = field(default_factory=dict)
    claim: Histogram = field(default_factory=lambda: Histogram.over(CLAIM_S))
    loop_lag_s: float = 0.0
    exec: ExecStats | None = None
    timeouts: dict[str, int] = field(default_factory=dict)

    def waited(self, kind: str, seconds: Iterable[float]) -> None:
        """Records the wait times of several jobs of one kind."""
        _histogram(self.wait, kind, WAIT_S).observe(seconds)

    def ran(self, kind: str, seconds: Iterable[float]) -> None:
        """Records the run times of several jobs of one kind."""
        _histogram(self.run, kind, RUN_S).observe(seconds)

    def failed(self, kind: str) -> None:
        """Counts a job that was marked as failed."""
        _count(self.failures, kind)

    def timed_out(self, kind: str) -> None:
        """Counts a try that exceeded its timeout."""
        _count(self.timeouts, kind)

    def stalled(self, kind: str, *, how: str) -> None:
        """Counts a stalled job. It was `stopped`, `killed` with its child process, or `fenced` with its worker."""
        _count(self.lease_kills, kind)
        _count(self.stall_kills, how)
        if how == "fenced":
            self.fenced += 1

    def ended(self) -> None:
        """Resets the gauges, because the process has exited. Counters keep their values."""
        self.loop_lag_s = 0.0
        if self.exec is not None:
            self.exec.ended()

    def lost(self, why: str) -> None:
        """Counts a lost lease. It was `taken` by another worker, or its heartbeat stayed `unwritten` until it
        expired.
        """
        _count(self.lease_lost, why)


def zeros(kinds: Iterable[str], *, exec_calls: bool) -> WorkerStats:
    """Returns statistics with every series at 0, because Prometheus's `rate` misses the step that creates a series.

    Args:
        kinds: The declared kinds.
        exec_calls: Whether the program uses exec servers.
    """
    stats = WorkerStats()
    if exec_calls:
        stats.exec = ExecStats()
    for kind in kinds:
        _count(stats.failures, kind, 0)
        _count(stats.timeouts, kind, 0)
        _count(stats.lease_kills, kind, 0)
        stats.waited(kind, ())
        stats.ran(kind, ())
    return stats


def add_up(snapshots: Iterable[WorkerStats]) -> WorkerStats:
    """Combines the statistics of several processes: counters are summed, and the worst event loop lag is kept."""
    total = WorkerStats()
    for snapshot in snapshots:
        _add_counts(total.failures, snapshot.failures)
        _add_counts(total.timeouts, snapshot.timeouts)
        _add_counts(total.lease_kills, snapshot.lease_kills)
        _add_counts(total.stall_kills, snapshot.stall_kills)
        _add_counts(total.lease_lost, snapshot.lease_lost)
        _add_histograms(total.wait, snapshot.wait)
        _add_histograms(total.run, snapshot.run)
        total.claim.add(snapshot.claim)
        total.fenced += snapshot.fenced
        total.overlap_s += snapshot.overlap_s
        total.loop_lag_s = max(total.loop_lag_s, snapshot.loop_lag_s)
        if snapshot.exec is not None:
            total.exec = total.exec or ExecStats()
            total.exec.add(snapshot.exec)
    return total


def _add_counts(sums: dict[str, int], counts: dict[str, int]) -> None:
    for name, count in counts.items():
        _count(sums, name, count)


def _add_histograms(sums: dict[str, Histogram], histograms: dict[str, Histogram]) -> None:
    for kind, histogram in histograms.items():
        _histogram(sums, kind, histogram.bounds).add(histogram)


def _count(counts: dict[str, int], name: str, amount: int = 1) -> None:
    if name in counts or len(counts) < KINDS_MAX:
        counts[name] = counts.get(name, 0) + amount


def _histogram(histograms: dict[str, Histogram], kind: str, bounds: Any) -> Histogram:
    """Returns the histogram of a kind. Beyond `KINDS_MAX` kinds, it returns a new one that is not kept."""
    found = histograms.get(kind)
    if found is None:
        found = Histogram.over(bounds)
        if len(histograms) < KINDS_MAX:
            histograms[kind] = found
    return found
