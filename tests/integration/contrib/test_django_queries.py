"""The query of a job that times out or is stopped ends, and releases its locks. Other queries continue."""

import os
import signal

import pytest

from tests.integration.sites import Site

pytestmark = pytest.mark.ci

SETTINGS = """
    import os, sys
    from psycopg2.extensions import parse_dsn
    if os.environ["DRIVER"] == "psycopg2":
        sys.modules["psycopg"] = None
    parts = parse_dsn(os.environ["ROTA_DSN"])
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.pop("dbname"), "OPTIONS": parts}
    if os.environ["DRIVER"] == "pool":
        parts["pool"] = {"min_size": 1, "max_size": 20}
    DATABASES = {"default": database, "other": dict(database)}
    INSTALLED_APPS = ["rota.contrib.django"]
    SECRET_KEY = "test"
"""
TASKS = """
    import asyncio, contextlib, os, django, rota
    django.setup()
    from asgiref.sync import sync_to_async
    from django.db import connections, transaction
    from rota.contrib.django import make_app, queries
    queries.SHIELDED_GRACE_S = 1 if os.environ.get("IMPATIENT") else 600
    app = make_app()
    assert (connections["other"].Database.__name__ == "psycopg2") == (os.environ["DRIVER"] == "psycopg2")
    TWICE = {"max_tries": 2, "retry": rota.Fixed(0)}

    def query(text, *values, cursor="cursor"):
        with getattr(connections["other"], cursor)() as opened:
            opened.execute(text, values)
            return opened.fetchmany(1)[0][0]

    def note(sleep_s=0):
        query("INSERT INTO notes SELECT %s FROM pg_sleep(%s) RETURNING 1", rota.current().job.kind, sleep_s)

    def update(tries=None, cursor="cursor"):
        job = rota.current().job
        with transaction.atomic("other"):
            count = query("UPDATE counts SET n = n + 1 WHERE kind = %s RETURNING n", job.kind)
            if (tries or job.tries) == 1:
                query(f"SELECT pg_sleep(600), {os.getpid()}", cursor=cursor)
        return count

    def step():
        return update(rota.current().current_step.tries)

    @app.task(timeout_s=2, **TWICE)
    def plain():
        try:
            return update()
        except rota.JobTimeout:
            note(0.3)

    @app.task(timeout_s=2, max_tries=1)
    def autocommit():
        try:
            query("SELECT pg_sleep(600)")
        finally:
            note()

    @app.task(timeout_s=2, max_tries=1)
    def procedure():
        try:
            connections["other"].cursor().callproc("pg_sleep", [600])
        finally:
            note()

    @app.task(max_tries=1)
    def own_wrapper():
        with contextlib.closing(connections.create_connection("other")) as new:
            with new.execute_wrapper(print):
                new.cursor()
            return int(print not in new.execute_wrappers)

    @app.task(timeout_s=2, **TWICE)
    async def awaiting():
        try:
            return await sync_to_async(update)()
        except asyncio.CancelledError:
            await sync_to_async(note)(0.3)

    @app.task(timeout_s=2, isolation="process", **TWICE)
    async def isolated():
        return await sync_to_async(update)()

    @app.task(**TWICE)
    async def own_timeout():
        return await asyncio.wait_for(asyncio.to_thread(update, cursor="chunked_cursor"), 2)

    @app.task(timeout_s=1, **TWICE)
    async def shielded():
        if rota.current().job.tries == 1:
            await asyncio.shield(asyncio.to_thread(query, "SELECT pg_sleep(600)"))

    @app.task(timeout_s=2, **TWICE)
    async def gathered():
        return sum(await asyncio.gather(rota.current().step("update", update)))

    @app.task(**TWICE)
    def plain_step():
        return rota.current().step("update", step, timeout_s=1)

    @app.task(**TWICE)
    async def async_step():
        return await rota.current().step("update", sync_to_async(step, thread_sensitive=False), timeout_s=1)

    @app.task
    def in_thread():
        with contextlib.suppress(BaseException):
            update()
        note()

    @app.task(isolation="process", **TWICE)
    def in_child():
        try:
            return update()
        except Exception as error:
            raise rota.Fail("The update failed") from error

    @app.task
    async def on_loop():
        await sync_to_async(update)()

    @app.task(timeout_s=1, max_tries=1)
    async def impatient():
        await sync_to_async(query)("SELECT 1")
        await app.enqueue("patient")
        while True:
            await sync_to_async(query)("SELECT 1")

    @app.task(max_tries=1)
    async def patient():
        return await sync_to_async(query)("SELECT 7 FROM pg_sleep(1.5)")

    @app.task(timeout_s=1)
    async def detached():
        app.background = asyncio.create_task(asyncio.to_thread(note, 1.5))
        await asyncio.sleep(0.1)

    @app.task
    async def direct():
        return await rota.current().step("query", query, "SELECT 1")

    @app.task(lease_s=2, **TWICE)
    def stalled():
        return update()

    @app.task
    def cancelled():
        app.sync.cancel(rota.current().job.id)
        note(4)

    @app.task
    async def race():
        ctx = rota.current()
        await ctx.first(slow=ctx.step("slow", note, 4), fast=asyncio.sleep(0.5))
"""
SLEEPING = "FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"


