"""The worker's Prometheus metrics: job counts from the database, and statistics from the worker processes.

A scrape queries the database, and the result is cached for 15 seconds or for twenty times the query's duration,
whichever is longer. If a long history makes the full count that slow, open jobs are counted separately in between,
because alerts depend on them. A scrape that has the last count waits only briefly for the next one. Once a query
fails, the database's metrics are omitted, because stale values would look current.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from pathlib import Path
from typing import Any, Final

import msgspec

from rota.io.cancellation import cancel_and_wait
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.model.machines import FailingMachine
from rota.model.metrics import ExecStats, Family, Metric, collect
from rota.queue.job import ENDED, State
from rota.queue.monitor.overview import JobCount
from rota.queue.monitor.queues import QueueSummary
from rota.queue.monitor.worker_stats import WorkerStats, add_up

CACHE_S: Final = 15.0
"""The minimum time for which the result of a query is cached."""
CACHE_FACTOR: Final = 20
"""A result is also cached for this multiple of the query's duration, which bounds the load on the database."""
WAIT_S: Final = 8.0
"""The longest that a scrape waits for the database. Prometheus times out after 10 seconds."""
BRIEF_WAIT_S: Final = 1.0
"""The same if it can serve the last count instead. A short queue is counted in this time."""
OVERDUE_S: Final = 120.0
"""How long a count is still served after its cache has expired. It covers a scrape interval and a slow query."""

log = get_logger("rota.metrics")


@dataclass(frozen=True, slots=True)
class QueueSnapshot:
    """The job counts in the database, the kinds that have no live worker, and those of them that need one now."""

    counts: Sequence[JobCount]
    orphans: Sequence[str] = ()
    demanded: Sequence[str] = ()
    queues: Sequence[QueueSummary] = ()
    resting: Sequence[FailingMachine] = ()


def _queue_depths(snapshot: QueueSnapshot) -> dict[tuple[str, str], float]:
    depths: dict[tuple[str, str], float] = {}
    for row in snapshot.queues:
        depths[row.queue, "running"] = row.running
        depths[row.queue, "due"] = row.due
        depths[row.queue, "waiting_for_key"] = row.waiting_for_key
        depths[row.queue, "later"] = row.later
    return depths


def _queue_waits(snapshot: QueueSnapshot) -> dict[tuple[str, str], float]:
    waits_s: dict[tuple[str, str], float] = {}
    for row in snapshot.queues:
        waits_s[row.queue, "due"] = row.oldest_due_s or 0
        waits_s[row.queue, "waiting_for_key"] = row.oldest_key_wait_s or 0
    return waits_s


def _queue_throughputs(snapshot: QueueSnapshot) -> dict[tuple[str, str], float]:
    per_second: dict[tuple[str, str], float] = {}
    for row in snapshot.queues:
        per_second[row.queue, "done"] = row.done / 60
        per_second[row.queue, "failed"] = row.failed / 60
    return per_second


WORKER_METRICS: Final[Sequence[Metric[WorkerStats]]] = (
    Metric(
        "job_failures_total", "counter", ("kind",),
        "Jobs that this worker recorded as failed.",
        lambda stats: stats.failures,
    ),
    Metric(
        "job_timeouts_total", "counter", ("kind",),
        "Tries that exceeded their `timeout_s`.",
        lambda stats: stats.timeouts,
    ),
    Metric(
        "job_lease_kills_total", "counter", ("kind",),
        "Jobs that this worker stopped because they made no progress.",
        lambda stats: stats.lease_kills,
    ),
    Metric(
        "stall_kills_total", "counter", ("how",),
        "Jobs stopped for making no progress, by method: `stopped` (the task was stopped), `killed` (its child "
        "process was killed) or `fenced` (the worker process terminated itself).",
        lambda stats: {"stopped": 0, "killed": 0, "fenced": 0} | stats.stall_kills,
    ),
    Metric(
        "lease_lost_total", "counter", ("why",),
        "Leases that this worker lost: `taken` by another worker, or `unwritten` (not renewed within the lease time).",
        lambda stats: {"taken": 0, "unwritten": 0} | stats.lease_lost,
    ),
    Metric(
        "fenced_total", "counter", (),
        "Worker processes that terminated themselves so that a job would not outlive its lease.",
        lambda stats: stats.fenced,
    ),
    Metric(
        "overlap_seconds_total", "counter", (),
        "The time during which two workers ran the same job at once. It must stay 0.",
        lambda stats: stats.overlap_s,
    ),
    Metric(
        "loop_lag_seconds", "gauge", (),
        "The worst event loop lag of any worker process in the last 15 seconds.",
        lambda stats: stats.loop_lag_s,
    ),
    Metric(
        "job_wait_seconds", "histogram", ("kind",),
        "Queue latency: the time from when a job was due until it was claimed.",
        lambda stats: stats.wait,
    ),
    Metric(
        "job_run_seconds", "histogram", ("kind",),
        "How long tasks ran.",
        lambda stats: stats.run,
    ),
    Metric(
        "claim_seconds", "histogram", (),
        "How long claim queries took.",
        lambda stats: stats.claim,
    ),
)  # fmt: skip

