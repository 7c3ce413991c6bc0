"""Rota behind imitations of the providers' proxies: dropped or refused startup parameters, and SQLSTATE XX000."""

import asyncio
import json

import asyncpg
import pytest

import rota
from rota.io.postgres import database, migrate
from rota.io.postgres.database import Database, Target, connect
from rota.io.postgres.direct import DirectConnection
from rota.io.postgres.job_pool import JobPool
from rota.io.postgres.upgrade import Options
from rota.queue.job import State
from rota.worker.io import completer
from tests.faults.proxy import FULL, NO_COMPUTE, Proxy
from tests.integration.programs import run_rota
from tests.integration.worker.test_worker import made_bench, until, working

TIMEOUTS = (
    "SELECT concat_ws(' ', current_setting('statement_timeout'), current_setting('lock_timeout'), "
    "current_setting('idle_in_transaction_session_timeout'))"
)
OWN = TIMEOUTS + " || ' ' || current_setting('enable_seqscan') || ' ' || current_setting('transaction_isolation')"
DONE = "SELECT count(*) = $1 FROM rota.ended_jobs WHERE state = 'done' AND tries = 1"

# Startup parameters


@pytest.mark.parametrize("like", [None, "neon", "supavisor", "rds"])
async def test_every_kind_of_connection_has_the_timeouts(dsn, psql, like):
    name = psql(dsn, "SELECT current_database()")
    psql(dsn, f"ALTER DATABASE \"{name}\" SET default_transaction_isolation = 'serializable'")
    wanted = "30s 5s 1min off read committed"
    with Proxy(dsn, like=like) as proxy:
        target = Target(proxy.dsn + "&search_path=public" * (like is None))
        pool, jobs, single = Database(target), JobPool(target, size=1), await connect(target)
        try:
            assert await single.fetchval(OWN) == (await pool.fetch(OWN))[0][0] == wanted
            assert pool.proxied == (like in ("supavisor", "rds"))
            for lend in (pool.acquire, pool.transaction):
                async with lend() as conn:
                    assert await conn.fetchval(OWN) == wanted
            for _ in range(2):  # before and after the reset
                conn = await jobs.acquire()
                assert await conn.fetchval(OWN) == "30s 5s 1min on serializable"
                async with conn.transaction(isolation="repeatable_read"):
                    assert await conn.fetchval(OWN) == "30s 5s 1min on repeatable read"
                await conn.execute("VACUUM pg_am")
                await jobs.release(conn)
        finally:
            await asyncio.gather(single.close(), pool.stop(), jobs.stop())
        direct = await asyncio.to_thread(DirectConnection, target)
        try:
            assert (await asyncio.to_thread(direct.fetch, OWN, ()))[0][0] == wanted
        finally:
            await asyncio.to_thread(direct.close)
    if like is not None:
        assert len(proxy.logins) == (4 if like == "rds" else 5), "only the first connection probes"


@pytest.mark.parametrize("like", ["supavisor", "rds"])
async def test_no_setting_stays_in_a_session_that_a_pooler_may_share(dsn, like):
    with Proxy(dsn, like=like) as proxy:
        conn = await connect(Target(proxy.dsn))
        try:
            with pytest.raises(asyncpg.DivisionByZeroError):
                await conn.execute("SELECT 1 / 0")
            await conn.execute("SELECT 1")
            changed = "SELECT name FROM pg_settings WHERE source = 'session' AND name NOT IN ($1, $2, $3)"
            per_transaction = ("transaction_isolation", "transaction_read_only", "transaction_deferrable")
            assert await asyncpg.Connection.fetch(conn, changed, *per_transaction) == []
        finally:
            await conn.close()


async def test_a_transaction_pooler_gets_no_parameters_and_keeps_no_statement(dsn):
    with Proxy(dsn, like="rds") as proxy:
        conn = await connect(Target(proxy.dsn, pooler="transaction"))
        try:
            assert await conn.fetchval(TIMEOUTS) == "30s 5s 1min"
            assert await conn.fetchval("SELECT count(*) FROM pg_prepared_statements") == 0
        finally:
            await conn.close()


