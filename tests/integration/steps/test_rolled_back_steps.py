"""A step without `conn=` whose changes the handler rolls back is neither skipped nor repeated."""

import asyncio
import json
import sys
from contextlib import asynccontextmanager
from functools import partial

import asyncpg
import psycopg
import pytest
import sqlalchemy
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import rota
from rota.testing import in_memory
from tests.integration.contrib.django_project import environment
from tests.integration.programs import run
from tests.integration.steps import interrupted_program as program
from tests.integration.worker.test_worker import bench, working

pytestmark = pytest.mark.ci

__all__ = ["bench"]  # a fixture

BOOK = "INSERT INTO ledger VALUES (1)"
RETRY = rota.Fixed(0.01)


class Entry(orm.declarative_base()):
    __tablename__ = "ledger"
    cents = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)


class Repository:
    def __init__(self, conn):
        self.conn = conn

    async def book(self):
        await self.conn.execute(BOOK)


@pytest.fixture(autouse=True)
def ledger(migrated_dsn):
    with psycopg.connect(migrated_dsn) as conn:
        conn.execute("CREATE TABLE ledger (cents integer)")


@asynccontextmanager
async def lent(ctx, dsn):
    async with ctx.connection() as conn, conn.transaction():
        hidden = [conn]
        yield (lambda: hidden[0].execute(BOOK),)


@asynccontextmanager
async def attribute_of_self(ctx, dsn):
    conn = await asyncpg.connect(dsn)
    try:
        async with conn.transaction():
            yield (Repository(conn).book,)
    finally:
        await conn.close()


@asynccontextmanager
async def psycopg_argument(ctx, dsn):
    async def book(conn):
        await conn.execute(BOOK)

    async with await psycopg.AsyncConnection.connect(dsn) as conn:
        yield book, conn


@asynccontextmanager
async def psycopg_closure_in_a_thread(ctx, dsn):
    with psycopg.connect(dsn) as conn:
        yield (lambda: conn.execute(BOOK).rowcount,)


@asynccontextmanager
async def unflushed_session(ctx, dsn):
    engine = create_async_engine("postgresql+asyncpg://", async_creator=partial(asyncpg.connect, dsn))
    try:
        async with AsyncSession(engine) as session, session.begin():
            yield (partial(session.add, Entry(cents=1)),)
    finally:
        await engine.dispose()


TRANSACTIONS = [lent, attribute_of_self, psycopg_argument, psycopg_closure_in_a_thread, unflushed_session]


async def outcome(bench, job):
    """Returns the state of a job that has ended, the number of booked rows, and its error."""
    row = await bench.ends(job.id)
    return row.state, await bench.value("SELECT count(*) FROM ledger"), row.last_error


def names_the_step(error):
    return error.startswith("StepError: Step 'book' wrote in a transaction") and "conn=conn" in error


@pytest.mark.matrix
@pytest.mark.parametrize("transaction", TRANSACTIONS)
async def test_a_sleep_in_the_transaction_fails_the_job_until_the_step_is_cleared(bench, migrated_dsn, transaction):
    @bench.app.job
    async def flow(ctx):
        async with transaction(ctx, migrated_dsn) as call:
            await ctx.step("book", *call)
            await ctx.step("other", bench.ran.append, "other")
            if not is_fixed:
                await ctx.sleep("nap", 0.2)
        await ctx.sleep("after the commit", 0.05)

    is_fixed = False
    async with working(bench.app):
        job = await bench.app.enqueue(flow)
        state, rows, error = await outcome(bench, job)
        assert (state, rows) == ("failed", 0) and names_the_step(error), error
        is_fixed = True
        await bench.store.retry(job.id)
        state, rows, error = await outcome(bench, job)
        assert (state, rows, bench.ran) == ("failed", 0, ["other"]) and names_the_step(error), error
        await bench.store.retry(job.id, from_step="book")
        assert (await outcome(bench, job))[:2] == ("done", 1)
    assert await bench.value("SELECT count(xact_id) FROM rota.steps") == 0


