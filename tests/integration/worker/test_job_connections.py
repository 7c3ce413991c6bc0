"""`ctx.connection()` on real workers: its limits, what it leaves behind, and that it cannot starve the worker."""

import asyncio
import contextlib
import json

import asyncpg
import pytest

import rota
from rota.io.postgres import job_pool
from rota.io.postgres.database import Target
from rota.settings import Settings
from rota.testing import in_memory
from rota.worker.io.execution.job_run import Stopped
from tests.integration.worker import connection_program
from tests.poolers import pgbouncer

pytestmark = pytest.mark.ci

WAIT_S = 60.0
LIMITS = (
    "SELECT current_setting('statement_timeout'), current_setting('lock_timeout'), "
    "current_setting('idle_in_transaction_session_timeout'), current_setting('enable_seqscan')"
)
EXPECTED = ["30s", "5s", "1min", "on"]
SLEEPING = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
LENT = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'rota job'"


@pytest.fixture
async def db(migrated_dsn):
    conn = await asyncpg.connect(migrated_dsn)
    await conn.execute("CREATE TABLE data (what text)")
    yield conn
    await conn.close()


@pytest.fixture
def app(migrated_dsn, db):
    return rota.App(settings=Settings(dsn=migrated_dsn, poll_s=0.1, stop_grace_s=0, job_pool_size=2, max_tries=1))


@contextlib.asynccontextmanager
async def working(app):
    worker = app.worker()
    run = asyncio.create_task(worker.run())
    try:
        yield
    finally:
        worker.stop()
        await asyncio.wait_for(run, WAIT_S)
        await app.stop()


async def result(app, kind, payload=None):
    return await app.result(await app.enqueue(kind, payload), timeout_s=WAIT_S)


async def until(db, query, expected):
    async with asyncio.timeout(20):
        while await db.fetchval(query) != expected:
            await asyncio.sleep(0.02)


async def data(db):
    return [row["what"] for row in await db.fetch("TABLE data")]


async def test_a_connection_has_the_timeouts_and_is_opened_on_demand(app, db):
    @app.job
    async def limits(ctx):
        before = await db.fetchval(f"SELECT count(*) {LENT}")
        async with ctx.connection() as conn:
            return [before, *await conn.fetchrow(LIMITS)]

    async with working(app):
        assert await result(app, limits) == [0, *EXPECTED]
    await until(db, f"SELECT count(*) {LENT}", 0)


async def test_jobs_and_the_success_commit_with_the_handlers_data(app, db):
    @app.job
    async def write(ctx, fail: bool):
        async with ctx.connection() as conn, ctx.finish_with(conn, result="kept"):
            await conn.execute("INSERT INTO data VALUES ($1)", str(fail))
            await app.enqueue("other", conn=conn)
            await app.enqueue_many([app.new("other", number) for number in range(2000)], conn=conn)
            assert not fail

    async with working(app):
        with pytest.raises(rota.JobFailed):
            await result(app, write, True)
        assert [await result(app, write, False) for _ in range(2)] == ["kept", "kept"]
    assert await data(db) == ["False", "False"]
    assert await db.fetchval("SELECT count(*) FROM rota.jobs WHERE kind = 'other'") == 4002


async def test_a_full_pool_fails_the_waiting_try_and_does_not_block_the_worker(app, db, monkeypatch):
    holding, done = asyncio.Semaphore(0), asyncio.Event()

    @app.job(limit=2, lease_s=30, heartbeat_s=0.5)
    async def hold(ctx):
        async with ctx.connection():
            holding.release()
            while not done.is_set():
                ctx.progress(0.5)
                await asyncio.sleep(0.05)

    @app.job(max_tries=2, retry=rota.Fixed(3600))
    def starve(ctx):
        with ctx.connection() as conn:
            return conn.fetchval("SELECT 7")

    @app.job(ends_alone=True)
    async def plain(ctx):
        return "ran"

    async with working(app):
        await app.enqueue_many([app.new(hold), app.new(hold)])
        for _ in range(2):
            await asyncio.wait_for(holding.acquire(), WAIT_S)
        monkeypatch.setattr(job_pool, "WAIT_S", 0.2)
        starved = await app.enqueue(starve)
        assert await result(app, plain) == "ran"
        await until(db, "SELECT count(*) FROM rota.jobs WHERE kind = 'hold' AND progress IS NOT NULL", 2)
        await until(db, "SELECT count(last_error) FROM rota.jobs WHERE kind = 'starve' AND state = 'queued'", 1)
        error = await db.fetchval("SELECT last_error FROM rota.jobs WHERE kind = 'starve'")
        assert error.startswith("PoolTimeout: No database connection became free within 0.2 s: jobs")
        monkeypatch.undo()
        done.set()
        await app.move(starved.id, delay_s=0)
        assert await app.result(starved, timeout_s=WAIT_S) == 7


