"""The worker's metrics: process statistics are always current, and database counts are cached."""

import asyncio
from pathlib import Path

import msgspec
import pytest

from rota.errors import DatabaseAway
from rota.model.metrics import ExecStats, Family, Value, collect
from rota.queue.job import State
from rota.queue.monitor.io.metrics import (
    CACHE_S,
    DATABASE_METRICS,
    METRICS,
    OVERDUE_S,
    WAIT_S,
    QueueMetrics,
    QueueSnapshot,
    StatsFolder,
)
from rota.queue.monitor.overview import JobCount
from rota.queue.monitor.worker_stats import WorkerStats


class FakeDatabase:
    """A fake database that counts its queries and runs on a clock controlled by the test."""

    def __init__(self, *, takes_s: float = 0.0, history_s: float = 0.0) -> None:
        self.now = 100.0
        self.queries = 0
        self.history_queries = 0
        self.unavailable = False
        self.responsive, self.counts_history = asyncio.Event(), asyncio.Event()
        self.responsive.set()
        self.counts_history.set()
        self._takes_s = takes_s
        self._history_s = history_s

    async def __call__(self, ended: bool) -> QueueSnapshot:
        self.queries += 1
        await asyncio.sleep(0)
        await self.responsive.wait()
        self.now += self._takes_s
        if ended:
            self.history_queries += 1
            await self.counts_history.wait()
            self.now += min(self._history_s, 30)
            if self._history_s > 30:
                raise DatabaseAway("canceling statement due to statement timeout")
        if self.unavailable:
            raise DatabaseAway("The database does not answer.")
        counts = [
            JobCount("film", State.QUEUED, self.queries, due=1, oldest_due_s=4.5),
            JobCount("film", State.LEASED, 2, overdue=1),
        ]
        if ended and self._history_s:
            counts.append(JobCount("film", State.DONE, 1000 * self.history_queries))
        return QueueSnapshot(counts, ["lost"])

    def metrics(self, stats: WorkerStats | None = None, *, wait_s: float = WAIT_S) -> QueueMetrics:
        return QueueMetrics(lambda: stats or WorkerStats(), self, wait_s=wait_s, clock=lambda: self.now)


def values(families: list[Family], name: str) -> dict[tuple[str, ...], Value]:
    """Returns one metric's values by label values; empty if the metric was omitted."""
    return next((dict(family.series) for family in families if family.metric.name == name), {})


async def test_a_scrape_exports_exactly_the_declared_metrics() -> None:
    families = await FakeDatabase().metrics(WorkerStats(exec=ExecStats())).families()
    assert sorted(family.metric.name for family in families) == sorted(metric.name for metric in METRICS)


async def test_frequent_scrapes_query_the_database_once_in_15_seconds() -> None:
    database = FakeDatabase()
    metrics = database.metrics()
    for _ in range(10):
        await asyncio.gather(*(metrics.families() for _ in range(20)))
        database.now += 0.1
    assert database.queries == 1
    database.now += CACHE_S
    assert values(await metrics.families(), "jobs") == {("film", "queued"): 2, ("film", "leased"): 2}
    assert database.queries == 2


async def test_a_slow_history_count_runs_less_often_while_open_jobs_stay_current() -> None:
    database = FakeDatabase(history_s=3.0)
    metrics = database.metrics()
    seen = []
    for after_s in (0, 10, 10, 10, 29, 2):
        database.now += after_s
        jobs = values(await metrics.families(), "jobs")
        seen.append((jobs["film", "queued"], jobs["film", "done"]))
    assert seen == [(1, 1000), (1, 1000), (2, 1000), (2, 1000), (3, 1000), (4, 2000)]


async def test_a_slow_count_of_open_jobs_also_runs_less_often() -> None:
    database = FakeDatabase(takes_s=3.0)
    metrics = database.metrics()
    for after_s in (0, 20, 30):
        database.now += after_s
        await metrics.families()
    assert (database.queries, database.history_queries) == (2, 1)


async def test_a_history_count_that_times_out_does_not_mark_the_database_down() -> None:
    database = FakeDatabase(history_s=100.0)
    metrics = database.metrics()
    for queued in (2, 3, 4):
        families = await metrics.families()
        assert values(families, "jobs") == {("film", "queued"): queued, ("film", "leased"): 2}
        assert values(families, "database_up") == {(): 1}
        database.now += 100
    assert database.history_queries == 1


async def test_a_failed_history_count_does_not_hide_an_earlier_count_of_open_jobs() -> None:
    database = FakeDatabase(takes_s=3.0)

    async def query(ended: bool) -> QueueSnapshot:
        if ended:
            raise DatabaseAway("canceling statement due to lock timeout")
        return await database(ended)

    metrics = QueueMetrics(WorkerStats, query, clock=lambda: database.now)
    first = await metrics.families()
    database.now += CACHE_S
    assert await metrics.families() == first
    assert (values(first, "database_up"), database.queries) == ({(): 1}, 1)


async def test_the_history_count_continues_after_the_scrape_returns() -> None:
    database = FakeDatabase(history_s=20.0)
    metrics = database.metrics(wait_s=2.0)
    database.counts_history.clear()
    assert values(await metrics.families(), "jobs") == {("film", "queued"): 2, ("film", "leased"): 2}
    database.counts_history.set()
    jobs = values(await metrics.families(), "jobs")
    assert (jobs["film", "queued"], jobs["film", "done"]) == (3, 1000), "its open jobs are 20 seconds old"


