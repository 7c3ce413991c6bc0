"""Chunk claims on PostgreSQL, and in a real worker. It polls only once a minute, so a missed wake-up fails the test."""

import asyncio
import json
from datetime import UTC, datetime

import pytest

from rota.queue.claims.claim_cursor import ClaimCursor
from rota.queue.job import ClaimRequest, Conditions, NewJob, Release, State
from rota.queue.limits import Chunking, Limits, Rate
from rota.queue.monitor.blockers import blockers_of
from rota.queue.monitor.io.backlogs import read_backlogs
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.overview import JobCount
from rota.queue.monitor.summary import ServerSummary
from rota.worker.claiming.events import Claim
from rota.worker.claiming.io.claimer import Claimer
from tests.conformance.queues import HOLDER
from tests.integration.worker.test_concurrency import all_done
from tests.integration.worker.test_worker import NEVER_S, is_subscribed, made_bench, until, working

LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


def jobs(items, kind="work", queue=None, **options):
    conditions = queue and Conditions(queue=queue)
    return [NewJob(kind, json.dumps({"item": item}), conditions=conditions, **options) for item in items]


def request(*, free=10, size=3, wait_s=3600.0, **options):
    return ClaimRequest("work", free, 600, 3, **options, chunking=Chunking(size, wait_s))


def sizes(reply):
    return [len(job._chunk) for job in reply.jobs]


def declare(bench, name="work", **options):
    async def work(items: list[str]) -> None:
        bench.ran.append("".join(items))

    bench.app.chunk_task(name=name, **options)(work)


@pytest.fixture
async def bench(migrated_dsn):
    async with made_bench(migrated_dsn, poll_s=NEVER_S) as bench:
        yield bench


async def test_claim_beside_another_leaves_a_torn_chunk_and_skips_a_locked_one(bench):
    first, *_ = await bench.store.enqueue_many(jobs("abc"))
    assert sizes(await bench.store.claim_chunks(request(size=4), holder=HOLDER)) == []
    assert await bench.conn.fetchval("SELECT count(*) FROM rota.open_jobs WHERE xmax::text <> '0'") == 0
    async with bench.conn.transaction():
        await bench.conn.execute("SELECT FROM rota.open_jobs WHERE payload ->> 'item' = 'b' FOR UPDATE")
        reply = await bench.store.claim_chunks(request(), holder=HOLDER)
        assert reply.jobs == []
        assert 0 < reply.ripens_in_s < 1

        await bench.conn.execute("SELECT FROM rota.open_jobs FOR UPDATE")
        await bench.store.enqueue_many(jobs("xyz", tenant="other"))
        (other,) = (await bench.store.claim_chunks(request(), holder=HOLDER)).jobs
        assert other.tenant == "other"
    assert [job.id for job in (await bench.store.claim_chunks(request(), holder=HOLDER)).jobs] == [first.id]


async def test_claim_starts_at_its_cursors(bench):
    for priority in (2, 1, 0):
        await bench.store.enqueue_many(jobs("ab", priority=priority, run_after=LONG_AGO))
    await bench.store.enqueue_many(jobs("c", priority=2))
    marks = [ClaimCursor("work", priority, age_s=3600.0) for priority in (0, 2)]
    reply = await bench.store.claim_chunks(request(size=2, wait_s=0), holder=HOLDER, marks=marks)
    assert [[job.priority for job in first._chunk] for first in reply.jobs] == [[2, 1], [1]]


async def test_cursors_leave_no_waiting_or_returned_job_behind(bench):
    claimer = Claimer(bench.store, holder=HOLDER)

    async def take():
        return await claimer.run(Claim([request(size=2, wait_s=1e9)]))

    await bench.store.enqueue_many(jobs("a", run_after=LONG_AGO) + jobs("xy", tenant="other", run_after=LONG_AGO))
    assert [job.tenant for job in await take()] == ["other"]
    await bench.store.enqueue_many(jobs("b"))
    (first,) = await take()
    await bench.store.release([Release(job.lease) for job in first._chunk])
    claimer.returned(["work"])
    assert [job.id for job in await take()] == [first.id]


async def test_claims_and_splits_with_limits_take_turns(bench):
    await bench.store.enqueue_many(jobs("abc"))
    rate = Rate(1, 3600)
    waiting = "SELECT count(*) = 3 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
    async with asyncio.TaskGroup() as tasks, bench.conn.transaction():
        await bench.conn.execute("SELECT rota.take_start('work', 1, 3600, NULL)")
        split = tasks.create_task(bench.store.take_start("work", rate))
        by_rate, _ = [
            tasks.create_task(bench.store.claim_chunks(request(limits=limits), holder=HOLDER))
            for limits in (Limits(rate=rate), Limits(fleet=0))
        ]
        await until(lambda: bench.value(waiting), what="all three wait for the lock")
    assert (split.result(), by_rate.result().jobs) == (False, [])


@pytest.mark.ci
async def test_claim_is_bounded_in_bytes(bench):
    await bench.store.enqueue_many(jobs("abcd"))
    await bench.conn.execute("UPDATE rota.open_jobs SET payload = to_jsonb(repeat('x', 17000000))")
    reply = await bench.store.claim_chunks(request(), holder=HOLDER)
    assert (sizes(reply), reply.is_cut_short) == ([2], True)


