"""The concurrency budget in real workers: its size, who gets a free place, and handlers that wait for other jobs."""

import asyncio
import threading
import time
from collections import Counter

import pytest

import rota
from rota.model.ids import Holder
from rota.queue.job import ClaimRequest, NewJob
from tests.integration.worker.test_worker import NEVER_S, SOON_S, WAIT_S, made_bench, until, working


class Gate:
    """Handlers that record their start, and each end when the test lets one through."""

    def __init__(self, bench):
        self.bench, self.started, self._tokens = bench, [], threading.Semaphore(0)

    def declare(self, *kinds, coroutine=False, **options):
        def plain(ctx):
            self.started.append((ctx.job.kind, ctx.job.priority))
            assert self._tokens.acquire(timeout=WAIT_S)

        async def suspending(ctx):
            self.started.append((ctx.job.kind, ctx.job.priority))
            await until(lambda: self._tokens.acquire(blocking=False), what="a token")

        for kind in kinds:
            self.bench.app.job(kind, **options)(suspending if coroutine else plain)

    async def add(self, kinds, count, **options):
        await self.bench.store.enqueue_many([NewJob(kind, **options) for kind in kinds for _ in range(count)])

    async def settles_at(self, count, *, within_s=SOON_S):
        await until(lambda: len(self.started) >= count, what=f"{count} starts", within_s=within_s)
        await asyncio.sleep(0.3)
        assert len(self.started) == count
        assert await self.bench.value("SELECT count(*) FROM rota.jobs WHERE state = 'leased'") == count

    async def next_start(self):
        before = len(self.started)
        self._tokens.release()
        await until(lambda: len(self.started) > before, what="the next start", within_s=SOON_S)
        return self.started[before]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._tokens.release(100_000)


async def all_done(bench, count, *, within_s=NEVER_S / 2):
    query = "SELECT count(*) = $1 FROM rota.jobs WHERE state = 'done' AND tries = 1"
    await until(lambda: bench.value(query, count), what=f"{count} jobs done", within_s=within_s)


@pytest.mark.soak
async def test_two_hundred_busy_kinds_share_twenty_places_and_an_urgent_job_gets_the_next(migrated_dsn):
    async with made_bench(migrated_dsn, poll_s=NEVER_S, concurrency=20) as bench:
        gate, kinds = Gate(bench), [f"kind{number}" for number in range(200)]
        gate.declare(*kinds, "urgent")
        await gate.add(kinds, 5)
        async with working(bench.app):
            with gate:
                await gate.settles_at(20)
                await bench.conn.execute("DELETE FROM rota.waiting")
                await gate.add(["urgent"], 1, priority=100)
                assert await gate.next_start() == ("urgent", 100)
            await all_done(bench, 1001)


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("concurrency", "options", "running"),
    [
        (None, {"coroutine": True}, 30),
        (None, {"limit": 15}, 45),
        (None, {"limit": 8}, 20),
        (7, {"coroutine": True}, 7),
        (7, {"limit": 15}, 7),
        (7, {"fleet_limit": 5}, 7),
        (25, {}, 25),
    ],
)
async def test_which_kinds_the_budget_bounds(migrated_dsn, concurrency, options, running):
    async with made_bench(migrated_dsn, concurrency=concurrency) as bench:
        gate = Gate(bench)
        gate.declare(*"abc", **options)
        await gate.add("abc", 20)
        async with working(bench.app):
            with gate:
                await gate.settles_at(running)
                shares = Counter(gate.started).values()
                assert max(shares) - min(shares) <= 1
            await all_done(bench, 60)


async def test_places_go_by_priority_across_kinds_and_then_in_turn(migrated_dsn):
    async with made_bench(migrated_dsn, concurrency=3, poll_s=NEVER_S) as bench:
        gate = Gate(bench)
        gate.declare("a", "b")
        gate.declare("c", tenant_limit=5)
        for kind, priority in zip("abcbcaa", range(7, 0, -1), strict=True):
            await gate.add(kind, 1, priority=priority, tenant="acme")
        await gate.add("abc", 10, tenant="acme")
        async with working(bench.app):
            with gate:
                await gate.settles_at(3)
                assert sorted(gate.started) == [("a", 7), ("b", 6), ("c", 5)]
                assert [(await gate.next_start())[1] for _ in range(4)] == [4, 3, 2, 1]
                assert {(await gate.next_start())[0] for _ in range(6)} == {"a", "b", "c"}


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("options", [{}, {"fleet_limit": 50}])
async def test_one_statement_refills_a_place_for_which_kinds_compete(migrated_dsn, monkeypatch, options):
    async with made_bench(migrated_dsn, concurrency=2, poll_s=NEVER_S) as bench:
        gate = Gate(bench)
        gate.declare("a", "b")
        gate.declare("urgent", **options)
        await gate.add("ab", 5)
        async with working(bench.app) as worker:
            with gate:
                await gate.settles_at(2)
                await gate.add(["urgent"], 1, priority=1)
                names, fetch = [], worker._store._sql.fetch
                monkeypatch.setattr(worker._store._sql, "fetch", lambda *a, **k: names.append(a[0]) or fetch(*a, **k))
                assert await gate.next_start() == ("urgent", 1)
                assert len([name for name in names if name.startswith(("claim", "prefetch", "next_"))]) == 1


