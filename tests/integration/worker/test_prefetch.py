"""Prefetched jobs in a real worker: limits, order, cancellation, pauses, shutdown and crashes.

The tests replace the measurement of a kind's speed, or stretch its times, so that they hold on a machine of any speed.
"""

import asyncio
import sys
import time
from datetime import UTC, datetime, timedelta
from random import Random

import pytest
from msgspec import structs

import rota
from rota.errors import DatabaseAway
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, Outcome, State
from rota.worker.claiming import prefetch
from rota.worker.claiming.prefetch import Prefetcher
from rota.worker.io import completer as completer_module
from rota.worker.io.completer import Completer
from tests.integration.worker.test_worker import NEVER_S, made_bench, until, working

pytestmark = pytest.mark.ci

FOREVER_S = 1e6
LEASED = "SELECT count(*) FROM rota.jobs WHERE state = 'leased'"


def prefetch_once(patch, count):
    """Makes the first claim, and no other, prefetch `count` jobs."""
    counts = [count]

    def extend(_prefetcher, requests, **_):
        return [structs.replace(request, prefetch=counts.pop() if counts else 0) for request in requests]

    patch(Prefetcher, "extend", extend)


@pytest.fixture
async def bench(migrated_dsn):
    async with made_bench(migrated_dsn) as made:
        yield made


@pytest.fixture
def patient(monkeypatch):
    """The first claim prefetches three jobs, which wait for a slot indefinitely."""
    prefetch_once(monkeypatch.setattr, 3)
    monkeypatch.setattr(prefetch, "WAIT_MAX_S", FOREVER_S)


async def add_gated(bench):
    """Enqueues six jobs for two slots, which end once the returned event is set."""
    gate = asyncio.Event()

    @bench.app.job(limit=2)
    async def gated(ctx: rota.Context, number: int) -> None:
        bench.ran.append(number)
        await gate.wait()

    return gate, [(await bench.app.enqueue(gated, number)).id for number in range(6)]


async def requeued(bench, ids):
    """Waits until these jobs were claimed and are back in the queue, and checks that they show no try."""
    for job_id in ids:
        row = await bench.reaches(job_id, lambda row: row.state is State.QUEUED and row.lease_epoch == 1)
        assert (row.tries, row.started_at) == (0, None)
    assert await bench.store.tries(ids) == []


@pytest.mark.matrix
@pytest.mark.parametrize("in_thread", [False, True])
async def test_a_backlog_is_prefetched_and_runs_once_within_the_limit(bench, monkeypatch, in_thread):
    monkeypatch.setattr(prefetch, "HORIZON_S", FOREVER_S)
    monkeypatch.setattr(prefetch, "WAIT_MAX_S", FOREVER_S)
    running = []

    def record(ctx: rota.Context, number: int) -> None:
        bench.ran.append(number)
        running.append(worker.running["work"])

    async def record_later(ctx: rota.Context, number: int) -> None:
        await asyncio.sleep(0)
        record(ctx, number)

    bench.app.job("work", limit=3)(record if in_thread else record_later)
    async with working(bench.app) as worker:
        await bench.app.enqueue_many([bench.app.new("work", number) for number in range(300)])
        await until(lambda: bench.value("SELECT count(*) = 300 FROM rota.ended_jobs"), what="the jobs end")
    assert await bench.value("SELECT count(*) FROM rota.jobs WHERE heartbeat_at < started_at")
    assert await bench.value("SELECT bool_and(state = 'done' AND tries = 1) FROM rota.jobs")
    assert (sorted(bench.ran) if in_thread else bench.ran) == list(range(300))
    assert max(running) == 3


async def test_jobs_behind_slow_ones_are_given_back_and_idle_workers_are_woken(migrated_dsn, monkeypatch):
    prefetch_once(monkeypatch.setattr, 3)
    async with made_bench(migrated_dsn, poll_s=NEVER_S) as bench:
        _, ids = await add_gated(bench)
        notified = asyncio.Queue()
        await bench.store.wait("idle:1:aa", kinds=["gated"], seconds=FOREVER_S)
        await bench.conn.add_listener("rota_wake", lambda *args: notified.put_nowait(args[-1]))
        async with working(bench.app):
            await requeued(bench, ids[2:5])
            assert await asyncio.wait_for(notified.get(), NEVER_S) == '["gated", ["idle:1:aa"], []]'
            assert bench.ran == [0, 1]


async def test_an_urgent_job_waits_only_for_the_prefetched_ones(bench, patient):
    gate, ids = await add_gated(bench)
    async with working(bench.app) as worker:
        await until(lambda: len(bench.ran) == 2, what="two jobs start")
        assert (await bench.value(LEASED), worker.running) == (5, {"gated": 2})
        await bench.app.enqueue("gated", 99, priority=1)
        gate.set()
        await bench.ends(ids[-1])
    assert bench.ran == [0, 1, 2, 3, 4, 99, 5]


async def test_jobs_that_are_given_back_are_not_overtaken(bench, monkeypatch):
    prefetch_once(monkeypatch.setattr, 3)
    monkeypatch.setattr(prefetch, "RETURN_MAX_S", FOREVER_S)
    real_release = Store.release

    async def slow_release(store, releases):
        await asyncio.sleep(0.2)
        return await real_release(store, releases)

    monkeypatch.setattr(Store, "release", slow_release)

    @bench.app.job(limit=2)
    async def blocking(ctx: rota.Context, number: int) -> None:
        bench.ran.append(number)
        if number == 0:
            # The slots become free just as the prefetched jobs are given back.
            time.sleep(2 * prefetch.WAIT_MAX_S)

    await bench.app.enqueue_many([bench.app.new(blocking, number, priority=-number) for number in range(7)])
    async with working(bench.app):
        await until(lambda: len(bench.ran) == 7, what="all jobs run")
    assert bench.ran == list(range(7))


