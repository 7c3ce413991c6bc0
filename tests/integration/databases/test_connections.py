"""A `conn` must lead to the database to which its call is routed."""

import asyncio
import inspect
from contextlib import closing
from uuid import uuid4

import asyncpg
import psycopg
import psycopg2
import pytest
import sqlalchemy
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

import rota
from rota import testing
from rota.errors import EnqueueError
from rota.queue.client.io.backend import DatabaseBackend
from rota.queue.client.io.named_backend import NamedBackend
from rota.tasks.io.jobs import Jobs
from rota.tasks.io.schedules import Schedules
from rota.webhooks.io.client import Webhooks
from tests.integration.databases.test_routing import HOMES, make_app

REFUSED = "belongs to the database us, .* but its conn leads to another"
JOB = uuid4()

WITH_TENANT = {
    "enqueue": ("mail",),
    "jobs.list": (),
    "jobs.count": (),
    "jobs.retry": (),
    "jobs.cancel": (),
    "schedules.set": ("digest", "mail"),
    "schedules.get": ("digest",),
    "schedules.pause": ("digest",),
    "schedules.resume": ("digest",),
    "schedules.run": ("digest",),
    "schedules.delete": ("digest",),
    "schedules.list": (),
    "webhooks.emit": ("order.paid",),
}
WITH_JOBS = ("enqueue_many", "enqueue_batch")
WITHOUT_TENANT = {
    "cancel": (JOB,),
    "status": (JOB,),
    "signal": (JOB, "paid"),
    "send": (JOB, "item", 1),
    "wake": (JOB,),
    "find": (rota.open_key("order"),),
}


def methods_with_conn(owner):
    methods = inspect.getmembers(owner, inspect.isfunction)
    return {name for name, one in methods if not name.startswith("_") and "conn" in inspect.signature(one).parameters}


def test_every_call_with_a_connection_is_listed():
    owners = {"": rota.App, "jobs.": Jobs, "schedules.": Schedules, "webhooks.": Webhooks}
    found = {prefix + name for prefix, owner in owners.items() for name in methods_with_conn(owner)}
    # `batch` ends with `enqueue_batch`.
    assert found == {*WITH_TENANT, *WITH_JOBS, *WITHOUT_TENANT, "batch"}
    assert methods_with_conn(DatabaseBackend) <= vars(NamedBackend).keys()


def calls(app, caller, *, is_named):
    """Yields each method of `caller` with arguments that route it to the database us."""
    tenant = {} if is_named else {"tenant": "globex"}
    arguments = WITH_TENANT | dict.fromkeys(WITH_JOBS, ([app.new("mail", **tenant)],))
    for name, args in (arguments | WITHOUT_TENANT if is_named else arguments).items():
        options = dict(tenant) if name in WITH_TENANT else {}
        options |= {"task": "mail"} if name.startswith("jobs.") else {}
        options |= {"every_s": 60} if name == "schedules.set" else {}
        group, _, method = name.rpartition(".")
        yield getattr(getattr(caller, group) if group else caller, method), args, options


@pytest.mark.parametrize("is_named", [False, True])
async def test_every_call_refuses_a_connection_to_another_database(dsns, stored, is_named):
    async with make_app(dsns) as app, asyncpg.create_pool(dsns["eu"], min_size=1) as pool, pool.acquire() as conn:
        caller = app.on("us") if is_named else app
        for method, args, options in calls(app, caller, is_named=is_named):
            with pytest.raises(EnqueueError, match=REFUSED):
                await method(*args, conn=conn, **options)
        with psycopg.connect(dsns["eu"]) as blocking:
            for method, args, options in calls(app, caller.sync, is_named=is_named):
                with pytest.raises(EnqueueError, match=REFUSED):
                    await asyncio.to_thread(method, *args, conn=blocking, **options)
            assert blocking.execute("SELECT 1").fetchone() == (1,)
    assert stored() == {"eu": [], "us": []}