async def test_a_job_waits_for_as_long_as_connections_are_returned(app, monkeypatch):
    @app.job
    async def crowd(ctx):
        async def use():
            async with ctx.connection():
                await asyncio.sleep(0.1)

        await asyncio.gather(use(), use())
        monkeypatch.setattr(job_pool, "WAIT_S", 2)
        return len(await asyncio.gather(*(use() for _ in range(50))))

    async with working(app):
        assert await result(app, crowd) == 50


async def test_session_state_does_not_reach_the_next_handler(app, db):
    state = (
        "SELECT pg_backend_pid(), current_user::text, current_setting('search_path'), to_regclass('scratch')::text, "
        "(SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()), "
        "current_setting('statement_timeout')"
    )

    @app.job
    async def litter(ctx):
        async with ctx.connection() as conn:
            before = list(await conn.fetchrow(state))
            await conn.execute(
                "CREATE TEMP TABLE scratch (); SELECT pg_advisory_lock(1); SET search_path = nowhere; "
                "SET statement_timeout = 0; SET ROLE pg_monitor"
            )
        with pytest.raises(asyncpg.InterfaceError, match="released"):
            await conn.execute("SELECT 1")
        async with ctx.connection() as conn:
            assert list(await conn.fetchrow(state)) == before
            await conn.set_type_codec("jsonb", schema="pg_catalog", encoder=json.dumps, decoder=json.loads)
        async with ctx.connection() as conn:
            return await conn.fetchval("SELECT '[1]'::jsonb")

    async with working(app):
        assert await result(app, litter) == "[1]"


async def test_a_transaction_that_is_left_open_is_rolled_back_and_fails_the_try(app, db):
    @app.job
    async def forget(ctx):
        async with ctx.connection() as conn:
            await conn.execute("BEGIN; INSERT INTO data VALUES ('lost')")

    async with working(app):
        with pytest.raises(rota.JobFailed, match="ended inside a transaction, which was rolled back"):
            await result(app, forget)
        await until(db, f"SELECT count(*) {LENT} AND state <> 'idle'", 0)
    assert await data(db) == []


@pytest.mark.parametrize("how", ["dies", "dies while idle", "times out", "is never returned", "is read-only"])
async def test_the_pool_recovers_from_a_connection_that(app, db, how):
    kept = []

    @app.job
    async def spoil(ctx):
        if how == "is never returned":
            kept.append(ctx.connection())
            await kept[-1].__aenter__()
            return
        async with ctx.connection() as conn:
            if how == "dies":
                await conn.execute("SELECT pg_terminate_backend(pg_backend_pid())")
            elif how == "times out":
                await conn.execute("SET statement_timeout = 20")
                await conn.execute("SELECT pg_sleep(29)")
            elif how == "is read-only":
                await conn.execute("SET default_transaction_read_only = on")
                await conn.execute("INSERT INTO data VALUES ('no')")
        await db.execute(f"SELECT pg_terminate_backend(pid, 20000) {LENT}")

    @app.job
    async def both(ctx):
        async with ctx.connection() as first, ctx.connection() as second:
            return [*await first.fetchrow(LIMITS), *await second.fetchrow(LIMITS)]

    error = {"dies": "connection", "times out": "statement timeout", "is read-only": "read-only"}.get(how)
    async with working(app):
        with pytest.raises(rota.JobFailed, match=error) if error else contextlib.nullcontext():
            await result(app, spoil)
        assert await result(app, both) == EXPECTED * 2