async def test_a_backlog_of_one_kind_does_not_make_another_wait_for_the_poll(migrated_dsn):
    async with made_bench(migrated_dsn, poll_s=NEVER_S) as bench:
        bench.app.job("import", limit=2)(lambda: time.sleep(0.02))
        bench.app.job("mail")(lambda: None)
        await Gate(bench).add(["import"], 3000)
        async with working(bench.app):
            await until(lambda: bench.value("SELECT kinds = '{mail}' FROM rota.waiting"), what="only mail is notified")
            await bench.ends((await bench.app.enqueue("mail")).id, within_s=SOON_S)


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("obstacle", ["rate", "lock", "paused tenant", "future"])
async def test_urgent_jobs_that_cannot_be_claimed_keep_no_place_empty(migrated_dsn, obstacle, monkeypatch):
    async with made_bench(migrated_dsn, concurrency=1, poll_s=NEVER_S) as bench:
        for kind in "abc":
            bench.app.job(kind, rate=rota.Rate(1, 3600) if obstacle == "rate" else None)(lambda: None)
        bench.app.job("plain")(lambda: bench.ran.append("plain"))
        await Gate(bench).add("abc", 3, priority=9, tenant="acme", delay_s=3600 if obstacle == "future" else None)
        await Gate(bench).add(["plain"], 20)
        if obstacle == "lock":
            await bench.conn.execute("BEGIN; SELECT FROM rota.open_jobs WHERE priority = 9 FOR UPDATE")
        elif obstacle == "paused tenant":
            await bench.app.pause(tenant="acme")
        async with working(bench.app) as worker:
            await until(lambda: len(bench.ran) == 20, what="the plain jobs", within_s=SOON_S)
            queries, query = [], worker._claimer.run
            monkeypatch.setattr(worker._claimer, "run", lambda *a, **k: queries.append(a) or query(*a, **k))
            await asyncio.sleep(0.5)
            assert len(queries) < 15, "the worker keeps asking for jobs that it cannot claim"


@pytest.mark.soak
@pytest.mark.parametrize(("backlog", "options"), [("aa", {"priority": 1}), ("ad", {"max_tries": 1})])
async def test_prefetching_neither_exceeds_the_budget_nor_keeps_it_from_other_kinds(migrated_dsn, backlog, options):
    async with made_bench(migrated_dsn, concurrency=4, poll_s=NEVER_S) as bench:
        peak = 0

        async def short(ctx):
            nonlocal peak
            peak = max(peak, sum(worker.running.values()))
            bench.ran.append(ctx.job.kind)
            await asyncio.sleep(0)

        for kind in "abcd":
            bench.app.job(kind)(short)
        async with working(bench.app) as worker:
            await Gate(bench).add(backlog, 4000)
            await until(lambda: len(bench.ran) > 500, what="a fast pace")
            await Gate(bench).add("bc", 100, **options)
            await all_done(bench, 8200, within_s=3 * NEVER_S)
        assert peak == 4
        assert set(bench.ran[-100:]) <= set(backlog)


@pytest.mark.ci
@pytest.mark.parametrize("how", ["result", "status", "coroutine"])
async def test_handlers_that_wait_for_other_jobs_lend_their_places(migrated_dsn, how):
    async with made_bench(migrated_dsn, concurrency=2) as bench:
        app, gate = bench.app, Gate(bench)

        def plain():
            job, give_up_at = app.sync.enqueue("child"), time.monotonic() + SOON_S
            while how == "status" and app.sync.status(job).result is None:
                assert time.monotonic() < give_up_at
                time.sleep(0.02)
            return app.sync.result(job, timeout_s=SOON_S)

        async def suspending():
            return await app.result(await app.enqueue("child"), timeout_s=SOON_S)

        app.job("child")(lambda: 42)
        app.job("parent")(suspending if how == "coroutine" else plain)
        gate.declare("later")
        await gate.add(["parent"], 6, priority=1)
        async with working(app):
            await all_done(bench, 12)
            with gate:
                await gate.add(["later"], 5)
                await gate.settles_at(2)


async def test_a_job_yields_its_place_to_an_urgent_job_of_another_kind(migrated_dsn):
    async with made_bench(migrated_dsn, concurrency=1) as bench:

        @bench.app.job("long")
        async def long(ctx):
            bench.ran.append("long")
            if "urgent" not in bench.ran:
                await until(lambda: ctx.should_yield, what="the request to yield", within_s=SOON_S)
                return rota.Yield()

        bench.app.job("urgent")(lambda: bench.ran.append("urgent"))
        async with working(bench.app):
            await bench.app.enqueue("long")
            await until(lambda: bench.ran, what="the long job")
            await bench.app.enqueue("urgent", priority=1)
            await all_done(bench, 2)
        assert bench.ran == ["long", "urgent", "long"]


async def add_large_jobs(bench, count, *, size):
    query = "SELECT rota.enqueue('large', to_jsonb(repeat('x', $2))) FROM generate_series(1, $1)"
    await bench.conn.execute(query, count, size)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("size", "free", "prefetch", "claimed"),
    [(2**22, 12, 0, 8), (2**22, 10, 2, 8), (2**20, 2, 9, 2), (200_000, 2, 9, 5)],
)
async def test_claims_and_prefetching_are_bounded_in_bytes(any_migrated_dsn, size, free, prefetch, claimed):
    async with made_bench(any_migrated_dsn) as bench:
        await add_large_jobs(bench, 12, size=size)
        request = ClaimRequest("large", free, 60, 3, prefetch=prefetch)
        assert len(await bench.store.claim([request], holder=Holder("here:1:aa"))) == claimed


@pytest.mark.soak
async def test_large_payloads_still_reach_a_raised_limit(migrated_dsn):
    async with made_bench(migrated_dsn, poll_s=NEVER_S) as bench:
        gate = Gate(bench)
        gate.declare("large", limit=30)
        await add_large_jobs(bench, 30, size=2**22)
        async with working(bench.app):
            with gate:
                await gate.settles_at(30, within_s=NEVER_S / 2)  # Reading 120 MiB takes seconds.
