"""The queue's metrics: what the database counts and what worker processes counted, as families for Prometheus.

The database is asked at a scrape, and the answer is kept for 15 seconds, and for twenty times as long as the question
took. Where the history takes so long to count, the open jobs are counted alone meanwhile: alerts hang on those.
While the database is away its families are left out, because old numbers would look like new ones.

Spec: job queue, "What to watch".
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import Final

import msgspec

from rota.io.cancellation import cancelled
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.metrics import ExecStats, Family, FamilyType, Histogram, Sample
from rota.queue.job import ENDED
from rota.queue.monitor.overview import JobCount
from rota.queue.monitor.worker_stats import WorkerStats, add_up

KEEP_S: Final = 15.0
"""Seed 003: one grouped query, whose result a server keeps for 15 seconds."""
SHARE: Final = 20
"""A question that took a second is asked again after so many seconds at the soonest."""
WAIT_S: Final = 8.0
"""How long a scrape waits for the database at most; Prometheus gives up after 10 seconds."""

log = get_logger("rota.metrics")


@dataclass(frozen=True, slots=True)
class QueueSnapshot:
    """What the database says: how many jobs there are, and the kinds with due work that no live server takes."""

    counts: Sequence[JobCount]
    orphans: Sequence[str] = ()


class StatsFolder:
    """The files of a tree of worker processes; the numbers of those that have ended are kept.

    Args:
        folder: where they are, one for each process, by its id.
        living: asked for the ids of the processes that live.
    """

    def __init__(self, folder: Path, *, living: Callable[[], set[int]]) -> None:
        self._folder = folder
        self._living = living
        self._ended = WorkerStats()

    @staticmethod
    def file(folder: Path, pid: int) -> Path:
        """Where a process writes its numbers."""
        return folder / f"{pid}.json"

    def read(self) -> WorkerStats:
        """The numbers of all processes, also of those that have ended."""
        living, met = self._living(), []
        for file in sorted(self._folder.glob("*.json")):
            alive = int(file.stem) in living
            try:
                meters = msgspec.json.decode(file.read_bytes(), type=WorkerStats)
                if not alive:
                    file.unlink()
            except (OSError, msgspec.DecodeError) as error:
                log.warning("the numbers of a process cannot be read", pid=file.stem, error=str(error))
                continue
            if alive:
                met.append(meters)
            else:
                meters.ended()
                self._ended = add_up([self._ended, meters])
        return add_up([self._ended, *met])


class _Question:
    """A question to the database that all scrapes share. It goes on when they can wait no longer.

    Args:
        ask: asks it.
        about: what a warning calls the jobs that it counts.
        wait_s: how long a scrape waits for it.
        insists: after a failure it is asked again soon, however long that failure took.
        clock: seconds of a clock that never steps.

    Attributes:
        answer: the last; None after a failure.
    """

    def __init__(
        self,
        ask: Callable[[], Awaitable[QueueSnapshot]],
        *,
        about: str,
        wait_s: float,
        insists: bool,
        clock: Callable[[], float],
    ) -> None:
        self.answer: QueueSnapshot | None = None
        self._ask = ask
        self._about = about
        self._wait_s = wait_s
        self._insists = insists
        self._clock = clock
        self._task: asyncio.Task[None] | None = None
        self._due = self._fresh_until = -float("inf")

    @property
    def fresh(self) -> bool:
        """Whether the answer is no older than one that came in time may be."""
        return self._clock() < self._fresh_until

    async def answered(self) -> QueueSnapshot | None:
        """Asks if it is time. Returns: the answer; None if the question failed or is still under way."""
        if self._task is None and self._clock() >= self._due:
            self._task = asyncio.create_task(self._run())
        if self._task is not None:
            await asyncio.wait([self._task], timeout=self._wait_s)
        return self.answer if self._task is None else None

    async def stop(self) -> None:
        """Gives it up, if it is under way."""
        if self._task is not None:
            await cancelled([self._task])

    async def _run(self) -> None:
        began = self._clock()
        try:
            self.answer = await self._ask()
        except Exception as error:
            # Whatever it is: nobody may be waiting to be told, and the workers' own numbers are still good.
            log.warning("the database cannot be counted", jobs=self._about, error=str(error))
            self.answer = None
        took_s = self._clock() - began
        rest_s = KEEP_S if self.answer is None and self._insists else max(KEEP_S, SHARE * took_s)
        self._due = began + took_s + rest_s
        self._fresh_until = began + min(took_s, self._wait_s) + KEEP_S
        self._task = None


class QueueMetrics:
    """Answers scrapes.

    Args:
        meters: gives the numbers that the worker processes counted.
        standing: asks the database; it is told whether ended jobs are counted too.
        wait_s: how long a scrape waits for that at most, a quarter of it for the count with ended jobs.
        clock: seconds of a clock that never steps.
    """

    def __init__(
        self,
        meters: Callable[[], WorkerStats],
        standing: Callable[[bool], Awaitable[QueueSnapshot]],
        *,
        wait_s: float = WAIT_S,
        clock: Callable[[], float] = lease_clock,
    ) -> None:
        self._meters = meters
        self._all = _Question(partial(standing, True), about="all", wait_s=wait_s / 4, insists=False, clock=clock)
        self._open = _Question(partial(standing, False), about="open", wait_s=wait_s * 3 / 4, insists=True, clock=clock)

    async def families(self) -> list[Family]:
        """All families, for one scrape."""
        standing = await self._kept()
        shown = of_meters(self._meters())
        counted = [] if standing is None else of_standing(standing)
        up = _one("database_up", "gauge", "Whether the database answered the last question.", standing is not None)
        return [*shown, *counted, up]

    async def stop(self) -> None:
        """Gives up the questions that are under way."""
        await self._all.stop()
        await self._open.stop()

    async def _kept(self) -> QueueSnapshot | None:
        whole = await self._all.answered()
        if whole is not None and self._all.fresh:
            return whole
        now = await self._open.answered()
        before = self._all.answer
        if now is None or before is None:
            return now
        return QueueSnapshot([*now.counts, *(one for one in before.counts if one.state in ENDED)], now.orphans)


def of_standing(standing: QueueSnapshot) -> list[Family]:
    """What the database says, as families."""
    counts = standing.counts
    return [
        Family(
            "jobs", "gauge", "The jobs in the table now, of all tenants.", ("kind", "state"),
            [Sample((one.kind, one.state.value), one.count) for one in counts],
        ),
        _by(
            "kind", "job_oldest_due_seconds", "gauge", "How long the oldest due job of a kind has waited.",
            {one.kind: one.oldest_due_s for one in counts if one.oldest_due_s is not None},
        ),
        _by(
            "kind", "jobs_lease_overdue", "gauge", "Leased jobs whose lease has run out and that no sweep has met.",
            {one.kind: one.overdue for one in counts if one.overdue},
        ),
        _by(
            "kind", "orphan_kinds", "gauge", "Kinds with due jobs that no live server takes.",
            dict.fromkeys(standing.orphans, 1),
        ),
    ]  # fmt: skip


def of_meters(meters: WorkerStats) -> list[Family]:
    """What worker processes counted, as families."""
    return [
        _by("kind", "job_failures_total", "counter", "Jobs that this server wrote as failed.", meters.failures),
        _by(
            "kind", "job_lease_kills_total", "counter", "Jobs that the watchdog stopped for no progress.",
            meters.lease_kills,
        ),
        _by(
            "how", "stall_kills_total", "counter", "The same by how: stopped, killed (child), fenced (process).",
            {"stopped": 0, "killed": 0, "fenced": 0} | meters.stall_kills,
        ),
        _by(
            "why", "lease_lost_total", "counter", "Leases that this server lost: taken by another, unwritten.",
            {"taken": 0, "unwritten": 0} | meters.lease_lost,
        ),
        _one("fenced_total", "counter", "Worker processes that ended themselves to keep a lease.", meters.fenced),
        _one("overlap_seconds_total", "counter", "How long two holders ran one job; it has to be 0.", meters.overlap_s),
        _one("loop_lag_seconds", "gauge", "The worst lateness of an event loop in the last 15 s.", meters.loop_lag_s),
        Family(
            "job_wait_seconds", "histogram", "From when a job was due until its claim.", ("kind",),
            [_sample((kind,), histogram) for kind, histogram in meters.wait.items()],
        ),
        Family(
            "job_run_seconds", "histogram", "How long a handler ran.", ("kind",),
            [_sample((kind,), histogram) for kind, histogram in meters.run.items()],
        ),
        Family("claim_seconds", "histogram", "How long a claim's statement took.", (), [_sample((), meters.claim)]),
        *([] if meters.exec is None else of_exec(meters.exec)),
    ]  # fmt: skip


def of_exec(tally: ExecStats) -> list[Family]:
    """What the clients of exec servers in worker processes counted, as families."""
    return [
        _by("address", "exec_connections", "gauge", "Connections to exec servers.", tally.connections),
        _by(
            "address", "exec_reconnects_total", "counter", "Connections that were made again after one had broken.",
            dict.fromkeys(tally.connections, 0) | tally.reconnects,
        ),
        _one("exec_calls_parked", "gauge", "Calls that wait for a slot.", tally.parked),
        _one("exec_calls_running", "gauge", "Calls that have a slot.", tally.running),
        _by(
            "answer", "exec_offers_total", "counter", "Offers of slots: taken, or surplus (another was faster).",
            {"taken": 0, "surplus": 0} | tally.offers,
        ),
        Family(
            "exec_grant_seconds", "histogram", "From a call until its offer was taken.", (),
            [_sample((), tally.grant)],
        ),
        _one("exec_no_slot_total", "counter", "Calls that were given up because no slot came in time.", tally.no_slot),
    ]  # fmt: skip


def _one(name: str, type_: FamilyType, words: str, value: float) -> Family:
    return Family(name, type_, words, (), [Sample((), value)])


def _by(label: str, name: str, type_: FamilyType, words: str, values: Mapping[str, float]) -> Family:
    return Family(name, type_, words, (label,), [Sample((key,), value) for key, value in values.items()])


def _sample(labels: Sequence[str], histogram: Histogram) -> Sample:
    bounds = (*histogram.bounds, float("inf"))
    return Sample(labels, histogram.total, list(zip(bounds, accumulate(histogram.counts), strict=True)))
