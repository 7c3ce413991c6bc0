"""`after` and `if_failed` work with every way to enqueue and every database library."""

import asyncio
from uuid import uuid4

import asyncpg
import pytest

import rota
from rota.queue.arguments.after import AFTER_MAX
from rota.queue.client.io.bulk import COPY_JOBS_MIN
from tests.integration.queue.callers_libraries import CALLERS

WAITING = "SELECT count(*) FROM rota.jobs WHERE run_after = '9999-01-01 00:00+00'"
STATES = "SELECT kind, state, count(*) FROM rota.jobs GROUP BY 1, 2 ORDER BY 1, 2"


@pytest.fixture(scope="module")
def shared_dsn(default_server):
    with default_server.database(template=default_server.template()) as dsn:
        yield dsn


@pytest.fixture
def dsn(shared_dsn, psql):
    psql(shared_dsn, "TRUNCATE rota.open_jobs, rota.ended_jobs, rota.dependencies, rota.dependency_changes")
    return shared_dsn


@pytest.fixture
async def app(dsn):
    async with rota.App(settings=rota.Settings(dsn=dsn, poll_s=0.05)) as started:
        yield started


@pytest.mark.ci
@pytest.mark.parametrize("library", CALLERS, ids=lambda library: library.__name__)
def test_jobs_wait_for_one_of_the_same_transaction(library, dsn, psql):
    app, caller = rota.App(dsn=dsn), library(dsn)

    def call(method, *args, **options):
        if caller.is_async:
            return caller.run(getattr(app, method)(*args, conn=caller.conn, **options))
        return getattr(app.sync, method)(*args, conn=caller.conn, **options)

    try:
        caller.begin()
        first = call("enqueue", "first")
        call("enqueue", "strict", after=[first])
        call("enqueue_many", [app.new("lenient", after=first, if_failed="run")] * COPY_JOBS_MIN)
        call("enqueue_batch", [app.new("strict", after=[str(first.id)]), app.new("free")])
        caller.commit()
        caller.begin()
        with pytest.raises(rota.EnqueueError, match="which does not exist in this database"):
            call("enqueue", "strict", after=[uuid4()])
        caller.rollback()
    finally:
        caller.close()
    assert psql(dsn, WAITING) == str(COPY_JOBS_MIN + 2)
    psql(dsn, "DELETE FROM rota.open_jobs WHERE kind = 'first'")
    assert psql(dsn, WAITING) == "0"
    assert psql(dsn, STATES).split() == ["free|queued|1", f"lenient|queued|{COPY_JOBS_MIN}", "strict|cancelled|2"]


async def test_every_call_without_a_connection_takes_after(app, dsn, psql):
    @app.task
    def task(): ...

    first = await app.enqueue("first")

    async def calls(after):
        async def in_block():
            async with app.batch() as batch:
                batch.add("later", after=after)

        yield app.enqueue("later", after=after)
        yield app.enqueue(task.using(after=after).new())
        yield app.enqueue_many([app.new("later", after=after)])
        yield in_block()
        yield task.using(after=after).aenqueue()
        yield asyncio.to_thread(task.using(after=after).enqueue)
        yield asyncio.to_thread(app.sync.enqueue_many, [app.new("later", after=after)])

    async for call in calls([first]):
        await call
    async for call in calls([first, uuid4()]):
        with pytest.raises(rota.EnqueueError, match="which does not exist"):
            await call
    assert psql(dsn, WAITING) == "7"


async def test_middleware_keeps_and_may_change_the_dependencies(app):
    first, second = await app.enqueue("first"), await app.enqueue("second")

    @app.enqueue_middleware
    def add_second(job):
        if job.kind == "changed":
            job.after, job.if_failed = [*job.after, second], "cancel"
        yield

    kept = await app.enqueue("kept", after=[first, second], if_failed="run")
    changed = await app.enqueue("changed", after=[first], if_failed="run")
    await app.cancel(second)
    assert [(await app.status(job)).state for job in (kept, changed)] == ["queued", "cancelled"]


