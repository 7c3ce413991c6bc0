"""What a scrape shows: the workers' numbers at once, the database's from a question asked seldom."""

import asyncio
from pathlib import Path

import msgspec

from rota.errors import DatabaseAway
from rota.metrics import Family
from rota.queue.job import State
from rota.queue.monitor.io.metrics import KEEP_S, WAIT_S, QueueMetrics, QueueSnapshot, StatsFolder
from rota.queue.monitor.overview import JobCount
from rota.queue.monitor.worker_stats import WorkerStats


class Asked:
    """A database that counts how often it is asked, on a clock that the test moves."""

    def __init__(self, *, takes_s: float = 0.0, history_s: float = 0.0) -> None:
        self.now = 100.0
        self.times = 0
        self.histories = 0
        self.away = False
        self.answers, self.counts_history = asyncio.Event(), asyncio.Event()
        self.answers.set()
        self.counts_history.set()
        self._takes_s = takes_s
        self._history_s = history_s

    async def __call__(self, ended: bool) -> QueueSnapshot:
        self.times += 1
        await asyncio.sleep(0)
        await self.answers.wait()
        self.now += self._takes_s
        if ended:
            self.histories += 1
            await self.counts_history.wait()
            self.now += min(self._history_s, 30)
            if self._history_s > 30:
                raise DatabaseAway("canceling statement due to statement timeout")
        if self.away:
            raise DatabaseAway("The database does not answer.")
        counts = [
            JobCount("film", State.QUEUED, self.times, due=1, oldest_due_s=4.5),
            JobCount("film", State.LEASED, 2, overdue=1),
        ]
        if ended and self._history_s:
            counts.append(JobCount("film", State.DONE, 1000 * self.histories))
        return QueueSnapshot(counts, ["lost"])

    def metrics(self, meters: WorkerStats | None = None, *, wait_s: float = WAIT_S) -> QueueMetrics:
        return QueueMetrics(lambda: meters or WorkerStats(), self, wait_s=wait_s, clock=lambda: self.now)


def values(families: list[Family], name: str) -> dict[tuple[str, ...], float]:
    """The samples of one family by their labels; none where it is left out."""
    return {tuple(sample.labels): sample.value for one in families if one.name == name for sample in one.samples}


async def test_two_hundred_scrapes_a_second_ask_the_database_once_in_15_s_S98() -> None:
    asked = Asked()
    metrics = asked.metrics()
    for _ in range(10):
        await asyncio.gather(*(metrics.families() for _ in range(20)))
        asked.now += 0.1
    assert asked.times == 1
    asked.now += KEEP_S
    assert values(await metrics.families(), "jobs") == {("film", "queued"): 2, ("film", "leased"): 2}
    assert asked.times == 2


async def test_a_long_history_is_counted_less_often_and_the_open_jobs_as_ever() -> None:
    asked = Asked(history_s=3.0)
    metrics = asked.metrics()
    seen = []
    for after_s in (0, 10, 10, 10, 29, 2):
        asked.now += after_s
        jobs = values(await metrics.families(), "jobs")
        seen.append((jobs["film", "queued"], jobs["film", "done"]))
    assert seen == [(1, 1000), (1, 1000), (2, 1000), (2, 1000), (3, 1000), (4, 2000)]


async def test_open_jobs_that_take_long_to_count_are_counted_less_often_too() -> None:
    asked = Asked(takes_s=3.0)
    metrics = asked.metrics()
    for after_s in (0, 20, 30):
        asked.now += after_s
        await metrics.families()
    assert (asked.times, asked.histories) == (2, 1)


async def test_a_history_that_cannot_be_counted_is_no_database_that_is_away() -> None:
    asked = Asked(history_s=100.0)
    metrics = asked.metrics()
    for queued in (2, 3, 4):
        shown = await metrics.families()
        assert values(shown, "jobs") == {("film", "queued"): queued, ("film", "leased"): 2}
        assert values(shown, "database_up") == {(): 1}
        asked.now += 100
    assert asked.histories == 1


async def test_a_scrape_leaves_the_count_of_a_history_to_go_on() -> None:
    asked = Asked(history_s=20.0)
    metrics = asked.metrics(wait_s=2.0)
    asked.counts_history.clear()
    assert values(await metrics.families(), "jobs") == {("film", "queued"): 2, ("film", "leased"): 2}
    asked.counts_history.set()
    jobs = values(await metrics.families(), "jobs")
    assert (jobs["film", "queued"], jobs["film", "done"]) == (3, 1000), "its open jobs are 20 seconds old"


