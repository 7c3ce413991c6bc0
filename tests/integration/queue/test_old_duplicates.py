"""A duplicate of a running job, in a transaction whose snapshot is older than the job's last report of progress."""

import asyncio
from contextlib import asynccontextmanager
from uuid import uuid4

import asyncpg
import pytest

import rota
from rota.queue.job import Finish, Outcome
from tests.integration.worker import test_old_snapshots
from tests.integration.worker.test_old_snapshots import claim, finish

bench = test_old_snapshots.bench
KEY = rota.open_key("export")
levels = pytest.mark.parametrize("isolation", ["repeatable_read", "serializable"])


@asynccontextmanager
async def old_snapshot(bench, lease, isolation="repeatable_read"):
    conn = await asyncpg.connect(bench.store.database.target.dsn)
    try:
        async with conn.transaction(isolation=isolation):
            await conn.execute("SELECT 1")
            await bench.conn.execute("UPDATE rota.open_jobs SET progress = '50' WHERE id = $1", lease.job_id)
            yield conn
    finally:
        await conn.close()


async def enqueue(conn, key=KEY.key):
    return tuple(await conn.fetchrow("SELECT id, created FROM rota.enqueue('work', dedupe_key => $1)", key))


@levels
async def test_it_joins_the_job_and_does_not_delay_its_end(bench, isolation):
    lease = await claim(bench, dedupe=KEY)
    async with old_snapshot(bench, lease, isolation) as conn:
        assert await enqueue(conn) == (lease.job_id, False)
        async with asyncio.timeout(30):
            await bench.store.finish([Finish(lease, Outcome.DONE)])
    assert await bench.value("SELECT array_agg(state) FROM rota.jobs") == ["done"]


@levels
async def test_it_is_added_if_the_job_has_ended(bench, isolation):
    lease = await claim(bench, dedupe=KEY)
    async with old_snapshot(bench, lease, isolation) as conn:
        await bench.store.finish([Finish(lease, Outcome.DONE)])
        _, created = await enqueue(conn)
    assert created


async def test_it_fails_if_the_key_has_passed_to_a_job_that_it_cannot_see(bench):
    lease = await claim(bench, dedupe=KEY)
    with pytest.raises(asyncpg.SerializationError):
        async with old_snapshot(bench, lease) as conn:
            await bench.store.finish([Finish(lease, Outcome.DONE)])
            await enqueue(bench.conn)
            await enqueue(conn)


@pytest.mark.parametrize("is_own", [True, False], ids=["in this transaction", "in another"])
async def test_it_fails_if_the_job_has_a_pending_success(bench, is_own):
    lease = await claim(bench, dedupe=KEY)
    with pytest.raises(asyncpg.SerializationError, match="concurrent update") as raised:
        async with old_snapshot(bench, lease) as conn:
            if is_own:
                await finish(conn, lease)
            else:
                async with old_snapshot(bench, lease) as other:
                    await finish(other, lease)
            await enqueue(conn)
    assert "insert_keyed_job" in raised.value.context


async def test_serializable_transactions_with_new_keys_do_not_conflict(bench):
    lease = await claim(bench)
    async with old_snapshot(bench, lease, "serializable") as one, old_snapshot(bench, lease, "serializable") as other:
        for conn in (one, other, one, other):
            await enqueue(conn, str(uuid4()))
    assert await bench.value("SELECT count(*) FROM rota.jobs") == 5
