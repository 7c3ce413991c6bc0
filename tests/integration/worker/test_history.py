"""What a worker records about its jobs: tries, overlap reports, log records and results."""

import asyncio
import contextlib
import json
import threading
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Any
from uuid import UUID

import asyncpg
import pytest

import rota
from rota.model.lease import LeaseTable
from rota.queue.client.io.results import Results
from rota.queue.history.tries import DROPPED, FULL, LOG_LINES_MAX, StoredLogEntry, Try
from rota.queue.io.store import Store
from rota.queue.job import JobRow, NewJob, State
from rota.settings import Settings
from rota.worker.io import pruner
from tests.integration.worker.history_program import Order, talk

pytestmark = pytest.mark.ci

WAIT_S = 60.0
"""Generous, because only a failing test waits this long."""


@dataclass
class Bench:
    """An application under test, and its store."""

    app: rota.App
    store: Store

    async def tries(self, job: rota.Enqueued) -> list[Try]:
        return await self.store.tries([job.id])

    async def overlap_s(self, job: rota.Enqueued) -> float:
        return sum(one.overlap_s for one in await self.tries(job))

    async def records(self, job: rota.Enqueued) -> list[StoredLogEntry]:
        return await self.store.logs([job.id])

    async def row(self, job: rota.Enqueued) -> JobRow:
        (row,) = await self.store.show(job.id)
        return row

    async def until(self, job: rota.Enqueued, check: Callable[[JobRow], bool]) -> JobRow:
        """Waits until a job's row meets a condition."""
        async with asyncio.timeout(WAIT_S):
            while not check(row := await self.row(job)):
                await asyncio.sleep(0.01)
        return row

    async def ends(self, job: rota.Enqueued) -> JobRow:
        return await self.until(job, lambda row: row.finished_at is not None)


@pytest.fixture
async def bench(migrated_dsn: str) -> AsyncIterator[Bench]:
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.05, stop_grace_s=0))
    yield Bench(app, await app._store())
    await app.stop()


@contextlib.asynccontextmanager
async def working(app: rota.App) -> AsyncIterator[rota.Worker]:
    """Runs a worker for the duration of the block, which starts once the worker is ready."""
    worker = app.worker()
    task = asyncio.create_task(worker.run())
    try:
        async with asyncio.timeout(WAIT_S):
            await worker.ready.wait()
        yield worker
    finally:
        worker.stop(now=True)
        async with asyncio.timeout(WAIT_S):
            await task


async def until(check: Callable[[], Any]) -> None:
    async with asyncio.timeout(WAIT_S):
        while not check():
            await asyncio.sleep(0.01)


# How tries end


async def test_a_worker_records_how_each_try_ended(bench: Bench) -> None:
    calls: list[str] = []

    @bench.app.job(retry=rota.Fixed(0.0), max_tries=4)
    async def moody(ctx: rota.Context) -> Any:
        calls.append("call")
        match len(calls):
            case 1:
                return rota.Snooze(0.0, "not now")
            case 2:
                return rota.Yield()
            case 3:
                raise ValueError("no luck")
        return {"call": len(calls)}

    job, simple = await bench.app.enqueue(moody), None
    async with working(bench.app) as worker:
        await bench.ends(job)
        simple = await bench.app.enqueue(moody)
        await bench.ends(simple)
        assert [(one.epoch, one.ended, one.holder) for one in await bench.tries(job)] == [
            (1, "snoozed", worker.holder),
            (2, "yielded", worker.holder),
            (3, "retry", worker.holder),
            (4, "done", worker.holder),
        ]
        assert ((await bench.tries(job))[2].error or "").startswith("ValueError: no luck (test_history.py:")
        assert dict(worker._ends) == {"snoozed": 1, "yielded": 1}
    assert await bench.tries(simple) == []
    assert await bench.overlap_s(job) == 0


async def test_a_coroutine_that_stalls_is_stopped(bench: Bench) -> None:
    # The long heartbeat interval stops the job well before its lease expires. If this process were late at that point,
    # the heartbeat thread would exit it, together with the test run.
    @bench.app.job(lease_s=4.0, heartbeat_s=2.0, max_tries=1)
    async def idler() -> None:
        await asyncio.Event().wait()

    job = await bench.app.enqueue(idler)
    async with working(bench.app) as worker:
        assert (await bench.ends(job)).state is State.FAILED
        (one,) = await bench.tries(job)
        assert (one.ended, worker._ends["stopped"]) == ("stopped", 1)
        assert "made no progress" in (one.error or "")


