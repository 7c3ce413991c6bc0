"""With `rota.notify` off, every call that joins a transaction works in a two-phase commit, beside an idle worker."""

import asyncio
from contextlib import closing, contextmanager
from uuid import uuid4

import psycopg
import pytest
import sqlalchemy
from sqlalchemy.orm import Session

import rota
from rota.queue.job import NewJob, State
from tests.integration.worker import test_worker
from tests.integration.worker.test_worker import is_subscribed, until, working

bench = test_worker.bench
OFF = "SET LOCAL rota.notify = off"
EVER_IDLE = """
    INSERT INTO rota.waiting VALUES ('idle', '{work,flow,muted,rota.webhook}', 'infinity', '{muted}', 'infinity')"""


@contextmanager
def by_psycopg(dsn, setting=OFF):
    with closing(psycopg.connect(dsn)) as conn:
        conn.tpc_begin(str(uuid4()))
        conn.execute(setting)
        yield conn
        conn.tpc_prepare()
        conn.tpc_commit()


@contextmanager
def by_sqlalchemy(dsn):
    url = sqlalchemy.make_url(dsn).set(drivername="postgresql+psycopg")
    with Session(sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool), twophase=True) as session:
        session.execute(sqlalchemy.text(OFF))
        yield session
        session.commit()


async def commit(transaction, call):
    def run():
        with transaction as conn:
            return call(conn)

    return await asyncio.to_thread(run)


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("two_phase", [by_psycopg, by_sqlalchemy])
async def test_jobs_start_by_polling(bench, migrated_dsn, two_phase):
    app = bench.app

    @app.job
    async def work(ctx: rota.Context) -> None: ...

    def enqueue(conn):
        first = app.sync.enqueue("work", conn=conn)
        app.sync.enqueue("work", after=first.id, conn=conn)
        app.sync.enqueue("work", order_key="a", key_limit=rota.KeyLimit("b", concurrency=1), conn=conn)
        app.sync.enqueue_many([app.new("work", dedupe=rota.queued_key("k"))] * 2, conn=conn)
        app.sync.enqueue_batch([app.new("work")], then=app.new("work"), conn=conn)
        app.sync.enqueue("muted", queue="other", conn=conn)
        app.sync.schedules.set("never", "muted", cron="0 0 29 2 *", conn=conn)
        # A later job moves the worker's cursor past these.
        app.sync.result(app.sync.enqueue("work"))

    await bench.conn.execute(EVER_IDLE)
    async with working(app):
        await until(lambda: is_subscribed(bench), what="an idle worker")
        await commit(two_phase(migrated_dsn), enqueue)
        done = "SELECT count(*) = 7 FROM rota.jobs WHERE kind = 'work' AND state = 'done'"
        await until(lambda: bench.value(done), what="all jobs")


async def test_the_sql_functions_notify_unless_it_is_turned_off(bench, migrated_dsn):
    await bench.conn.execute(f"{EVER_IDLE}; SELECT rota.add_webhook_target('https://localhost/', '{{paid}}')")
    for call in (
        "enqueue('work')",
        "enqueue_many('{work}', '{1}')",
        "enqueue_with('muted', '1', queue => 'other')",
        "emit_event('paid', '1')",
    ):
        with by_psycopg(migrated_dsn) as conn:
            conn.execute(f"SELECT rota.{call}")
        with (
            pytest.raises(psycopg.NotSupportedError, match="NOTIFY"),
            by_psycopg(migrated_dsn, f"{OFF}; RESET rota.notify") as conn,
        ):
            conn.execute(f"SELECT rota.{call}")
    assert await bench.value("SELECT count(*) FROM rota.jobs") == 4


async def test_a_workflow_continues_and_finishes(bench, migrated_dsn):
    app = bench.app

    @app.job
    def flow(ctx: rota.Context) -> None:
        values = [ctx.wait("wait"), ctx.receive("receive", "receive")]
        ctx.sleep("sleep", 3600)
        ctx.enqueue(NewJob("work"))
        with by_psycopg(migrated_dsn) as conn:
            ctx.step("step", lambda: 1, conn=conn)
            ctx.finish_with(conn, result=values).write()

    await bench.conn.execute(EVER_IDLE)
    job = await app.enqueue(flow)
    async with working(app):
        for step, call in {
            "wait": lambda conn: app.sync.signal(job, "wait", 1, conn=conn),
            "receive": lambda conn: app.sync.send(job, "receive", 2, conn=conn),
            "sleep": lambda conn: app.sync.wake(job, conn=conn),
        }.items():
            # As if a run also waited for the step in memory, which has a notification of its own.
            waits = f"UPDATE rota.steps SET watched_epoch = 99 WHERE type = '{step}' RETURNING true"
            await until(lambda waits=waits: bench.value(waits), what=step)
            await commit(by_psycopg(migrated_dsn), call)
        row = await bench.ends(job.id)
    assert (row.state, row.last_error, await app.result(job)) == (State.DONE, None, [1, 2])
