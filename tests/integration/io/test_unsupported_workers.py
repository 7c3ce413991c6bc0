"""Workers of 0.3.0 and earlier get no jobs, and the upgrade removes what served them without disturbing 0.4.0."""

import asyncio

import asyncpg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Target
from tests.claims import AS_WORKER
from tests.old_schemas import install_archived

PREVIOUS = 74
CLAIM = "UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1 WHERE state = 'queued'"


@pytest.fixture
async def connect(dsn):
    """Opens connections to a database with the schema of the previous release."""
    install_archived(dsn, PREVIOUS)
    opened = []

    async def connection():
        opened.append(await asyncpg.connect(dsn))
        return opened[-1]

    yield connection
    for conn in opened:
        conn.terminate()


def test_only_a_gateway_may_claim_without_stating_its_program(migrated_dsn, psql):
    queued = "SELECT place FROM rota.open_jobs WHERE state = 'queued'"
    psql(migrated_dsn, f"SELECT rota.enqueue('work'), rota.enqueue('film', place => 'CloudPool'); {CLAIM}")
    assert psql(migrated_dsn, queued) == "worker"
    psql(migrated_dsn, f"{CLAIM} AND {AS_WORKER}")
    assert psql(migrated_dsn, queued) == ""


@pytest.mark.ci
async def test_jobs_that_were_set_aside_for_an_older_worker_return_to_their_places(dsn, connect):
    conn = await connect()
    await conn.execute("""
        SELECT rota.enqueue_with('work', queue => 'q', run_after => now() - n * interval '1 hour')
        FROM generate_series(1, 3) AS n;
        SELECT rota.enqueue('work');
        SELECT rota.enqueue('paused', tenant => 'acme') FROM generate_series(1, 500);
        INSERT INTO rota.pauses VALUES ('tenant', 'acme', NULL, 'test', now(), now() + interval '1 hour');
        SELECT rota.set_aside_paused('{paused}')""")
    jobs = "SELECT id, run_after, set_aside_due, set_aside_for FROM rota.open_jobs ORDER BY id"
    holds = "SELECT * FROM rota.key_holds ORDER BY id"
    before = await conn.fetch(jobs), await conn.fetch(holds)
    await conn.execute(f"{CLAIM} AND queue = 'q'")
    assert await conn.fetch("SELECT count(set_aside_for), count(set_aside_due) FROM rota.open_jobs") == [(3, 503)]

    await asyncio.wait_for(migrate.up(Target(dsn)), 60)
    assert (await conn.fetch(jobs), await conn.fetch(holds)) == before


@pytest.mark.ci
async def test_calls_that_began_before_the_upgrade_end_after_it(dsn, connect):
    conn = await connect()
    await conn.execute("""
        SELECT rota.enqueue_with('work', limit_key => 'k', key_concurrency => 1), rota.enqueue('work');
        INSERT INTO rota.pauses VALUES ('tenant', 'acme', NULL, 'test', now(), NULL, ARRAY[gen_random_uuid()])""")
    expected = {
        "SELECT created FROM rota.enqueue('later', dedupe_key => 'k', dedupe_scope => 'merge', delay_s => 600)": True,
        "SELECT rota.demand()": 1,
        "SELECT count(*) FROM rota.unmet_needs('{}')": 0,
        "SELECT cardinality(rota.stalled_labels('work', NULL, now()))": 1,
    }
    await conn.execute("BEGIN; LOCK TABLE rota.open_jobs, rota.servers")
    calls = [asyncio.create_task((await connect()).fetchval(query)) for query in expected]
    waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
    async with asyncio.timeout(60):
        while await conn.fetchval(waiting) < len(calls):
            await asyncio.sleep(0.02)
        await conn.execute(migrate.script("rota"))  # It commits.
        assert await asyncio.gather(*calls) == list(expected.values())