@pytest.fixture(params=["psycopg", *(pytest.param(name, marks=pytest.mark.soak) for name in ("psycopg2", "pool"))])
def site(request, migrated_dsn, tmp_path):
    environ = {"DJANGO_SETTINGS_MODULE": "config", "DRIVER": request.param}
    with Site(tmp_path / "site", migrated_dsn, environ) as site:
        site.write(SETTINGS, name="config.py", header="")
        site.write(TASKS, header="")
        site.sql("CREATE TABLE counts (kind text, n integer); CREATE TABLE notes (kind text)")
        yield site


def start(site, *kinds, **environ):
    """Enqueues the jobs, and returns a new worker."""
    for kind in kinds:
        site.sql("INSERT INTO counts VALUES (%s, 0)", kind)
        site.sql("SELECT rota.enqueue(%s)", kind)
    return site.worker(**environ)


def test_the_retry_after_a_timeout_gets_the_lock_and_cleanup_can_query(site):
    retried = ("plain", "awaiting", "isolated", "own_timeout", "plain_step", "async_step", "gathered")
    start(site, *retried, "own_wrapper", "autocommit", "procedure")
    assert site.outcomes() == [*[("done", 1)] * 8, *[("failed", None)] * 2]
    assert site.sql("SELECT kind FROM notes ORDER BY 1") == [("autocommit",), ("awaiting",), ("plain",), ("procedure",)]
    assert site.sql(f"SELECT query {SLEEPING}") == []


@pytest.mark.parametrize("state", ["cancelled", pytest.param("queued", marks=pytest.mark.soak)])
def test_a_stopped_job_neither_succeeds_nor_fails_by_its_cancelled_query(site, state):
    worker = start(site, "in_thread", "in_child", "on_loop", ROTA_STOP_GRACE_S="0.1", ROTA_CANCEL_GRACE_S="1")
    site.wait_until(f"count(*) = 3 {SLEEPING}")
    if state == "queued":
        os.kill(worker.pid, signal.SIGTERM)
    else:
        site.rota("jobs", "cancel", *(job_id for (job_id,) in site.sql("SELECT id::text FROM rota.jobs")))
    site.wait_until(f"count(*) = 0 {SLEEPING}")
    site.wait_until("bool_and(state <> 'leased') FROM rota.jobs")
    assert site.sql("SELECT state, n FROM rota.jobs JOIN counts USING (kind)") == [(state, 0)] * 3
    assert site.sql("SELECT kind FROM notes") == ([("in_thread",)] if state == "cancelled" else [])


@pytest.mark.ci
def test_a_stuck_query_under_a_shield_ends_later(site):
    start(site, "shielded", IMPATIENT="1")
    assert site.outcomes() == [("done", None)]
    site.wait_until(f"count(*) = 0 {SLEEPING}")


def test_a_process_without_a_worker_keeps_djangos_functions(site):
    unpatched = """
        import sys
        from django.db.backends.utils import CursorWrapper
        other = connections["other"]
        functions = lambda: [*vars(type(other)).values(), *vars(CursorWrapper).values(), *other.execute_wrappers]
        before = functions()
        assert asyncio.run(direct()) == 1
        assert functions() == before and "django.core.management.commands.dumpdata" not in sys.modules
    """
    site.run(unpatched)


def test_the_query_of_a_killed_child_ends(site):
    start(site, "in_child")
    site.wait_until(f"count(*) = 1 {SLEEPING}")
    [(query,)] = site.sql(f"SELECT query {SLEEPING}")
    os.kill(int(query.split()[-1]), signal.SIGKILL)
    assert site.outcomes() == [("done", 1)]


def test_the_queries_of_other_jobs_and_of_finished_ones_continue(site):
    start(site, "impatient", "detached")
    assert site.outcomes() == [("failed", None), ("done", None), ("done", 7)]
    site.wait_until("count(*) = 1 FROM notes")


def test_a_thread_in_its_grace_period_and_the_loser_of_a_race_finish_their_queries(site):
    start(site, "cancelled", "race", ROTA_CANCEL_GRACE_S="60")
    assert site.outcomes() == [("done", None)] * 2
    assert site.sql("SELECT kind FROM notes ORDER BY 1") == [("cancelled",), ("race",)]


@pytest.mark.soak
def test_the_retry_of_a_stalled_thread_gets_the_lock(site):
    start(site, "stalled")
    assert site.outcomes() == [("done", 1)]