async def test_a_call_about_a_job_refuses_a_connection_to_another_database(dsns, stored):
    async with make_app(dsns) as app, asyncpg.create_pool(dsns["eu"], min_size=1) as pool, pool.acquire() as conn:
        job = await app.enqueue("mail", tenant="globex")
        with psycopg.connect(dsns["eu"]) as blocking:
            for name, (first, *args) in WITHOUT_TENANT.items():
                if first is JOB:
                    with pytest.raises(EnqueueError, match=REFUSED):
                        await getattr(app, name)(job, *args, conn=conn)
                    with pytest.raises(EnqueueError, match=REFUSED):
                        await asyncio.to_thread(getattr(app.sync, name), job, *args, conn=blocking)
            assert await asyncio.to_thread(app.sync.cancel, JOB, conn=blocking) is None
        with pytest.raises(rota.JobNotFound):
            await app.signal(JOB, "paid", conn=conn)
        assert (await app.status(job)).state == "queued"


async def test_a_session_is_checked_once_and_other_calls_not_at_all(dsns, stored):
    queries = []

    async def log_queries(conn):
        conn.add_query_logger(lambda logged: queries.append(logged.query))

    class Counting(psycopg.Cursor):
        def execute(self, query, *args, **options):
            queries.append(query)
            return super().execute(query, *args, **options)

    def checks():
        return sum("pg_is_in_recovery" in query for query in queries)

    async with make_app(dsns) as app, asyncpg.create_pool(dsns["eu"], min_size=1, max_size=1, init=log_queries) as pool:
        async with pool.acquire() as conn:
            await app.enqueue("no tenant", conn=conn)
            await app.enqueue("new tenant", tenant="unheard of", conn=conn)
            with pytest.raises(EnqueueError, match=r"several databases \(eu, us\)"):
                await app.enqueue_many([app.new("a", tenant="acme"), app.new("a", tenant="globex")], conn=conn)
        assert checks() == 0
        for _ in range(2):
            async with pool.acquire() as conn:
                await app.enqueue("at home", tenant="acme", conn=conn)
                await app.on("eu").enqueue("named", tenant="globex", conn=conn)
        assert checks() == 1
        with psycopg.connect(dsns["us"], cursor_factory=Counting) as conn:
            for _ in range(2):
                await asyncio.to_thread(app.sync.enqueue, "blocking", tenant="globex", conn=conn)
        assert checks() == 2
    assert stored("DISTINCT kind") == {"eu": ["at home", "named", "new tenant", "no tenant"], "us": ["blocking"]}


@pytest.mark.ci
async def test_other_libraries_are_checked_too(dsns, stored):
    def enqueue_blocking(app):
        engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(dsns["eu"]))
        with closing(psycopg2.connect(dsns["eu"])) as plain, orm.Session(engine) as session, engine.connect() as core:
            for conn in (plain, plain.cursor(), session, core):
                app.sync.enqueue("mail", tenant="acme", conn=conn)
                with pytest.raises(EnqueueError, match=REFUSED):
                    app.sync.enqueue("mail", tenant="globex", conn=conn)
        engine.dispose()

    async with make_app(dsns) as app:
        await asyncio.to_thread(enqueue_blocking, app)
        engine = create_async_engine("postgresql+asyncpg://", async_creator=lambda: asyncpg.connect(dsns["eu"]))
        async with (
            AsyncSession(engine) as session,
            engine.connect() as core,
            await psycopg.AsyncConnection.connect(dsns["eu"]) as plain,
        ):
            for conn in (session, core, plain):
                await app.enqueue("mail", tenant="acme", conn=conn)
                with pytest.raises(EnqueueError, match=REFUSED):
                    await app.enqueue("mail", tenant="globex", conn=conn)
        await engine.dispose()
    assert stored() == {"eu": ["mail"], "us": []}


@pytest.mark.ci
async def test_the_job_of_a_tenant_that_has_moved_keeps_its_connection(dsns, stored):
    async with make_app(dsns) as app:

        @app.job(max_tries=1)
        async def first(ctx):
            async with ctx.connection() as conn:
                await app.enqueue("inherited", conn=conn)
                await app.enqueue("own", tenant=ctx.job.tenant, conn=conn)

        assert HOMES["globex"] == "us"
        await app.on("eu").enqueue(first, tenant="globex")
        await testing.drain(app.on("eu"))
    assert stored() == {"eu": ["inherited", "own"], "us": []}