@pytest.mark.parametrize("concurrency", [1, pytest.param(None, marks=pytest.mark.ci)])
async def test_worker_starts_each_chunk_when_it_is_full_or_has_waited(migrated_dsn, concurrency):
    async with made_bench(migrated_dsn, poll_s=NEVER_S, concurrency=concurrency) as bench:
        declare(bench, size=3, wait_s=3600)
        declare(bench, "soon", size=3, wait_s=0.2)

        @bench.app.task(name="plain")
        async def plain(item: str) -> None:
            bench.ran.append(item)

        await bench.store.enqueue_many(jobs("abcd", priority=9) + jobs("pq", "plain"))
        async with working(bench.app):
            await all_done(bench, 5)
            await until(lambda: is_subscribed(bench), what="the worker is subscribed")
            await bench.store.enqueue_many(jobs("xy", "soon"))
            await all_done(bench, 7)
            await bench.store.enqueue_many(jobs("ef"))
            await all_done(bench, 10)
    assert sorted(bench.ran) == ["abc", "def", "p", "q", "xy"]


async def test_worker_fills_more_slots_than_one_claim_can(bench):
    @bench.app.chunk_task(name="work", size=1000, limit=2)
    async def work(items: list[str]) -> None:
        bench.ran.append(len(items))
        await until(lambda: len(bench.ran) == 2, what="both calls run")

    await bench.store.enqueue_many(jobs("x" * 1001, run_after=LONG_AGO))
    async with working(bench.app):
        await all_done(bench, 1001)
    assert sorted(bench.ran) == [1, 1000]


async def test_queues_take_turns_after_the_urgent_jobs(bench):
    declare(bench, size=2, wait_s=0, limit=1)
    await bench.store.enqueue_many(jobs("d" * 6) + jobs("m" * 6, queue="mail") + jobs("z" * 6, queue="zip"))
    await bench.store.enqueue_many(jobs("uu", priority=-1))
    async with working(bench.app):
        await all_done(bench, 20)
    assert bench.ran == ["dd", "mm", "zz"] * 3 + ["uu"]


async def test_burst_does_not_wait_for_more_jobs(bench):
    declare(bench, size=3, wait_s=3600)
    await bench.store.enqueue_many(jobs("abcd"))
    worker = bench.app.worker()
    worker._set_burst(True)
    async with asyncio.timeout(60):
        await worker.run()
    assert sorted(bench.ran) == ["abc", "d"]


async def test_why_and_demand_count_calls(bench):
    async def blockers(job):
        facts = await MonitorQueries(bench.store.database).facts(await bench.row(job.id))
        return {one.code: one.words for one in blockers_of(facts)}

    async def demand():
        return await bench.value("SELECT rota.demand()")

    declare(bench, size=3, wait_s=3600, limit=2, fleet_limit=6, tenant_limit=2)
    async with working(bench.app):
        await until(lambda: is_subscribed(bench), what="the worker is subscribed")
        (server,) = await until(bench.store.servers, what="the worker registers")
        await bench.conn.execute("CREATE TEMPORARY TABLE seen AS TABLE rota.servers")
    await bench.conn.execute("DELETE FROM rota.servers; INSERT INTO rota.servers TABLE seen")
    assert ServerSummary("", "", server.kinds, {}, False, 0, chunk_sizes=server.chunk_sizes).room == {"work": 6}

    *_, last = await bench.store.enqueue_many(jobs("x" * 10, tenant="a"))
    waiting, _ = await bench.store.enqueue_many(jobs("xy", tenant="b"))
    await bench.store.enqueue_many(jobs("x", tenant="c"))
    assert await demand() == 2 + 1 + 1
    assert (await blockers(waiting))["chunk"].startswith("It waits for more jobs to share its call: 2 of 3 are due.")

    for expected in (["turn"], ["server_limit", "tenant_limit", "turn"]):
        await bench.store.claim_chunks(request(free=1, limits=Limits(fleet=6, tenant=2)), holder=server.holder)
        assert (list(await blockers(last)), await demand()) == (expected, 4)
    assert await bench.value("SELECT rota.workers_needed()") == 2
    assert len(await bench.value("SELECT rota.stalled_labels('work', NULL, now())")) == 1
    backlogs = await read_backlogs(bench.store.database, [JobCount("work", State.QUEUED, 7, due=7)], [server], [])
    assert [(one.running, one.chunk_size) for one in backlogs] == [(2, 3)] * 2

    await bench.store.enqueue_many(jobs("x" * 30, tenant="a", priority=1) + jobs("xxxx", queue="mail"))
    assert await demand() == 6
    assert await bench.value("SELECT rota.demand(role => 'default')") == 4
    await bench.conn.execute("SELECT rota.enqueue('work', tenant => 'a', priority => 1) FROM generate_series(1, 1020)")
    assert await demand() >= 5


async def test_demand_counts_the_chunks_of_each_tenant_and_named_queue(bench):
    async def demand(arguments=""):
        return await bench.value(f"SELECT rota.demand({arguments})")

    declare(bench, size=3, tenant_limit=2)
    async with working(bench.app):
        await until(bench.store.servers, what="the worker registers")

    for tenant in (None, "a", "b"):
        await bench.store.enqueue_many(jobs("x", queue="mail", tenant=tenant))
    assert (await demand(), await demand("role => 'mail'"), await demand("cap => 2")) == (3, 3, 2)

    await bench.store.enqueue_many(jobs("x", queue="zip", tenant="a"))
    assert (await demand(), await demand("role => 'zip'")) == (4, 1), "each queue may have its own workers"

    await bench.store.enqueue_many(jobs("xxx", queue="mail", tenant="a") + jobs("xxx", queue="mail"))
    assert await demand() == 2 + 2 + 1, "the tenant's limit covers both queues"

    for free in (1, 10):
        await bench.store.claim_chunks(request(free=free, wait_s=0, limits=Limits(tenant=2)), holder=HOLDER)
        assert await demand() == 5
    assert await bench.value("SELECT count(DISTINCT chunk_id) FROM rota.open_jobs") == 5