@pytest.mark.parametrize("ending", ["exception", "caught", "return", "finish_with", "snooze", "step retry", "fail"])
async def test_other_rollbacks_fail_the_job_too(bench, ending):
    @bench.app.job(retry=RETRY)
    async def flow(ctx):
        try:
            async with lent(ctx, None) as call:
                await ctx.step("book", *call)
                if ending == "step retry":
                    await ctx.step("parse", int, "one")
                errors = {"snooze": rota.Snooze(0), "fail": rota.Fail("no"), "exception": OSError()}
                raise errors.get(ending, KeyError())
        except KeyError:
            if ending == "caught":
                await ctx.sleep("nap", 0.2)
            elif ending == "finish_with":
                async with ctx.connection() as conn:
                    await ctx.finish_with(conn)

    async with working(bench.app):
        job = await bench.app.enqueue(flow)
        state, rows, error = await outcome(bench, job)
    assert (state, rows) == ("failed", 0) and (error == "no" if ending == "fail" else names_the_step(error)), error
    assert (await bench.store.steps.load(job.id)).steps[0].error_class == "LostWrite"


@pytest.mark.matrix
@pytest.mark.parametrize("has_written", [False, True])
async def test_a_step_that_writes_nothing_in_the_transaction_stays_recorded(bench, has_written):
    @bench.app.job
    async def flow(ctx):
        async with ctx.connection() as conn, conn.transaction():
            if has_written:
                await conn.execute(BOOK)
            await ctx.step("count", conn.fetchval, "SELECT count(*) FROM ledger")
            await ctx.step("call", bench.ran.append, "call")
            await ctx.sleep("nap", 0.2)

    async with working(bench.app):
        assert await outcome(bench, await bench.app.enqueue(flow)) == ("done", has_written, None)
    assert bench.ran == ["call"]


@pytest.mark.matrix
@pytest.mark.parametrize("commits", [False, True])
async def test_concurrent_steps_share_a_connection(bench, commits):
    @bench.app.job
    async def flow(ctx):
        async def book(conn):
            async with lock:
                await conn.execute(BOOK)

        lock = asyncio.Lock()
        async with ctx.connection() as conn, conn.transaction():
            await asyncio.gather(*(ctx.step(name, book, conn) for name in ("book", "b", "c")))
            if not commits:
                await ctx.sleep("inside", 0.2)
        await ctx.sleep("nap", 0.05)

    async with working(bench.app):
        job = await bench.app.enqueue(flow)
        assert (await outcome(bench, job))[:2] == (("done", 3) if commits else ("failed", 0))
    steps = (await bench.store.steps.load(job.id)).steps[:3]
    assert {(step.state, step.error_class) for step in steps} == {("done", None if commits else "LostWrite")}


@pytest.mark.matrix
@pytest.mark.parametrize("isolation", ["thread", "process"])
async def test_a_plain_handler_gets_the_error(bench, isolation):
    bench.app.job("flow", isolation=isolation)(program.writes_and_sleeps)
    async with working(bench.app):
        state, rows, error = await outcome(bench, await bench.app.enqueue("flow", ""))
    assert (state, rows) == ("failed", 0) and names_the_step(error), error


async def test_a_step_whose_changes_are_lost_with_a_crash_is_not_repeated(bench):
    bench.app.job("flow", isolation="process", retry=RETRY)(program.writes_and_sleeps)
    async with working(bench.app):
        state, rows, error = await outcome(bench, await bench.app.enqueue("flow", "once"))
    assert (state, rows) == ("failed", 0) and names_the_step(error), error


@pytest.mark.matrix
@pytest.mark.parametrize(
    ("before", "statement"),
    [
        ("COMMIT", "SELECT * FROM ledger FOR UPDATE"),
        ("COMMIT", "SELECT pg_current_xact_id(), nextval('numbers'), pg_advisory_xact_lock(1)"),
        ("COMMIT", "CREATE TEMPORARY TABLE scratch AS SELECT 1"),
        ("SELECT 1", "SELECT * FROM ledger FOR SHARE; UPDATE ledger SET cents = 2 WHERE false"),
        ("SELECT 1", "LOCK ledger"),
        (BOOK, "SELECT * FROM ledger FOR UPDATE"),
    ],
)
async def test_a_lock_is_not_a_write(bench, migrated_dsn, before, statement):
    def charge(conn):
        conn.execute(statement)
        bench.ran.append("charge")

    @bench.app.job
    def flow(ctx):
        with psycopg.connect(migrated_dsn) as conn:
            conn.execute(f"CREATE SEQUENCE IF NOT EXISTS numbers; {BOOK}; COMMIT")
            conn.execute(before)
            ctx.step("charge", charge, conn)
            ctx.sleep("nap", 0.05)

    async with working(bench.app):
        state, _, error = await outcome(bench, await bench.app.enqueue(flow))
    assert (state, error, bench.ran) == ("done", None, ["charge"])