async def test_neon_gets_the_users_options_too(dsn):
    with Proxy(dsn, like="neon") as proxy:
        conn = await connect(Target(proxy.dsn + "&options=-c%20search_path%3Dshop%20-c%20lock_timeout%3D0"))
        try:
            assert conn.local_settings is None
            assert await conn.fetchval(TIMEOUTS + " || current_setting('search_path')") == "30s 5s 1minshop"
        finally:
            await conn.close()


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("like", ["neon", "supavisor", "rds"])
async def test_a_locked_row_does_not_block_other_completions(dsn, like, monkeypatch):
    monkeypatch.setitem(database._SESSION_SETTINGS, "lock_timeout", "200")
    with Proxy(dsn, like=like) as proxy:
        await migrate.up(Target(proxy.dsn))
        async with made_bench(proxy.dsn, poll_s=0.05) as bench:
            started, locked = asyncio.Event(), asyncio.Event()

            @bench.app.job
            async def held() -> None:
                started.set()
                await locked.wait()

            @bench.app.job(ends_alone=True)
            async def alone() -> None: ...

            @bench.app.job
            async def free() -> None: ...

            job = await bench.app.enqueue(held)
            async with working(bench.app):
                await started.wait()
                async with bench.conn.transaction():
                    await bench.conn.execute("SELECT FROM rota.open_jobs WHERE id = $1 FOR UPDATE", job.id)
                    locked.set()
                    for kind in (alone, free):
                        assert (await bench.ends((await bench.app.enqueue(kind)).id)).state is State.DONE
                assert (await bench.ends(job.id)).state is State.DONE


async def test_an_upgrade_builds_its_indexes_behind_a_proxy(migrated_dsn, psql, monkeypatch):
    psql(migrated_dsn, "SELECT rota.enqueue('work')")
    steps = migrate.migrations("rota")
    new = migrate.Migration(len(steps) + 1, "new", 'CREATE INDEX by_tries ON "rota".open_jobs (tries);')
    monkeypatch.setattr(migrate, "migrations", lambda _schema: [*steps, new])
    lines = []
    with Proxy(migrated_dsn, like="rds") as proxy:
        assert await migrate.up(Target(proxy.dsn), Options(report=lines.append)) == [new]
    assert "index by_tries: building concurrently" in lines


def test_a_refused_parameter_of_the_user_is_reported_in_one_line(dsn, tmp_path):
    with Proxy(dsn, like="rds") as proxy:
        done = run_rota(["migrate", "up"], folder=tmp_path, environ={"ROTA_DSN": proxy.dsn + "&search_path=shop"})
    assert done.status == 2
    assert done.err.count("\n") == 1 and "the option search_path. Remove it" in done.err


# A pooler that is full or restarting


@pytest.mark.ci
@pytest.mark.parametrize(("like", "text"), [("supavisor", FULL), ("neon", NO_COMPUTE)])
async def test_steps_messages_streams_and_completions_outlast_a_pooler(migrated_dsn, like, text):
    writes = ("step", "sleep", "receive", "emit", "follow-up", "result")
    with Proxy(migrated_dsn, like=like) as proxy:
        async with made_bench(migrated_dsn) as bench, made_bench(proxy.dsn, poll_s=0.05) as behind:
            is_down = asyncio.Event()

            async def pause() -> str:
                bench.ran.append("paused")
                await is_down.wait()
                return "stepped"

            @behind.app.job(limit=100, max_tries=1)
            async def work(ctx: rota.Context, write: str) -> str:
                if write == "step":
                    return await ctx.step("step", pause)
                await pause()
                if write == "sleep":
                    await ctx.sleep("sleep", 0)
                elif write == "receive":
                    return await ctx.receive("receive", "chat", type=str)
                elif write == "emit":
                    ctx.emit("item")
                elif write == "follow-up":
                    ctx.enqueue(follow_up)
                return write

            @behind.app.job
            async def follow_up() -> None: ...

            jobs = {write: await bench.app.enqueue("work", write) for write in writes}
            await bench.app.send(jobs["receive"], "chat", "hello")
            async with working(behind.app):
                await until(lambda: len(bench.ran) == len(writes), what="all handlers run")
                proxy.go_down(text)
                await until(lambda: proxy.refusals, what="the connections are lost")
                is_down.set()
                before = proxy.refusals
                await until(lambda: proxy.refusals > before + (6 if text is FULL else 20), what="the writes fail")
                proxy.come_back()
                rows = [await bench.ends(job.id) for job in jobs.values()]
                assert [json.loads(row.result) for row in rows] == ["stepped", "sleep", "hello", *writes[3:]]
                await until(lambda: bench.value(DONE, len(writes) + 1), what="the follow-up is done")
            assert [item.value async for item in bench.app.stream(jobs["emit"])] == ["item"]