async def test_a_cancelled_job_never_starts(bench, patient):
    gate, ids = await add_gated(bench)
    async with working(bench.app):
        await until(lambda: len(bench.ran) == 2, what="two jobs start")
        await bench.app.cancel(ids[3])
        row = await bench.ends(ids[3])
        gate.set()
        await bench.ends(ids[-1])
    assert (row.state, row.tries, bench.ran) == (State.CANCELLED, 0, [0, 1, 2, 4, 5])


async def test_a_pause_gives_back_the_prefetched_jobs(bench, patient):
    _, ids = await add_gated(bench)
    async with working(bench.app):
        await until(lambda: len(bench.ran) == 2, what="two jobs start")
        await bench.app.pause(kind="gated")
        await requeued(bench, ids[2:5])


async def test_a_shutdown_gives_back_the_prefetched_jobs_while_the_others_finish(migrated_dsn, patient):
    async with made_bench(migrated_dsn, stop_grace_s=600.0) as bench:
        gate, ids = await add_gated(bench)
        async with working(bench.app) as worker:
            await until(lambda: len(bench.ran) == 2, what="two jobs start")
            worker.stop()
            await requeued(bench, ids[2:5])
            gate.set()
            assert (await bench.ends(ids[0])).state is State.DONE
    assert bench.ran == [0, 1]


async def test_a_failed_claim_does_not_disown_the_prefetched_jobs(bench, patient, monkeypatch):
    _, ids = await add_gated(bench)
    real_claim, claims = Store.claim, []

    async def claim(store, *args, **options):
        claims.append(args)
        if len(claims) == 1:
            raise DatabaseAway("The reply was lost.")
        return await real_claim(store, *args, **options)

    async with working(bench.app) as worker:
        await until(lambda: len(bench.ran) == 2, what="two jobs start")
        monkeypatch.setattr(Store, "claim", claim)
        monkeypatch.setattr(Prefetcher, "extend", lambda *_, **__: [ClaimRequest("none", 1, 60.0, 3)])
        worker._look_again()
        await until(lambda: len(claims) > 1, what="the worker claims again")
        assert [(await bench.row(job_id)).tries for job_id in ids] == [1, 1, 1, 1, 1, 0]


@pytest.mark.parametrize(("linger_s", "more_soon"), [(0.05, True), (FOREVER_S, False)])
async def test_completions_wait_for_others_until_a_timeout_or_one_that_cannot(bench, monkeypatch, linger_s, more_soon):
    monkeypatch.setattr(completer_module, "LINGER_S", linger_s)
    await add_gated(bench)
    jobs = await bench.store.claim([ClaimRequest("gated", 2, 60.0, 3)], holder="here:1:aa")
    first, second = (Finish(job.lease, Outcome.DONE) for job in jobs)
    completer, written = Completer(bench.store, random=Random(1)), []
    completer.on_written = written.append
    running = asyncio.create_task(completer.run())
    completer.add([first], more_soon=True)
    await asyncio.sleep(0 if more_soon else 0.05)
    completer.add([second], more_soon=more_soon)
    await completer.flush(timeout_s=NEVER_S)
    running.cancel()
    assert written == [[(first, State.DONE), (second, State.DONE)]]


@pytest.mark.parametrize(("action", "shared"), [("return", True), ("suspend", False), ("cancel", False)])
async def test_a_prefetched_job_inherits_only_an_untouched_task(bench, patient, action, shared):
    @bench.app.job(limit=1)
    async def note() -> None:
        task = asyncio.current_task()
        bench.ran.append(task)
        if action == "suspend":
            await asyncio.sleep(0)
        elif action == "cancel":
            asyncio.get_running_loop().call_soon(task.cancel)

    await bench.app.enqueue_many([bench.app.new("note") for _ in range(4)])
    async with working(bench.app):
        await until(lambda: len(bench.ran) == 4, what="all jobs run")
    assert len(set(bench.ran[1:])) == (1 if shared else 3)


CRASHING = """
import asyncio, sys
import rota
from rota.worker.claiming import prefetch
from tests.integration.worker.test_prefetch import FOREVER_S, prefetch_once

prefetch_once(setattr, 3)
prefetch.WAIT_MAX_S = FOREVER_S
app = rota.App(dsn=sys.argv[1])

@app.job(limit=2)
async def gated(ctx: rota.Context, number: int) -> None:
    await asyncio.sleep(FOREVER_S if number else 0)

asyncio.run(app.worker().run())
"""


@pytest.mark.soak
async def test_a_killed_worker_costs_a_try_only_for_the_jobs_that_started(bench):
    _, ids = await add_gated(bench)
    process = await asyncio.create_subprocess_exec(sys.executable, "-c", CRASHING, bench.app.settings.require_dsn())
    try:
        # The first job ends, and a prefetched one takes its slot.
        await bench.ends(ids[0])
        await bench.reaches(ids[2], lambda row: row.heartbeat_at > row.started_at)
    finally:
        process.kill()
        await process.wait()
    assert len(await bench.store.sweep(now=datetime.now(UTC) + timedelta(days=1))) == 4
    assert [(await bench.row(job_id)).tries for job_id in ids] == [1, 1, 1, 0, 0, 0]