async def test_a_transaction_that_stays_open_is_not_trusted(bench, migrated_dsn, monkeypatch):
    monkeypatch.setattr("rota.steps.io.transactions.LOST_RUN_S", 0.1)

    @bench.app.job
    async def flow(ctx):
        await ctx.step("book", lambda: conn.execute(BOOK).rowcount)
        await ctx.sleep("nap", 0.2)

    with psycopg.connect(migrated_dsn) as conn:
        async with working(bench.app):
            state, _, error = await outcome(bench, await bench.app.enqueue(flow))
    assert state == "failed" and names_the_step(error) and "left open" in error


@pytest.mark.parametrize("replay_steps", [False, True])
@pytest.mark.parametrize("commits", [False, True])
async def test_the_test_queue_finds_it(migrated_dsn, psql, commits, replay_steps):
    app = rota.App()

    @app.job
    async def flow(ctx):
        async with lent(ctx, None) as call:
            await ctx.step("book", *call)
            if not commits:
                await ctx.sleep("inside", 60)
        await ctx.sleep("nap", 60)

    with in_memory(app, dsn=migrated_dsn, replay_steps=replay_steps) as queue:
        await app.enqueue(flow)
        last = (await queue.drain(for_s=600))[-1]
    assert last.state == "done" if commits else names_the_step(last.reason)
    assert psql(migrated_dsn, "SELECT count(*) FROM ledger") == str(int(commits))


DJANGO_PROGRAM = """
import asyncio, json, os
import django
from django.conf import settings
from django.db import connection, transaction
import rota
from rota.testing import in_memory

settings.configure(DATABASES={
    "default": {"ENGINE": "django.db.backends.postgresql", **json.loads(os.environ["SHOP_DATABASE"])}})
django.setup()
app = rota.App()

def book():
    with connection.cursor() as cursor:
        cursor.execute("INSERT INTO ledger VALUES (1)")

@app.task
@transaction.atomic
def decorated():
    rota.current().step_sync("book", book)
    rota.current().sleep_sync("nap", 0.2)

@app.task
def savepoint():
    with transaction.atomic():
        try:
            with transaction.atomic():
                rota.current().step_sync("book", book)
                raise KeyError
        except KeyError:
            pass
    rota.current().sleep_sync("nap", 0.2)

@app.task
def commits():
    with transaction.atomic():
        rota.current().step_sync("book", book)
    with transaction.atomic():
        rota.current().step_sync("read", lambda: connection.cursor().execute("SELECT 1") and None)
        rota.current().sleep_sync("nap", 0.2)

TASKS = (decorated, savepoint, commits)

async def outcome(job):
    try:
        return await app.result(job, timeout_s=60)
    except rota.JobFailed as failure:
        return "Step 'book' wrote in a transaction" in str(failure)

async def main():
    async with app:
        worker = app.worker()
        running = asyncio.ensure_future(worker.run())
        print(json.dumps([await outcome(await app.enqueue(task.new())) for task in TASKS]))
        worker.stop()
        await running

asyncio.run(main())
with in_memory(app) as queue:
    for task in TASKS:
        task.enqueue()
        print(queue.sync.drain(for_s=60)[-1].state)
"""


def test_django_atomic_blocks(migrated_dsn, psql, tmp_path):
    (tmp_path / "shop.py").write_text(DJANGO_PROGRAM)
    environ = {"ROTA_DSN": migrated_dsn, "SHOP_DATABASE": environment(migrated_dsn)["SHOP_DATABASE"]}
    done = run([sys.executable, "shop.py"], folder=tmp_path, environ=environ)
    assert done.status == 0, done.err
    in_worker, *in_test = done.out.splitlines()
    assert (json.loads(in_worker), in_test) == ([True, True, None], ["failed", "failed", "done"])
    assert psql(migrated_dsn, "SELECT count(*) FROM ledger") == "2"