@pytest.mark.ci
async def test_a_handler_waits_for_a_connection_of_a_full_pooler(migrated_dsn):
    with Proxy(migrated_dsn, like="supavisor") as proxy:
        async with made_bench(proxy.dsn, poll_s=0.05) as bench:

            @bench.app.job(max_tries=1)
            async def work(ctx: rota.Context) -> None:
                proxy.go_down(FULL, keep_open=True)
                async with ctx.connection() as conn:
                    await conn.execute("SELECT 1")

            job = await bench.app.enqueue(work)
            async with working(bench.app):
                await until(lambda: proxy.refusals >= 3, what="the pooler refuses")
                proxy.come_back()
                assert (await bench.ends(job.id)).state is State.DONE


@pytest.mark.ci
async def test_migrate_up_waits_for_a_pooler(dsn):
    with Proxy(dsn, like="neon") as proxy:
        proxy.go_down(NO_COMPUTE)
        with pytest.raises(rota.DatabaseAway, match=NO_COMPUTE):
            await migrate.up(Target(proxy.dsn))
        assert await migrate.up(Target(proxy.dsn), Options(report=lambda _: proxy.come_back()), wait_s=60)


# An error that lasts, but is not about data

REFUSE = """
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE data_corrupted; END';
CREATE TRIGGER refuse BEFORE INSERT ON rota.{table} FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION refuse()
"""


@pytest.mark.ci
@pytest.mark.parametrize(
    ("table", "column", "event"),
    [("ended_jobs", "id", "ends of jobs"), ("steps", "job_id", "a step"), ("stream_items", "job_id", "stream items")],
)
async def test_a_refused_write_is_logged_and_kept_and_blocks_no_other(migrated_dsn, caplog, table, column, event):
    async with made_bench(migrated_dsn) as bench:

        @bench.app.job(max_tries=1)
        async def work(ctx: rota.Context) -> int:
            ctx.emit("item")
            return await ctx.step("one", lambda: 1)

        jobs = await bench.app.enqueue_many([bench.app.new(work) for _ in range(30)])
        await bench.conn.execute(REFUSE.format(table=table, condition=f"NEW.{column} = '{jobs[3].id}'"))
        async with working(bench.app):
            await until(lambda: bench.value(DONE, 29), what="the others are done")
            await until(lambda: f"{event} could not be written; trying again" in caplog.text, what="it is logged")
            assert (await bench.row(jobs[3].id)).state is State.LEASED
            await bench.conn.execute("DROP FUNCTION refuse CASCADE")
            await until(lambda: bench.value(DONE, 30), what="it is written")


async def test_a_worker_stops_claiming_while_many_completions_are_refused(migrated_dsn, monkeypatch):
    monkeypatch.setattr(completer, "REFUSED_MAX", 2)
    async with made_bench(migrated_dsn, poll_s=0.05) as bench:

        @bench.app.job
        async def work() -> None: ...

        await bench.conn.execute(REFUSE.format(table="ended_jobs", condition="true"))
        await bench.app.enqueue_many([bench.app.new(work) for _ in range(2)])
        async with working(bench.app) as worker:
            await until(lambda: worker._completer._refused == 2, what="both are refused")
            later = await bench.app.enqueue(work)
            await asyncio.sleep(0.3)
            assert (await bench.row(later.id)).state is State.QUEUED
            await bench.conn.execute("DROP FUNCTION refuse CASCADE")
            await until(lambda: bench.value(DONE, 3), what="all are written")
