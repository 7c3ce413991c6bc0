"""The queues of a task take turns in a real worker. It polls only once a minute, so a stall fails the test."""

import asyncio
import json
from datetime import UTC, datetime
from itertools import cycle
from math import inf

import pytest

import rota
from rota.queue.job import Conditions, NewJob
from rota.worker.claiming.queue_turns import QueueTurns
from tests.integration.worker.test_concurrency import all_done
from tests.integration.worker.test_worker import NEVER_S, made_bench, until, working

QUEUES = {"n": None, "d": "default", "m": "mail", "u": "urgent"}
"""The queue of a job, by the first letter of its label."""
LOOKUP_CLAIMS = 8
LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)
any_setting = pytest.mark.parametrize("queue", [("urgent", "default"), ()], ids=["named", "all"])


def labels(letter, count):
    return [f"{letter}{number}" for number in range(count)]


def jobs(names, kind="work", **options):
    return [
        NewJob(kind, json.dumps({"label": name}), conditions=Conditions(queue=QUEUES[name[0]]), **options)
        for name in names
    ]


@pytest.fixture(autouse=True)
def lookups_by_count(monkeypatch):
    """Makes the lookups of queues due after a number of claims instead of a time."""
    needs_lookup, times = QueueTurns.needs_lookup, cycle([inf] + [-inf] * (LOOKUP_CLAIMS - 1))
    monkeypatch.setattr(
        QueueTurns, "needs_lookup", lambda turns, asked, now: needs_lookup(turns, asked, now=next(times))
    )


@pytest.fixture
def drain(migrated_dsn):
    """Runs jobs and returns their labels in starting order. `adds` has the jobs that a job enqueues, by its label."""

    async def run(backlog, *, task=(), adds=(), prefetch=False, **settings):
        adds = dict(adds)
        async with made_bench(migrated_dsn, poll_s=NEVER_S, prefetch=prefetch, **settings) as bench:

            async def work(label: str):
                bench.ran.append(label)
                if label in adds:
                    await bench.store.enqueue_many(adds[label])

            for kind in sorted({job.kind for job in backlog}):
                bench.app.task(name=kind, **dict(task or {"limit": 1}))(work)
            for job in backlog:
                await bench.store.enqueue(job)
            # Cursors have no effect on the jobs of the last second.
            await bench.conn.execute("UPDATE rota.open_jobs SET run_after = run_after - interval '1 hour'")
            async with working(bench.app):
                await all_done(bench, len(backlog) + sum(map(len, adds.values())))
            return bench.ran

    return run


@pytest.mark.parametrize(
    ("queue", "backlog", "single"), [(("urgent", "default"), "u", "n"), ((), "n", "u")], ids=["named", "all"]
)
async def test_a_job_does_not_wait_for_the_backlog_of_another_queue(drain, queue, backlog, single):
    ran = await drain(jobs([*labels(backlog, 20), single]), queue=queue, prefetch=True)
    assert ran.index(single) <= 1


@pytest.mark.parametrize(("backlog", "single"), ["nu", "un"])
async def test_queues_take_turns_when_all_jobs_became_due_together(drain, backlog, single):
    ran = await drain(jobs([*labels(backlog, 20), single], run_after=LONG_AGO))
    assert ran.index(single) <= 1


@any_setting
async def test_a_job_that_arrives_during_a_drain_starts_after_the_next_lookup(drain, queue):
    ran = await drain(jobs(labels("n", 20)), adds={"n2": jobs("u")}, queue=queue)
    assert ran.index("u") <= LOOKUP_CLAIMS


@pytest.mark.parametrize("queue", [("empty", "idle", "urgent", "default"), ()], ids=["named", "all"])
async def test_backlogs_alternate_and_keep_their_order_until_one_runs_out(drain, queue):
    ran = await drain(jobs(["n0", "d1", "n2", "d3", "d4", "n5", *labels("u", 3)]), queue=queue)
    assert ran == ["n0", "u0", "d1", "u1", "n2", "u2", "d3", "d4", "n5"]


async def test_a_queue_with_jobs_on_both_sides_of_a_backlog_gets_its_turns(drain):
    ran = await drain(jobs(["u0", *labels("n", 15), "u1"]))
    assert ran.index("u1") <= LOOKUP_CLAIMS + 1


async def test_a_higher_priority_wins_over_a_turn(drain):
    backlog = jobs(labels("n", 3)) + jobs(labels("u", 3)) + jobs(labels("m", 3), priority=1)
    assert (await drain(backlog))[:3] == labels("m", 3)


async def test_a_higher_priority_that_arrives_wins_over_a_turn(drain):
    ran = await drain(jobs(labels("n", 3) + labels("u", 3)), adds={"n0": jobs(labels("d", 2), priority=1)})
    assert ran[:3] == ["n0", "d0", "d1"]


@any_setting
async def test_tasks_that_compete_for_slots_each_alternate_their_queues(drain, queue):
    backlog = jobs(labels("n", 8), "a") + jobs(labels("d", 8), "b") + jobs(["ua"], "a") + jobs(["ub"], "b")
    ran = await drain(backlog, task={"limit": 5}, concurrency=1, queue=queue)
    assert set(ran[:4]) == {"n0", "d0", "ua", "ub"}


@pytest.mark.parametrize(
    "task",
    [{"fleet_limit": 1}, {"rate": rota.Rate(1000, per_s=1), "limit": 1}, {"fair": True, "limit": 1}],
    ids=["fleet_limit", "rate", "fair"],
)
async def test_three_queues_of_a_task_with_limits_take_turns(drain, task):
    ran = await drain(jobs([*labels("n", 12), *labels("m", 10), "u"]), task=task)
    assert ran.index("u") < min(ran.index("n11"), ran.index("m9"))
    assert sorted(ran, key=lambda label: label[0]) == [*labels("m", 10), *labels("n", 12), "u"]


async def test_a_queue_keeps_its_turn_while_the_fleet_limit_is_full(migrated_dsn):
    async with made_bench(migrated_dsn, poll_s=NEVER_S) as bench:
        may_end = asyncio.Semaphore(0)

        @bench.app.task(name="work", fleet_limit=1)
        async def work(label: str):
            bench.ran.append(label[0])
            await may_end.acquire()

        await bench.store.enqueue_many(jobs(labels("n", 3) + labels("m", 3) + labels("u", 3)))
        async with working(bench.app) as worker:
            planner = worker._claim_loop.planner

            def has_stopped_claiming():
                return planner._in_flight is None and "work" not in planner._due.highest

            for count in range(1, 10):
                await until(lambda count=count: len(bench.ran) == count, what="the next start")
                await until(has_stopped_claiming, what="the last claim")
                may_end.release()
        assert "".join(bench.ran) == "nmu" * 3


async def test_tenants_keep_their_turns_and_their_order_in_each_queue(drain):
    backlog = (
        jobs(labels("n", 8), tenant="b") + jobs(labels("u", 8)) + jobs(["ua"], tenant="a") + jobs(["uc"], tenant="c")
    )
    ran = await drain(backlog + jobs(["u8"]), task={"fair": True, "limit": 1})
    assert {"n0", "u0", "ua", "uc"} <= set(ran[:8])
    assert [label for label in ran if label in labels("u", 9)] == labels("u", 9)