async def test_a_hanging_database_blocks_neither_scrapes_nor_shutdown() -> None:
    database, before = FakeDatabase(history_s=100.0), asyncio.all_tasks()
    metrics = database.metrics(WorkerStats(fenced=1), wait_s=0.05)
    await metrics.families()
    database.now += 1000
    database.responsive.clear()
    families = await metrics.families()
    assert [values(families, name) for name in ("database_up", "jobs", "fenced_total")] == [{(): 0}, {}, {(): 1}]
    await metrics.stop()
    assert asyncio.all_tasks() == before


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rota.queue.monitor.io.metrics.BRIEF_WAIT_S", 0.02)


async def test_the_last_count_is_served_while_the_next_one_runs(impatient) -> None:
    database = FakeDatabase(history_s=0.1)
    metrics = database.metrics(wait_s=3600)
    first = await metrics.families()
    database.responsive.clear()
    for _ in range(3):
        database.now += 20
        assert await metrics.families() == first
    assert database.queries == 3, "the scrapes share one count of all jobs and one of the open jobs"
    database.responsive.set()
    jobs = values(await metrics.families(), "jobs")
    assert (jobs["film", "queued"], jobs["film", "done"]) == (3, 2000)


@pytest.mark.parametrize("fails", [True, False])
async def test_the_last_count_does_not_hide_an_outage(impatient, fails: bool) -> None:
    database = FakeDatabase()
    metrics = database.metrics(wait_s=0.05)
    await metrics.families()
    database.responsive.clear()
    database.now += CACHE_S
    assert values(await metrics.families(), "database_up") == {(): 1}
    if fails:
        database.unavailable = True
        database.responsive.set()
    else:
        database.now += OVERDUE_S + 1
    families = await metrics.families()
    assert (values(families, "database_up"), values(families, "jobs")) == ({(): 0}, {})
    await metrics.stop()


async def test_recovery_is_noticed_soon_even_after_a_slow_failure() -> None:
    database = FakeDatabase(takes_s=40.0)
    metrics = database.metrics()
    database.unavailable = True
    assert values(await metrics.families(), "database_up") == {(): 0}
    database.unavailable = False
    database.now += CACHE_S
    assert values(await metrics.families(), "database_up") == {(): 1}


async def test_database_counts_are_exported() -> None:
    families = await FakeDatabase().metrics().families()
    assert values(families, "job_oldest_due_seconds") == {("film",): 4.5}
    assert values(families, "jobs_lease_overdue") == {("film",): 1}
    assert values(families, "orphan_kinds") == {("lost",): 1}
    assert values(families, "database_up") == {(): 1}


async def test_only_database_metrics_are_omitted_while_it_is_unavailable() -> None:
    database, stats = FakeDatabase(), WorkerStats()
    stats.failed("film")
    metrics = database.metrics(stats)
    await metrics.families()
    database.unavailable = True
    database.now += CACHE_S
    families = await metrics.families()
    assert not [family for family in families if family.metric.name == "jobs"]
    assert values(families, "database_up") == {(): 0}
    assert values(families, "job_failures_total") == {("film",): 1}


async def test_worker_statistics_are_exported() -> None:
    stats = WorkerStats(overlap_s=0.5, loop_lag_s=0.25)
    stats.stalled("film", how="fenced")
    stats.lost("unwritten")
    stats.waited("film", [0.02, 400.0, 5000.0])
    families = await FakeDatabase().metrics(stats).families()
    assert values(families, "job_lease_kills_total") == {("film",): 1}
    assert values(families, "stall_kills_total") == {("stopped",): 0, ("killed",): 0, ("fenced",): 1}
    assert values(families, "lease_lost_total") == {("taken",): 0, ("unwritten",): 1}
    assert values(families, "fenced_total") == {(): 1}
    assert values(families, "overlap_seconds_total") == {(): 0.5}
    assert values(families, "loop_lag_seconds") == {(): 0.25}
    (wait,) = values(families, "job_wait_seconds").values()
    assert wait.total == 5400.02
    assert wait.buckets()[0] == (0.005, 0) and wait.buckets()[-2:] == [(3600.0, 2), (float("inf"), 3)]


def write(folder: Path, pid: int, failures: int, lag_s: float = 0.0) -> Path:
    file = StatsFolder.file(folder, pid)
    file.write_bytes(msgspec.json.encode(WorkerStats(failures={"film": failures}, loop_lag_s=lag_s)))
    return file


def test_totals_never_decrease_when_a_process_exits(tmp_path: Path) -> None:
    living = {1, 2}
    folder = StatsFolder(tmp_path, living=lambda: living)
    write(tmp_path, 1, 3)
    write(tmp_path, 2, 4, lag_s=9.0)
    assert (folder.read().failures, folder.read().loop_lag_s) == ({"film": 7}, 9.0)
    living.remove(2)
    last = write(tmp_path, 2, 5, lag_s=9.0)
    assert folder.read().failures == folder.read().failures == {"film": 8}
    assert folder.read().loop_lag_s == 0, "a gauge is dropped when its process exits"
    assert not last.exists()
    living.add(3)
    write(tmp_path, 3, 1)
    assert folder.read().failures == {"film": 9}


def test_a_corrupt_file_is_skipped(tmp_path: Path) -> None:
    folder = StatsFolder(tmp_path, living=lambda: {1, 2})
    write(tmp_path, 1, 3)
    StatsFolder.file(tmp_path, 2).write_bytes(b"{")
    assert folder.read().failures == {"film": 3}


def test_the_backlog_leaves_out_jobs_that_are_not_due() -> None:
    counts = [
        JobCount("order", State.QUEUED, 100_003, 3, 1.0, 0),
        JobCount("order", State.LEASED, 2, 0, None, 0),
        JobCount("reminder", State.QUEUED, 5, 0, None, 0),
    ]
    assert values(collect(DATABASE_METRICS, QueueSnapshot(counts)), "jobs_due") == {("order",): 3, ("reminder",): 0}
