"""A pool shares its open connections when it can open no more, and renewals survive a database that commits slowly."""

import asyncio
import uuid
from random import Random

import pytest

from rota.errors import DatabaseAway
from rota.io.postgres import pool
from rota.io.postgres.database import Database, Target
from rota.model.ids import Holder
from rota.model.lease import Renewal
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, NewJob
from rota.worker.io.leases.renewals import RenewalConnection

SLOW_PID = "SELECT pg_backend_pid() AS pid, pg_sleep(0.01)"
SLOW_UPDATES = """
CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(1.5); RETURN NULL; END';
CREATE TRIGGER slow AFTER UPDATE ON rota.open_jobs FOR EACH ROW EXECUTE FUNCTION slow();
"""


def limited(dsn, psql, connections):
    role = f"limited_{uuid.uuid4().hex}"
    psql(dsn, f"CREATE ROLE {role} LOGIN CONNECTION LIMIT {connections}")
    return Target(dsn.replace("rota@", f"{role}@"))


async def test_callers_share_the_open_connection_when_the_database_refuses_another(dsn, psql):
    database = Database(limited(dsn, psql, 1), size=4)
    try:
        for _ in range(3):
            answers = await asyncio.gather(*(database.fetch(SLOW_PID) for _ in range(10)))
            assert len({row["pid"] for (row,) in answers}) == 1
    finally:
        await database.stop()


async def test_without_any_connection_the_error_names_the_limit(dsn, psql):
    with pytest.raises(DatabaseAway, match=r"has no free connection: too many connections for role.*CONNECTION LIMIT"):
        await Database(limited(dsn, psql, 0)).start()


async def test_a_caller_that_is_cancelled_as_it_gets_a_connection_passes_it_on(dsn):
    database = Database(Target(dsn), size=1)
    try:
        async with database.acquire():
            first, second = (asyncio.create_task(database.fetch(SLOW_PID)) for _ in range(2))
            await asyncio.sleep(0)
        first.cancel()
        assert len(await second) == 1
        assert first.cancelled()
    finally:
        await database.stop()


@pytest.mark.ci
async def test_a_slow_renewal_is_not_overtaken_by_attempts_that_find_its_rows_locked(migrated_dsn, psql):
    target, holder = Target(migrated_dsn), Holder("host:1:slow")
    store = Store(Database(target), holder=holder)
    connection = RenewalConnection(target, holder=holder, through_pool=store.renew, random=Random(1))
    try:
        await store.enqueue(NewJob("one"))
        (job,) = await store.claim([ClaimRequest("one", 1, 600, 1)], holder=holder)
        psql(migrated_dsn, SLOW_UPDATES)
        await connection.open()
        assert await connection.renew([Renewal(job.lease, 5, None)]) == {job.id: False}
    finally:
        await connection.close()
        await store.database.stop()


async def test_a_pool_shrinks_during_a_trickle_and_grows_for_a_caller_that_is_kept_waiting(dsn, monkeypatch):
    monkeypatch.setattr(pool, "IDLE_S", 0.2)
    database = Database(Target(dsn, application="trickle"), size=4)
    try:
        await asyncio.gather(*(database.fetch(SLOW_PID) for _ in range(4)))
        async with asyncio.timeout(60):
            while len(await database.fetch("SELECT FROM pg_stat_activity WHERE application_name = 'trickle'")) > 1:
                await asyncio.sleep(0.01)
        async with database.acquire():
            assert await database.fetch(SLOW_PID)
    finally:
        await database.stop()