async def test_a_child_is_recorded_as_killed_or_stopped_depending_on_whether_it_obeys(migrated_dsn: str) -> None:
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.05, stop_grace_s=0, cancel_grace_s=3))
    app.job("talk", isolation="process", lease_s=60.0)(talk)
    bench = Bench(app, await app._store())
    async with working(app) as worker:
        deaf, listening = await app.enqueue("talk", Order("deaf")), await app.enqueue("talk", Order("listen"))
        for job in (deaf, listening):
            async with asyncio.timeout(WAIT_S):
                while not await bench.records(job):
                    await asyncio.sleep(0.01)
            await app.cancel(job.id)
        for job in (deaf, listening):
            assert (await bench.ends(job)).state is State.CANCELLED
        assert [one.ended for one in await bench.tries(deaf)] == ["killed"]
        assert [one.ended for one in await bench.tries(listening)] == ["stopped"]
        assert dict(worker._ends) == {"killed": 1, "stopped": 1}
    await app.stop()


# Overlap reports


@contextlib.asynccontextmanager
async def taken_over(
    bench: Bench, dsn: str, *, lease_s: float
) -> AsyncIterator[tuple[rota.Enqueued, list[rota.Worker]]]:
    """Lets a second worker take over a job while the first worker's handler is still running."""
    began, go = asyncio.Event(), asyncio.Event()
    second_app = rota.App(settings=Settings(dsn=dsn, poll_s=0.05, stop_grace_s=0))
    second_began = asyncio.Event()

    @bench.app.job("shared", limit=1, lease_s=lease_s, heartbeat_s=lease_s / 4)
    async def first() -> None:
        began.set()
        with contextlib.suppress(asyncio.CancelledError):
            await go.wait()

    @second_app.job("shared", lease_s=60.0)
    async def second() -> None:
        second_began.set()
        await go.wait()

    job = await bench.app.enqueue("shared")
    try:
        async with working(bench.app) as one:
            await asyncio.wait_for(began.wait(), WAIT_S)
            async with working(second_app) as two:
                await asyncio.wait_for(second_began.wait(), WAIT_S)
                yield job, [one, two]
                go.set()
                await bench.ends(job)
                await until(lambda: not one._stops.waiting)
    finally:
        await second_app.stop()


async def test_an_overlap_is_measured_if_a_holder_ignores_its_deadline(
    bench: Bench, migrated_dsn: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The deadline is disabled on purpose, to show that the overlap metric can detect a violation."""
    grant = LeaseTable.grant

    def without_deadline(table: LeaseTable, lease: Any, terms: Any) -> Any:
        held = grant(table, lease, terms)
        held.deadline = float("inf")
        return held

    monkeypatch.setattr(LeaseTable, "grant", without_deadline)
    async with taken_over(bench, migrated_dsn, lease_s=1.0) as (job, workers):
        started = (await bench.row(job)).started_at
        assert await bench.overlap_s(job) == 0, "the first holder has not reported yet"
    assert workers[0]._stops.overlap_seconds_total > 0
    assert workers[1]._stops.overlap_seconds_total == 0
    lost, done = await bench.tries(job)
    assert (lost.ended, done.ended) == ("lost", "done")
    assert started is not None and lost.stopped_at is not None and lost.stopped_at > started
    assert await bench.overlap_s(job) == pytest.approx(workers[0]._stops.overlap_seconds_total, abs=0.001)


async def test_a_holder_that_loses_its_lease_reports_when_it_stopped(
    bench: Bench, migrated_dsn: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The lease is ended early in the database, so the holder learns of the loss while the job runs."""
    app = rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.05, stop_grace_s=0))
    began = asyncio.Event()

    @app.job(lease_s=60.0, heartbeat_s=0.1)
    async def moving(ctx: rota.Context) -> None:
        began.set()
        while True:
            ctx.progress()
            await asyncio.sleep(0.01)

    job = await app.enqueue(moving)
    conn = await asyncpg.connect(migrated_dsn)
    try:
        async with working(app) as worker:
            await asyncio.wait_for(began.wait(), WAIT_S)
            # Not earlier: a poll looks only for leases that have expired since about the previous one.
            await conn.execute("UPDATE rota.open_jobs SET lease_until = now(), grace_until = now(), max_tries = 1")
            assert (await bench.ends(job)).last_error == "The lease ran out on the last try"
            await until(lambda: worker._stops.reported)
            (one,) = await bench.tries(job)
            assert one.ended == "lost" and one.stopped_at is not None
            assert worker._stops.overlap_seconds_total == await bench.overlap_s(job) == 0
    finally:
        await conn.close()
        await app.stop()