EXEC_METRICS: Final[Sequence[Metric[ExecStats]]] = (
    Metric(
        "exec_connections", "gauge", ("address",),
        "Open connections to exec servers; 0 if the address is unreachable. A shared one counts for each address.",
        lambda stats: stats.connections,
    ),
    Metric(
        "exec_reconnects_total", "counter", ("address",),
        "Connections to exec servers that were re-established after a failure.",
        lambda stats: dict.fromkeys(stats.connections, 0) | stats.reconnects,
    ),
    Metric(
        "exec_calls_parked", "gauge", (),
        "Exec calls that are waiting for a slot.",
        lambda stats: stats.parked,
    ),
    Metric(
        "exec_calls_running", "gauge", (),
        "Exec calls that hold a slot.",
        lambda stats: stats.running,
    ),
    Metric(
        "exec_offers_total", "counter", ("answer",),
        "Slot offers: `taken`, or `surplus` (declined because another exec server was faster).",
        lambda stats: {"taken": 0, "surplus": 0} | stats.offers,
    ),
    Metric(
        "exec_grant_seconds", "histogram", (),
        "The time from the start of an exec call until it accepted a slot offer.",
        lambda stats: stats.grant,
    ),
    Metric(
        "exec_no_slot_total", "counter", (),
        "Exec calls that timed out waiting for a slot.",
        lambda stats: stats.no_slot,
    ),
)  # fmt: skip
"""Exported if `exec_addresses` is set, or as soon as a worker uses an exec server."""

DATABASE_METRICS: Final[Sequence[Metric[QueueSnapshot]]] = (
    Metric(
        "jobs", "gauge", ("kind", "state"),
        "Jobs in the database, across all tenants. The count of a long queue can be a minute old.",
        lambda queue: {(row.kind, row.state.value): row.count for row in queue.counts},
    ),
    Metric(
        "jobs_due", "gauge", ("kind",),
        "The backlog: queued jobs that are due. Jobs that wait for a time, a signal, a key or other jobs do not count.",
        lambda queue: {row.kind: row.due for row in queue.counts if row.state is State.QUEUED},
    ),
    Metric(
        "jobs_retrying", "gauge", ("kind",),
        "Queued jobs that are in backoff after a failed try of the job or of a step.",
        lambda queue: {row.kind: row.retrying for row in queue.counts if row.state is State.QUEUED},
    ),
    Metric(
        "jobs_suspended", "gauge", ("kind",),
        "Queued jobs that wait for a signal, a message, the end of a sleep or other jobs.",
        lambda queue: {row.kind: row.suspended for row in queue.counts if row.state is State.QUEUED},
    ),
    Metric(
        "jobs_waiting_for_key", "gauge", ("kind",),
        "Queued jobs that would be due, but wait for their order key or key limit.",
        lambda queue: {row.kind: row.waiting_for_key for row in queue.counts if row.state is State.QUEUED},
    ),
    Metric(
        "job_oldest_due_seconds", "gauge", ("kind",),
        "How long the oldest due job has been waiting.",
        lambda queue: {row.kind: row.oldest_due_s for row in queue.counts if row.oldest_due_s is not None},
    ),
    Metric(
        "jobs_lease_overdue", "gauge", ("kind",),
        "Running jobs whose lease has expired and that no worker has recovered yet.",
        lambda queue: {row.kind: row.overdue for row in queue.counts if row.overdue},
    ),
    Metric(
        "orphan_kinds", "gauge", ("kind",),
        "1 for a task that has due jobs or a schedule in the code, but no live worker.",
        lambda queue: dict.fromkeys(queue.orphans, 1),
    ),
    Metric(
        "orphan_demand", "gauge", ("kind",),
        "1 for a task that needs a worker now and has none. Paused, future and limit-bound jobs do not count.",
        lambda queue: dict.fromkeys(queue.demanded, 1),
    ),
    Metric(
        "queue_jobs", "gauge", ("queue", "state"),
        "The depth of up to 200 queues: jobs that are `running`, `due`, `waiting_for_key`, or queued for `later`.",
        _queue_depths,
    ),
    Metric(
        "queue_oldest_wait_seconds", "gauge", ("queue", "state"),
        "Queue latency: how long the oldest job that is `due` or `waiting_for_key` has waited. 0 if there is none.",
        _queue_waits,
    ),
    Metric(
        "queue_throughput", "gauge", ("queue", "state"),
        "Jobs per second that ended as `done` or `failed`, over the last minute.",
        _queue_throughputs,
    ),
    Metric(
        "queue_workers", "gauge", ("queue",),
        "Live worker processes that serve the queue.",
        lambda now: {row.queue: row.workers or 0 for row in now.queues},
    ),
    Metric(
        "queue_paused", "gauge", ("queue",),
        "1 if the queue is paused, otherwise 0.",
        lambda now: {row.queue: int(row.paused) for row in now.queues},
    ),
    Metric(
        "machines_resting", "gauge", ("pool", "machine", "service"),
        "1 for each connected exec server (`exec`) or runner (`runner`) that rests. `rota doctor` shows its error.",
        lambda now: {(row.pool, row.machine, row.service): 1 for row in now.resting},
    ),
)  # fmt: skip