async def test_a_database_that_hangs_holds_neither_a_scrape_nor_the_stop() -> None:
    asked, before = Asked(history_s=100.0), asyncio.all_tasks()
    metrics = asked.metrics(WorkerStats(fenced=1), wait_s=0.05)
    await metrics.families()
    asked.now += 1000
    asked.answers.clear()
    shown = await metrics.families()
    assert [values(shown, name) for name in ("database_up", "jobs", "fenced_total")] == [{(): 0}, {}, {(): 1}]
    await metrics.stop()
    assert asyncio.all_tasks() == before


async def test_a_database_that_took_long_to_fail_is_seen_soon_after_it_is_back() -> None:
    asked = Asked(takes_s=40.0)
    metrics = asked.metrics()
    asked.away = True
    assert values(await metrics.families(), "database_up") == {(): 0}
    asked.away = False
    asked.now += KEEP_S
    assert values(await metrics.families(), "database_up") == {(): 1}


async def test_what_the_database_says_becomes_families() -> None:
    shown = await Asked().metrics().families()
    assert values(shown, "job_oldest_due_seconds") == {("film",): 4.5}
    assert values(shown, "jobs_lease_overdue") == {("film",): 1}
    assert values(shown, "orphan_kinds") == {("lost",): 1}
    assert values(shown, "database_up") == {(): 1}


async def test_without_a_database_its_numbers_are_left_out_and_the_others_stay() -> None:
    asked, meters = Asked(), WorkerStats()
    meters.failed("film")
    metrics = asked.metrics(meters)
    await metrics.families()
    asked.away = True
    asked.now += KEEP_S
    shown = await metrics.families()
    assert not [family for family in shown if family.name == "jobs"]
    assert values(shown, "database_up") == {(): 0}
    assert values(shown, "job_failures_total") == {("film",): 1}


async def test_what_workers_counted_becomes_families() -> None:
    meters = WorkerStats(overlap_s=0.5, loop_lag_s=0.25)
    meters.stalled("film", how="fenced")
    meters.lost("unwritten")
    meters.waited("film", [0.02, 400.0, 5000.0])
    shown = await Asked().metrics(meters).families()
    assert values(shown, "job_lease_kills_total") == {("film",): 1}
    assert values(shown, "stall_kills_total") == {("stopped",): 0, ("killed",): 0, ("fenced",): 1}
    assert values(shown, "lease_lost_total") == {("taken",): 0, ("unwritten",): 1}
    assert values(shown, "fenced_total") == {(): 1}
    assert values(shown, "overlap_seconds_total") == {(): 0.5}
    assert values(shown, "loop_lag_seconds") == {(): 0.25}
    (wait,) = [family for family in shown if family.name == "job_wait_seconds"]
    (sample,) = wait.samples
    assert sample.value == 5400.02
    assert sample.buckets[0] == (0.005, 0) and sample.buckets[-2:] == [(3600.0, 2), (float("inf"), 3)]


def write(folder: Path, pid: int, failures: int, lag_s: float = 0.0) -> Path:
    file = StatsFolder.file(folder, pid)
    file.write_bytes(msgspec.json.encode(WorkerStats(failures={"film": failures}, loop_lag_s=lag_s)))
    return file


def test_totals_never_go_back_when_a_process_ends(tmp_path: Path) -> None:
    living = {1, 2}
    folder = StatsFolder(tmp_path, living=lambda: living)
    write(tmp_path, 1, 3)
    write(tmp_path, 2, 4, lag_s=9.0)
    assert (folder.read().failures, folder.read().loop_lag_s) == ({"film": 7}, 9.0)
    living.remove(2)
    last = write(tmp_path, 2, 5, lag_s=9.0)
    assert folder.read().failures == folder.read().failures == {"film": 8}
    assert folder.read().loop_lag_s == 0, "a latest value ends with its process"
    assert not last.exists()
    living.add(3)
    write(tmp_path, 3, 1)
    assert folder.read().failures == {"film": 9}


def test_a_file_that_is_no_good_spoils_nothing(tmp_path: Path) -> None:
    folder = StatsFolder(tmp_path, living=lambda: {1, 2})
    write(tmp_path, 1, 3)
    StatsFolder.file(tmp_path, 2).write_bytes(b"{")
    assert folder.read().failures == {"film": 3}
