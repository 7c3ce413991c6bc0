"""The record of an enqueue between steps shares the enqueue's transaction, in any database and any kind of task."""

from collections import Counter
from contextlib import suppress

import psycopg
import pytest
import sqlalchemy

import rota
from rota.testing import drain
from tests.integration.worker.test_worker import bench

__all__ = ["bench"]  # a fixture


def mails(dsn):
    with psycopg.connect(dsn) as conn:
        return Counter(text for (text,) in conn.execute("SELECT payload ->> 'text' FROM rota.jobs WHERE kind = 'mail'"))


async def test_an_enqueue_that_is_rolled_back_is_not_recorded(bench):
    app, dsn, runs = bench.app, bench.app.settings.dsn, []
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(dsn))

    def enqueue(conn, text, *, commits=True):
        with suppress(OSError), conn.transaction():
            app.sync.enqueue("mail", {"text": text}, conn=conn)
            if not commits:
                raise OSError

    @app.job(max_tries=1)
    def flow(ctx):
        runs.append(ctx.job.lease.epoch)
        with psycopg.connect(dsn, autocommit=True) as conn:
            enqueue(conn, "early, in the second run", commits=len(runs) > 1)
            with conn.transaction():
                enqueue(conn, "early, still open")
                ctx.step("start", lambda: None, conn=conn)
            enqueue(conn, "never", commits=False)
            enqueue(conn, "at the second attempt", commits=False)
            enqueue(conn, "at the second attempt")
            enqueue(conn, "in the second run", commits=len(runs) > 1)
        with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as conn:
            app.sync.enqueue("mail", {"text": "autocommit"}, conn=conn)
        ctx.sleep("first", 3600)
        ctx.sleep("second", 3600)

    job = await app.enqueue(flow)
    await drain(app, for_s=86400)
    engine.dispose()
    assert ((await bench.row(job.id)).last_error, runs) == (None, [1, 2, 3])
    early, later = ["early, in the second run", "early, still open"], ["at the second attempt", "in the second run"]
    assert mails(dsn) == Counter([*early, *later, "autocommit"])
    await bench.conn.execute("DELETE FROM rota.ended_jobs")
    assert await bench.value("SELECT count(*) FROM rota.recorded_calls") == 0


async def test_events_and_messages_on_a_connection_happen_once(bench):
    app, dsn = bench.app, bench.app.settings.dsn
    # A target that is turned off gets deliveries, but no requests.
    await app.webhooks.disable(await app.webhooks.add("https://hooks.invalid/"))
    recipient = await app.enqueue("nobody")

    def emit(conn, name, *, commits):
        with suppress(OSError), conn.transaction():
            app.sync.webhooks.emit(name, conn=conn)
            if not commits:
                raise OSError

    @app.job(max_tries=1)
    def flow(ctx):
        with psycopg.connect(dsn, autocommit=True) as conn:
            app.sync.send(recipient, "chat", "hello", conn=conn)
            for place in ("early", "later"):
                emit(conn, f"{place}.committed", commits=True)
                emit(conn, f"{place}.repeated", commits=ctx.job.lease.epoch > 2)
                ctx.sleep(place, 3600)

    job = await app.enqueue(flow)
    await drain(app, for_s=86400)
    assert (await bench.row(job.id)).state == "done"
    events = await bench.value("SELECT array_agg(type ORDER BY type) FROM rota.webhook_emitted_events")
    assert [name for name in events if not name.startswith("rota.")] == [
        "early.committed",
        "early.repeated",
        "later.committed",
        "later.repeated",
    ]
    assert await bench.value("SELECT count(*) FROM rota.messages") == 1


@pytest.mark.ci
async def test_each_round_enqueues_once_in_another_database(migrated_dsn, default_server):
    with default_server.database(template=default_server.template()) as other:
        app = rota.App(settings=rota.Settings(databases={"eu": migrated_dsn, "us": other}, database="eu"))
        rounds = []

        @app.job(max_tries=1)
        async def flow(ctx):
            app.on("us").sync.enqueue("mail", {"text": "early"})
            await ctx.step("start", rounds.append, None)
            await app.on("us").enqueue("mail", {"text": "later"})
            await ctx.sleep("pause", 3600)
            return rota.Again() if len(rounds) == 1 else None

        async with app:
            await app.enqueue(flow)
            await drain(app, for_s=86400, replay_steps=True)
        assert mails(other) == {"early": 2, "later": 2}


PROGRAM = """
    def plain(ctx):
        app.sync.enqueue("mail", {"text": "early"})
        ctx.sleep("first", 0.1)
        app.sync.enqueue("mail", {"text": "later"})
        ctx.wait("go")

    @app.job(isolation="process")
    async def coroutine(ctx):
        app.sync.enqueue("mail", {"text": "early"})
        await ctx.sleep("first", 0.1)
        await app.enqueue("mail", {"text": "later"})
        await ctx.wait("go")

    app.job("plain", isolation="process")(plain)
"""


@pytest.mark.ci
def test_a_task_in_a_child_process_enqueues_once(site):
    site.write(PROGRAM)
    site.run("for task in ('plain', 'coroutine'): app.sync.enqueue(task)")
    site.worker()
    site.wait_until("count(*) = 2 FROM rota.jobs WHERE run_after > '9000-01-01'")
    site.sql("SELECT rota.signal(id, 'go') FROM rota.jobs WHERE kind <> 'mail'")
    site.wait_until("count(*) = 2 FROM rota.jobs WHERE finished_at IS NOT NULL")
    assert site.outcomes("kind <> 'mail'") == [("done", None)] * 2
    assert site.sql("SELECT count(*) FROM rota.jobs WHERE kind = 'mail'") == [(4,)]