# Log records


@pytest.mark.soak
async def test_log_records_are_stored_with_the_job(bench: Bench) -> None:
    release = threading.Event()

    @bench.app.job
    async def coroutine(ctx: rota.Context) -> None:
        log = ctx.log.bind(file="a.mp4")
        log.info("began", size=7)
        log.debug("not kept")
        log.warning("at https://host/path?sig=secret")
        try:
            raise ValueError("no frame")
        except ValueError:
            ctx.log.exception("it failed", odd=object)

    @bench.app.job
    def thread(ctx: rota.Context) -> None:
        ctx.log.info("from a thread", thread=threading.current_thread().name)
        release.wait(WAIT_S)

    bench.app.job("talk", isolation="process")(talk)
    jobs = [await bench.app.enqueue(kind) for kind in (coroutine, thread)]
    jobs.append(await bench.app.enqueue("talk", Order("say")))
    async with working(bench.app):
        await bench.ends(jobs[0])
        async with asyncio.timeout(WAIT_S):
            while not await bench.records(jobs[1]):
                await asyncio.sleep(0.01)
        assert (await bench.row(jobs[1])).state is State.LEASED, "lines are kept while the job runs"
        release.set()
        await bench.ends(jobs[1])
        await bench.ends(jobs[2])
    records = await bench.records(jobs[0])
    assert [(record.number, record.level, record.event) for record in records] == [
        (1, "info", "began"),
        (2, "warning", "at https://host/path?…"),
        (3, "error", "it failed"),
    ]
    assert json.loads(records[0].fields or "") == {"file": "a.mp4", "size": 7}
    failed = json.loads(records[2].fields or "")
    assert failed["odd"] == "<class 'object'>" and failed["traceback"].endswith("ValueError: no frame\n")
    (record,) = await bench.records(jobs[1])
    assert "rota-job" in json.loads(record.fields or "")["thread"]
    assert [(record.event, record.fields) for record in await bench.records(jobs[2])] == [
        ("from a child", '{"n": 1}'),
        ("from its thread", None),
    ]


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["async", "process"])
async def test_the_stored_log_is_capped_and_counts_the_dropped_records(bench: Bench, isolation: str) -> None:
    @bench.app.job
    async def chatty(ctx: rota.Context) -> None:
        for number in range(LOG_LINES_MAX + 50):
            ctx.log.info("line", number=number)

    bench.app.job("talk", isolation="process")(talk)
    job = await (bench.app.enqueue(chatty) if isolation == "async" else bench.app.enqueue("talk", Order("chat")))
    async with working(bench.app):
        await bench.ends(job)
    records = await bench.records(job)
    assert len(records) == LOG_LINES_MAX
    assert [record.event for record in records[-3:]] == ["line", FULL, DROPPED]
    assert json.loads(records[-1].fields or "") == {"dropped": 52}


async def test_records_from_a_task_that_outlives_its_run_are_not_stored(bench: Bench) -> None:
    logged, go = asyncio.Event(), asyncio.Event()

    @bench.app.job
    async def leaves(ctx: rota.Context) -> None:
        async def late() -> None:
            await go.wait()
            ctx.log.info("late")
            logged.set()

        ctx.log.info("in time")
        left.append(asyncio.create_task(late()))

    left: list[asyncio.Task[None]] = []
    job = await bench.app.enqueue(leaves)
    async with working(bench.app):
        await bench.ends(job)
        go.set()
        await asyncio.wait_for(logged.wait(), WAIT_S)
    assert [record.event for record in await bench.records(job)] == ["in time"]


# Retention