@pytest.mark.parametrize("why", ["cancelled", "stalled"])
async def test_stopping_a_coroutine_cancels_its_statement(app, db, why):
    @app.job(lease_s=3 if why == "stalled" else 300)
    async def sleep(ctx):
        async with ctx.connection() as conn, conn.transaction():
            await conn.execute("INSERT INTO data VALUES ('unfinished')")
            await conn.execute("SELECT pg_sleep(29)")

    async with working(app):
        job = await app.enqueue(sleep)
        if why == "cancelled":
            await until(db, SLEEPING, 1)
            await app.cancel(job.id)
        with pytest.raises(rota.JobEnded, match="Cancelled" if why == "cancelled" else "no progress|lease ran out"):
            await app.result(job, timeout_s=20)
        await until(db, f"SELECT count(*) {LENT} AND state <> 'idle'", 0)
    assert await data(db) == []


async def test_a_handler_that_is_stopped_just_as_it_gets_a_connection_does_not_keep_it(migrated_dsn):
    pool = job_pool.JobPool(Target(migrated_dsn), size=1)
    held, waiting = await pool.acquire(), pool.acquire()
    awaited = waiting.send(None)
    await pool.release(held)
    await asyncio.wait({awaited})
    with pytest.raises(Stopped):
        waiting.throw(Stopped())
    await pool.release(await pool.acquire())
    await pool.stop()


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_a_plain_function_gets_a_blocking_connection(app, db, isolation):
    app.job(isolation=isolation)(connection_program.write)
    app.job(isolation=isolation)(connection_program.sleep)
    async with working(app):
        assert await result(app, "write", "kept") == ["5s", 3]
        assert [row[0] for row in await db.fetch("SELECT payload FROM rota.jobs WHERE kind = 'other'")] == [
            '"kept"'
        ] * 2

        job = await app.enqueue("sleep")
        await until(db, SLEEPING, 1)
        await app.cancel(job.id)
        with pytest.raises(rota.JobCancelled):
            await app.result(job, timeout_s=20)
    assert await data(db) == ["kept", "kept", "kept", "cleaned up"]


async def test_a_coroutine_may_block_only_in_another_thread(app):
    @app.job
    async def block(ctx, in_thread: bool):
        def query():
            with ctx.connection() as conn:
                return conn.fetchval("SELECT 7")

        return await asyncio.to_thread(query) if in_thread else query()

    async with working(app):
        assert await result(app, block, True) == 7
        with pytest.raises(rota.JobFailed, match=r"Use `async with ctx.connection\(\)`"):
            await result(app, block, False)


async def test_the_timeouts_hold_behind_pgbouncer(migrated_dsn, db, tmp_path):
    with pgbouncer(migrated_dsn, tmp_path / "pooler", connections=2) as dsn:
        app = rota.App(settings=Settings(dsn=dsn, pooler="transaction", poll_s=0.1, max_tries=1))
        app.job(connection_program.write)

        @app.job
        async def limits(ctx):
            async with ctx.connection() as conn:
                found = [await conn.fetchrow(LIMITS)]
                async with conn.transaction(isolation="serializable"):
                    found += await conn.fetch(LIMITS)
                await conn.execute("-- by hand\nbegin")
                found.append(await conn.fetchrow(LIMITS))
                await conn.execute("COMMIT")
                await conn.execute("VACUUM data")
                await conn.execute("INSERT INTO data VALUES (current_setting($1))", "statement_timeout")
            return [list(row) for row in found]

        async with working(app):
            assert await result(app, limits) == [EXPECTED] * 3
            assert await data(db) == ["30s"]
            assert await result(app, "write", "kept") == ["5s", 4]


async def test_the_in_memory_queue_connects_only_to_the_database_that_the_test_names(app, db, migrated_dsn):
    @app.job
    async def count(ctx):
        async with ctx.connection() as conn:
            return await conn.fetchval("SELECT count(*) FROM data")

    @app.job
    def insert(ctx):
        with ctx.connection() as conn, ctx.finish_with(conn, result="written"):
            conn.execute("INSERT INTO data VALUES ('row')")

    with in_memory(app) as queue, pytest.raises(AssertionError, match=r"in_memory\(app, dsn=…\)"):
        await queue.run_one(insert)
    with in_memory(app, dsn=migrated_dsn) as queue:
        assert (await queue.run_one(insert)).result == "written"
        assert (await queue.run_one(count)).result == 1
        assert queue.sync.run_one(count).result == 1
    await until(db, f"SELECT count(*) {LENT}", 0)