@pytest.mark.ci
async def test_a_worker_runs_follow_ups_and_dependents_in_order(app, dsn):
    ran, finished = [], asyncio.Event()

    @app.job
    async def work(ctx, name: str):
        ran.append(name)
        if name == "last":
            finished.set()

    @app.job
    async def leader(ctx, other: str):
        ctx.enqueue(work, "last", after=[ctx.job.id, other])
        # With this isolation, the commit leaves the dependents to the worker's poll.
        async with ctx.connection() as conn, conn.transaction(isolation="repeatable_read"):
            await ctx.finish_with(conn)

    @app.job(max_tries=1)
    async def mistaken(ctx, _: dict):
        ctx.enqueue(work, "never", after=[uuid4()])

    gate = await app.enqueue("gate")
    first = await app.enqueue(work, "first", after=[gate], if_failed="run")
    second = await app.enqueue(work, "second", after=[first], priority=9)
    leading, failing = await app.enqueue(leader, str(second.id)), await app.enqueue(mistaken)
    worker = app.worker()
    running = asyncio.create_task(worker.run())
    try:
        await app.result(leading, timeout_s=60)
        with pytest.raises(rota.JobFailed, match="which does not exist"):
            await app.result(failing, timeout_s=60)
        assert ran == []
        await app.cancel(gate)
        await asyncio.wait_for(finished.wait(), 60)
    finally:
        worker.stop()
        await running
    assert ran == ["first", "second", "last"]


@pytest.mark.ci
async def test_the_sql_function_checks_its_arguments(any_migrated_dsn, psql):
    conn = await asyncpg.connect(any_migrated_dsn)
    try:
        first = await conn.fetchval("SELECT id FROM rota.enqueue('first')")
        for arguments, message in {
            "ARRAY[$1::uuid], 'later', if_failed => 'skip'": "has if_failed 'skip': use cancel or run",
            "ARRAY[$1::uuid, NULL], 'later'": "has a null among the jobs",
            f"array_fill($1::uuid, ARRAY[{AFTER_MAX + 1}]), 'later'": f"more than {AFTER_MAX} jobs",
            "ARRAY[$1::uuid], ''": "kind",
        }.items():
            with pytest.raises(asyncpg.InvalidParameterValueError, match=f"^rota: job 1 of this enqueue .*{message}"):
                await conn.execute(f"SELECT rota.enqueue_after({arguments})", first)
        keyed = "SELECT created FROM rota.enqueue_after(ARRAY[$1::uuid], 'later', '{}', dedupe_key => 'k')"
        assert [await conn.fetchval(keyed, first) for _ in range(2)] == [True, False]
        await conn.execute("SELECT rota.enqueue_after('{}', 'free'), rota.enqueue_after(NULL, 'free')")
        assert await conn.fetchval(WAITING) == 1
    finally:
        await conn.close()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"after": "first"}, "after has 'first', which is not a job id"),
        ({"if_failed": "skip"}, "Invalid if_failed='skip'"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_options_are_refused_before_anything_is_sent(options, message):
    with pytest.raises(rota.EnqueueError, match=message):
        rota.App().new("later", **options)


async def test_after_is_refused_where_it_would_be_ignored():
    app = rota.App()
    with pytest.raises(rota.EnqueueError, match="already built"):
        await app.enqueue(app.new("later"), after=[uuid4()])
    with pytest.raises(rota.EnqueueError, match="follow-up of a batch cannot have `after`"):
        await app.enqueue_batch([], then=app.new("later", after=[uuid4()]))


async def test_a_job_of_another_database_is_refused(dsn, migrated_dsn):
    async with rota.App(settings=rota.Settings(databases={"eu": dsn, "us": migrated_dsn})) as app:
        first = await app.on("eu").enqueue("first")
        assert (await app.on("eu").enqueue("later", after=first)).created
        with pytest.raises(rota.EnqueueError, match=f"{first.id}, which does not exist in this database"):
            await app.on("us").enqueue("later", after=first)