async def test_each_kind_is_kept_for_its_own_retention(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    """A kind's retention overrides the default, separately for failed and for other jobs."""
    monkeypatch.setattr(pruner, "EVERY_S", 0.05)

    @bench.app.job(keep_s=0.0, max_tries=1)
    async def short(ctx: rota.Context, fails: Any) -> Any:
        return rota.Fail("no") if fails is True else None

    @bench.app.job(keep_s=0.0, keep_failed_s=0.0)
    async def shortest() -> Any:
        return rota.Fail("no")

    @bench.app.job
    async def usual() -> None: ...

    async with working(bench.app):
        stays = await bench.app.enqueue(usual)
        dead = await bench.app.enqueue(short, True)
        await bench.ends(stays)
        await bench.ends(dead)
        gone = [await bench.app.enqueue(kind) for kind in (short, shortest)]
        for job in gone:
            async with asyncio.timeout(WAIT_S):
                while await bench.store.show(job.id):
                    await asyncio.sleep(0.01)
            assert await bench.tries(job) == []
    assert (await bench.row(stays)).state is State.DONE
    assert (await bench.row(dead)).state is State.FAILED, "a dead letter stays visible"
    assert len(await bench.tries(dead)) == 1


# Results


async def test_a_program_waits_for_results(bench: Bench) -> None:
    go = asyncio.Event()

    @bench.app.job(max_tries=1)
    async def add(ctx: rota.Context, numbers: list[int]) -> Any:
        if not numbers:
            raise ValueError("nothing to add")
        await go.wait()
        return {"sum": sum(numbers)}

    async with working(bench.app):
        good, bad = await bench.app.enqueue(add, [1, 2]), await bench.app.enqueue(add, [])
        waits = [asyncio.create_task(bench.app.result(job)) for job in (good, good.id, bad)]
        with pytest.raises(rota.ResultTimeout, match=r"has not ended within 0\.05 s"):
            await bench.app.result(good, timeout_s=0.05)
        with pytest.raises(TimeoutError):
            await bench.app.result(good, timeout_s=0)
        go.set()
        async with asyncio.timeout(WAIT_S):
            assert await waits[0] == await waits[1] == {"sum": 3}
            with pytest.raises(rota.JobFailed, match=r"ValueError: nothing to add \(test_history.py:") as failed:
                await waits[2]
        assert failed.value.job_id == bad.id
        assert await bench.app.result(good, timeout_s=0) == {"sum": 3}, "a job that has ended answers at once"
        assert await asyncio.to_thread(bench.app.sync.result, good, timeout_s=WAIT_S) == {"sum": 3}
        with pytest.raises(rota.ResultTimeout):
            later = await bench.app.enqueue(add, [1], delay_s=60)
            await asyncio.to_thread(bench.app.sync.result, later.id, timeout_s=0.1)
        await bench.app.cancel(later.id, reason="nobody wants it")
        with pytest.raises(rota.JobCancelled, match="was cancelled: nobody wants it"):
            await bench.app.result(later)
    with pytest.raises(rota.RotaError, match=r"use `await app\.result"):
        bench.app.sync.result(good)
    with pytest.raises(rota.JobNotFound, match="Its enqueue has not committed"):
        await bench.app.result(rota.JobId(UUID(int=7)))


async def test_waiting_for_a_result_fails_when_the_app_stops(bench: Bench) -> None:
    job = await bench.app.enqueue("nobody")
    waiting = asyncio.create_task(bench.app.result(job))
    await asyncio.sleep(0)
    backend = bench.app._database_backend
    await until(lambda: len(backend._results.get()._poller._waiters) == 1)
    await bench.app.stop()
    with pytest.raises(rota.DatabaseAway, match="The program is stopping"):
        await waiting


async def test_concurrent_waits_for_results_share_one_query(bench: Bench) -> None:
    batch_sizes: list[int] = []
    store = bench.store

    async def query(ids: Any) -> Any:
        wanted = list(ids)
        batch_sizes.append(len(wanted))
        return await store.results(wanted)

    results = Results(query)
    added = await bench.app.enqueue_many([NewJob("nobody")] * 300)
    waits = [asyncio.create_task(results.wait(job.id, timeout_s=WAIT_S)) for job in added]
    await until(lambda: batch_sizes)
    await store.cancel([job.id for job in added])
    async with asyncio.timeout(WAIT_S):
        ended = await asyncio.gather(*waits, return_exceptions=True)
    assert {type(one) for one in ended} == {rota.JobCancelled}
    assert max(batch_sizes) == 300
    assert len(results._poller._waiters) == 0
    await results.stop()