DATABASE_UP: Final[Metric[QueueSnapshot | None]] = Metric(
    "database_up",
    "gauge",
    (),
    "0 if the last query failed or there is no recent count, otherwise 1. While it is 0, the gauges that come from "
    "the database are omitted.",
    lambda queue: int(queue is not None),
)

METRICS: Final[Sequence[Metric[Any]]] = (*DATABASE_METRICS, DATABASE_UP, *WORKER_METRICS, *EXEC_METRICS)
"""Every metric that a worker exports. The `metrics_prefix` setting is prepended to each name."""


class StatsFolder:
    """Sums the statistics files that worker processes write, and retains the totals of processes that have exited.

    Args:
        folder: The directory with one file per process, named by its process id.
        living: Returns the ids of the running processes.
    """

    def __init__(self, folder: Path, *, living: Callable[[], set[int]]) -> None:
        self._folder = folder
        self._living = living
        self._ended = WorkerStats()

    @staticmethod
    def file(folder: Path, pid: int) -> Path:
        """Returns the file to which a process writes its statistics."""
        return folder / f"{pid}.json"

    def read(self) -> WorkerStats:
        """Returns the sum over all processes, including those that have exited."""
        living = self._living()
        running = []
        for file in sorted(self._folder.glob("*.json")):
            alive = int(file.stem) in living
            try:
                stats = msgspec.json.decode(file.read_bytes(), type=WorkerStats)
                if not alive:
                    file.unlink()
            except (OSError, msgspec.DecodeError) as error:
                log.warning("the numbers of a process cannot be read", pid=file.stem, error=str(error))
                continue
            if alive:
                running.append(stats)
            else:
                stats.ended()
                self._ended = add_up([self._ended, stats])
        return add_up([self._ended, *running])


@dataclass(frozen=True, slots=True)
class _Outcome:
    """The outcome of a query. `snapshot` is `None` if it failed. The times are those of a monotonic clock."""

    snapshot: QueueSnapshot | None = None
    started_at: float = -inf
    expires_at: float = -inf
    current_until: float = -inf
    """Until when its count of open jobs is fresh enough. After a slow query, that is before the cache expires."""


