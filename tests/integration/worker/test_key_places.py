"""Which job gets a key, and when it starts, with a real worker."""

import asyncio
import time

import pytest

import rota
from rota.queue.claims import claim_cursor
from rota.queue.io.store import Store
from rota.queue.monitor.io.conditions import check_conditions
from tests.integration.console.running_worker import working

pytestmark = pytest.mark.ci

MUTEX = rota.KeyLimit("shop", concurrency=1)


@pytest.fixture
async def app(migrated_dsn):
    async with rota.App(
        settings=rota.Settings(dsn=migrated_dsn, poll_s=0.1, queue=("default",), prefetch=False)
    ) as app:
        yield app


@pytest.mark.matrix
@pytest.mark.parametrize("key", [{"key_limit": MUTEX}, {"order_key": "shop"}])
async def test_jobs_keep_their_place_before_a_backlog_without_a_full_scan(app, key, monkeypatch):
    monkeypatch.setattr(claim_cursor, "FULL_SCAN_COST_FACTOR", 1e6)
    started, admitted, admit = [], [], Store.admit

    async def record_admissions(store):
        reply = await admit(store)
        admitted.extend(reply.kinds)
        return reply

    monkeypatch.setattr(Store, "admit", record_admissions)

    @app.task(limit=1)
    async def work(number: int):
        started.append(number)
        # However slow a completion or an admission is, only one job starts before the worker learns of it.
        while number > 2 and len(admitted) == len({0, 1, 2} & {*started}) < 3:
            await asyncio.sleep(0.01)

    jobs = await app.enqueue_many([work.using(**key if number < 3 else {}).new(number) for number in range(50)])
    await (await app._database()).fetch("UPDATE rota.open_jobs SET run_after = run_after - interval '1 minute'")
    await (await app._store()).admit()
    async with working(app):
        await app.result(jobs[2], timeout_s=60)
    assert started.index(2) <= 4


async def test_the_mutex_passes_jobs_that_cannot_start(app):
    app.job("rated", rate=rota.Rate(1, 3600))(lambda: None)
    app.job("plain")(lambda: "done")
    stalled = [app.new("rated", key_limit=MUTEX)] * 3 + [app.new("plain", key_limit=MUTEX, queue="nowhere")]
    jobs = await app.enqueue_many(stalled + [app.new("plain", key_limit=MUTEX)] * 5)
    async with working(app):
        assert await app.result(jobs[-1], timeout_s=60) == "done"
    assert [(await app.status(job)).state for job in jobs[:4]] == ["done", "queued", "queued", "queued"]


async def test_a_job_that_loses_its_place_still_asks_for_a_worker(app):
    app.job("work")(lambda: None)
    quota, database = rota.KeyLimit("api", rate=rota.Rate(1, 3600)), await app._database()
    jobs = await app.enqueue_many([app.new("work", key_limit=quota, queue=queue) for queue in ("gpu", None)])
    async with working(app):
        await app.result(jobs[1], timeout_s=60)
    assert (await database.fetch("SELECT rota.demand(role => 'gpu')"))[0][0] == 1
    assert "rota worker --queue gpu" in str(await check_conditions(database))


async def test_an_urgent_job_takes_the_place_of_one_that_has_not_started(app):
    @app.job("work")
    def work():
        return time.monotonic()

    await app.pause(everything=True)
    jobs = []
    for priority in (0, 9):
        jobs.append(await app.enqueue("work", key_limit=MUTEX, priority=priority))
        await (await app._store()).admit()
    async with working(app), asyncio.timeout(60):
        while not await (await app._database()).fetch(
            "SELECT FROM rota.jobs WHERE priority = 9 AND key_stage = 'admitted'"
        ):
            await asyncio.sleep(0.05)
        await app.resume(everything=True)
        usual, urgent = [await app.result(job) for job in jobs]
    assert urgent < usual


async def test_a_task_holds_its_key_back(app):
    starts = []

    @app.task
    def call():
        starts.append(time.monotonic())
        if len(starts) == 1:
            app.sync.hold_key(MUTEX.key, for_s=0.5)
            raise rota.Snooze(0)

    jobs = await app.enqueue_many([call.using(key_limit=MUTEX).new()] * 2)
    async with working(app):
        await app.result(jobs[0], timeout_s=60)
    assert starts[1] - starts[0] >= 0.5
    with pytest.raises(rota.EnqueueError, match="Invalid for_s=-1"):
        await app.hold_key("shop", for_s=-1)
