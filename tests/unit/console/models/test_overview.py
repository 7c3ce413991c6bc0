"""The Overview's counts of jobs and its descriptions of workers."""

import pytest

from rota.console.models.overview import StateCounts, WorkerKind, WorkerList, queue_overview, worker_info
from rota.queue.fleet.capacity_report import ServerFacts
from rota.queue.fleet.servers import ServerRow
from rota.queue.job import State
from rota.queue.monitor.overview import JobCount
from tests.unit.console.models.rows import NOW, ago


def worker(*, live=True, draining=False, **facts):
    limits, running = {"scan": 2, "mail": 10, "sms": 10}, {"mail": 3, "scan": 1}
    row = ServerRow(
        "w1", "host", 7, "1.0", "all", limits, {}, running, draining, ago(60), NOW, live, facts=ServerFacts(**facts)
    )
    return worker_info(row)


def test_queued_jobs_are_waiting_or_scheduled_and_the_total_covers_all_tasks():
    ended = {State.DONE: 11, State.FAILED: 12, State.CANCELLED: 13, State.EXPIRED: 14}
    counts = [
        JobCount("mail", State.QUEUED, 20, due=5, oldest_due_s=3, retrying=1, suspended=2, waiting_for_key=4),
        JobCount("mail", State.LEASED, 9, prefetched=3),
        JobCount("scan", State.QUEUED, 1, due=1, oldest_due_s=8, as_of=NOW),
        *(JobCount("scan", state, count) for state, count in ended.items()),
    ]
    overview = queue_overview(counts, [], [])
    assert overview.total == StateCounts(
        9, 6, 15, 11, 12, 13, 14, 8, retrying=1, suspended=2, waiting_for_key=4, prefetched=3
    )
    assert (overview.total.started, overview.total.only_scheduled, overview.as_of) == (6, 8, NOW)
    assert [(row.jobs.waiting, row.jobs.oldest_waiting_s) for row in overview.kinds] == [(5, 3), (1, 8)]


def test_a_task_lacks_a_worker_only_while_it_has_due_jobs():
    counts = [
        JobCount("Served", State.QUEUED, 1, due=1),
        JobCount("later", State.QUEUED, 1),
        JobCount("due", State.QUEUED, 1, due=1),
    ]
    rows = queue_overview(counts, [], orphans={"later", "due"}).kinds
    assert [(row.kind, row.no_worker) for row in rows] == [("due", True), ("later", False), ("Served", False)]


@pytest.mark.parametrize(
    ("live", "draining", "state", "counted"),
    [
        (True, False, "live", 1),
        (True, True, "stopping", 1),
        (False, True, "unresponsive", 0),
        (False, False, "unresponsive", 0),
    ],
)
def test_a_worker_counts_as_live_while_it_reports(live, draining, state, counted):
    info = worker(live=live, draining=draining)
    assert (info.state, WorkerList([info]).live) == (state, counted)


def test_tasks_that_share_the_concurrency_are_limited_by_it():
    info = worker(concurrency=4, concurrency_kinds=("mail", "sms"))
    assert info.kinds == [
        WorkerKind("mail", 3, 4, True),
        WorkerKind("scan", 1, 2, False),
        WorkerKind("sms", 0, 4, True),
    ]
    assert (info.running, info.capacity, info.concurrency, info.concurrency_used) == (4, 6, 4, 3)


def test_without_a_concurrency_the_capacity_is_the_sum_of_the_limits():
    assert (worker().capacity, worker().concurrency) == (22, None)