class _CachedQuery:
    """A cached database query that all scrapes share. It keeps running when a scrape stops waiting for it.

    Args:
        query: Runs the query.
        scope: Which jobs the query counts, for the log.
        retry_soon: After a failure, retry after `CACHE_S` however long the failed query took.
        clock: A monotonic clock, in seconds.

    Attributes:
        last: The outcome of the last query that has ended.
    """

    def __init__(
        self, query: Callable[[], Awaitable[QueueSnapshot]], *, scope: str, retry_soon: bool, clock: Callable[[], float]
    ) -> None:
        self.last = _Outcome()
        self._query = query
        self._scope = scope
        self._retry_soon = retry_soon
        self._clock = clock
        self._task: asyncio.Task[None] | None = None

    async def refresh(self, wait_s: float) -> None:
        """Starts the query if the cache has expired, and waits up to `wait_s` seconds for a query that is running."""
        if self._task is None and self._clock() >= self.last.expires_at:
            self._task = asyncio.create_task(self._run())
        if self._task is not None:
            await asyncio.wait([self._task], timeout=wait_s)

    async def stop(self) -> None:
        """Cancels the query if it is running."""
        if self._task is not None:
            await cancel_and_wait([self._task])

    async def _run(self) -> None:
        started_at = self._clock()
        try:
            snapshot = await self._query()
        except Exception as error:
            # Catch everything: there may be no scrape waiting to receive the error, and the workers' own statistics are
            # still valid.
            log.warning("the database cannot be counted", jobs=self._scope, error=str(error))
            snapshot = None
        took_s = self._clock() - started_at
        cache_s = max(CACHE_S, CACHE_FACTOR * took_s)
        if snapshot is None and self._retry_soon:
            cache_s = CACHE_S
        self.last = _Outcome(
            snapshot,
            started_at,
            expires_at=started_at + took_s + cache_s,
            current_until=started_at + min(took_s, BRIEF_WAIT_S) + CACHE_S,
        )
        self._task = None


class QueueMetrics:
    """Collects the worker's metrics for each scrape.

    Args:
        read_stats: Returns the statistics of the worker processes.
        query_snapshot: Queries the database. Its argument is whether to count ended jobs too.
        wait_s: The longest that a scrape waits for the database. Half of it goes to the count that includes ended jobs.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self,
        read_stats: Callable[[], WorkerStats],
        query_snapshot: Callable[[bool], Awaitable[QueueSnapshot]],
        *,
        wait_s: float = WAIT_S,
        clock: Callable[[], float] = lease_clock,
    ) -> None:
        self._read_stats = read_stats
        self._wait_s = wait_s
        self._clock = clock
        self._all = _CachedQuery(partial(query_snapshot, True), scope="all", retry_soon=False, clock=clock)
        self._open = _CachedQuery(partial(query_snapshot, False), scope="open", retry_soon=True, clock=clock)

    async def families(self) -> list[Family]:
        """Returns the current values of all metrics."""
        await self._refresh()
        snapshot = _to_serve(self._all.last, self._open.last, now=self._clock())
        stats = self._read_stats()
        families = collect(WORKER_METRICS, stats)
        if stats.exec is not None:
            families += collect(EXEC_METRICS, stats.exec)
        if snapshot is not None:
            families += collect(DATABASE_METRICS, snapshot)
        return families + collect([DATABASE_UP], snapshot)

    async def stop(self) -> None:
        """Cancels the running queries."""
        await self._all.stop()
        await self._open.stop()

    async def _refresh(self) -> None:
        """Renews the full count, and also counts the open jobs alone if that has failed, is slow or is cached long."""
        wait_s = self._wait_s
        if _to_serve(self._all.last, self._open.last, now=self._clock()) is not None:
            wait_s = min(wait_s, BRIEF_WAIT_S)
        await self._all.refresh(wait_s / 2)
        full = self._all.last
        if full.snapshot is None or self._clock() >= full.current_until:
            await self._open.refresh(wait_s / 2)


def _to_serve(full: _Outcome, of_open: _Outcome, *, now: float) -> QueueSnapshot | None:
    """Returns the newest count of open jobs with the last one of ended jobs, or `None` if it failed or is too old."""
    is_full_newer = full.snapshot is not None and full.started_at > of_open.started_at
    newest = full if is_full_newer else of_open
    if newest.snapshot is None or now > newest.expires_at + OVERDUE_S:
        return None
    if is_full_newer or full.snapshot is None:
        return newest.snapshot
    ended = [row for row in full.snapshot.counts if row.state in ENDED]
    return replace(newest.snapshot, counts=[*newest.snapshot.counts, *ended])
