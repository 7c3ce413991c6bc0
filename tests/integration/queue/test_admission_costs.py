"""What an admission reads does not grow with the jobs that a key has had, and its cursors miss no job."""

import asyncio

import asyncpg
import pytest

import rota
from rota.queue.job import ClaimRequest, Finish, Outcome

pytestmark = pytest.mark.ci

KEYS = [{"order_key": "k"}, {"key_limit": rota.KeyLimit("k", concurrency=1)}]


@pytest.fixture
async def app(any_migrated_dsn):
    async with rota.App(dsn=any_migrated_dsn) as app:
        yield app


@pytest.fixture
async def connect(app):
    opened = []

    async def connect():
        opened.append(await asyncpg.connect(app.settings.dsn))
        return opened[-1]

    yield connect
    for conn in opened:
        await conn.close()


async def run_next(app, conn):
    """Runs the jobs of the next admission that has any, and returns their ids and the pages that it has read."""
    store, jobs = await app._store(), []
    async with asyncio.timeout(60):
        while not jobs:
            async with conn.transaction():
                before = await conn.fetchval("SELECT rota.pages_read()")
                await conn.execute("SELECT rota.admit(NULL, true)")
                pages = await conn.fetchval("SELECT rota.pages_read()") - before
            jobs = await store.claim([ClaimRequest("work", 1000, 60, 3)], holder="test")
    await store.finish([Finish(job.lease, Outcome.DONE) for job in jobs])
    return [job.id for job in jobs], pages


async def add_history(app, connect, key):
    """Leaves the dead rows of 2,000 jobs, on hundreds of pages, which an old snapshot keeps."""
    await (await connect()).execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT")
    await app.enqueue_many([app.new("work", "x" * 1500, **key)] * 2000)
    conn = await connect()
    await conn.execute("SELECT rota.admit(now(), true) FROM generate_series(1, 2); DELETE FROM rota.open_jobs")
    await conn.execute("DELETE FROM rota.key_holds; SELECT pg_sleep(0.15)")
    return conn


@pytest.mark.matrix
@pytest.mark.parametrize("key", KEYS)
async def test_an_admission_skips_the_dead_rows_of_an_old_snapshot(app, connect, key):
    conn = await add_history(app, connect, key)
    jobs = await app.enqueue_many([app.new("work", **key)] * 12)
    ids, pages = zip(*[await run_next(app, conn) for _ in jobs], strict=True)
    assert list(ids) == [[job.id] for job in jobs]
    assert pages[0] > 1000
    assert min(pages) < 100


async def test_a_cursor_does_not_hide_a_delayed_job_that_commits_late(app, connect):
    conn, slow = await add_history(app, connect, KEYS[0]), await connect()
    async with slow.transaction():
        late = await app.enqueue("work", order_key="k", delay_s=3600, conn=slow)
        await app.enqueue("work", order_key="k")
        await run_next(app, conn)
        assert await conn.fetchval("SELECT rota.order_floor('k', now())") > late.id
    _, other = await app.enqueue_many([app.new("work", order_key=key) for key in ("k", "other")])
    assert (await run_next(app, conn))[0] == [other.id]


async def test_the_starts_of_a_daily_quota_take_few_rows(app, connect):
    conn, limit = await connect(), rota.KeyLimit("k", concurrency=100, rate=rota.Rate(9999, 86_400))
    await app.enqueue_many([app.new("work", key_limit=limit)] * 501)
    for _ in range(6):
        await run_next(app, conn)
    starts = await conn.fetchval("SELECT array_agg(coalesce(starts, 1)) FROM rota.key_holds WHERE reason = 'started'")
    assert sum(starts) == 501
    assert len(starts) <= 3
