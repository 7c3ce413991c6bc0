"""`rota doctor` reports housekeeping that keeps failing, and only the charts keep rows of tenants without jobs."""

import asyncio

import psycopg
import pytest

from rota.io.health import housekeeping
from rota.io.postgres.database import Database, Target
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.io.store import Store
from rota.runners.gateway.io.main import Pace
from rota.runners.monitor.io.doctor import run_checks
from rota.settings import Settings
from rota.worker.io import poll_loop, pruner
from tests.integration.monitor.test_statistics import add
from tests.integration.runners.gateways import gateway
from tests.integration.webhooks.receivers import eventually, make_app, working
from tests.pruning import pruner_of

REFUSE = """
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not today'; END $$;
    CREATE TRIGGER refuse BEFORE {} FOR EACH STATEMENT EXECUTE FUNCTION refuse()"""
TENANTS = """
    INSERT INTO rota.ended_jobs (id, created_at, run_after, finished_at, lease_epoch, priority, tries, place, payload,
                                 kind, tenant, state, last_error)
    SELECT gen_random_uuid(), at, at, at, 1, 0, 1, 'worker', '1', CASE WHEN (t, n) = (1, 2) THEN 'kept' ELSE 'mail' END,
           'tenant ' || t, CASE WHEN n = 1 THEN 'failed' ELSE 'done' END, 'Error'
    FROM generate_series(1, {tenants}) AS t, generate_series(1, 55) AS n,
         LATERAL (SELECT now() - n * CASE WHEN n > 50 THEN interval '2 hours' ELSE '1 minute' END) AS ended (at);
    SELECT rota.enqueue('mail', tenant => 'tenant ' || t) FROM generate_series(1, {tenants}) AS t;
    SELECT rota.count_queued();
    UPDATE rota.queued_counts SET counted_at = counted_at - interval '2 hours';
    DELETE FROM rota.open_jobs"""


@pytest.fixture
def conn(migrated_dsn):
    with psycopg.connect(migrated_dsn, autocommit=True) as connection:
        yield connection


@pytest.fixture
async def database(migrated_dsn):
    database = Database(Target(migrated_dsn), size=2)
    yield database
    await database.stop()


async def assert_reported_until_fixed(database, conn, task, process):
    async def findings():
        return [check for check in await run_checks(database, Settings()) if check.about == "housekeeping"]

    async def is_over():
        return not await findings()

    (check,) = await eventually(findings)
    assert check.level == "warning"
    assert check.words.startswith(f"{task} has been failing for ") and f" in {process} " in check.words
    assert "not today" in check.words
    await asyncio.to_thread(
        conn.execute, "CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'"
    )
    await eventually(is_over)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("task", "statement"),
    [
        ("retention", "DELETE ON rota.ended_jobs"),
        ("the rollup of ended jobs", "DELETE ON rota.ended_changes"),
        ("counting queued jobs", "INSERT ON rota.queued_counts"),
        ("closing batches", "UPDATE ON rota.batches"),
    ],
)
async def test_a_workers_failing_task_is_reported(migrated_dsn, database, conn, monkeypatch, *, task, statement):
    monkeypatch.setattr(housekeeping, "LASTING_S", 0.01)
    monkeypatch.setattr(pruner, "EVERY_S", 0.1)
    monkeypatch.setattr(poll_loop, "BATCHES_EVERY_S", 0.1)
    monkeypatch.setattr("rota.queue.monitor.io.statistics.QUEUED_LIVE_MAX", 0)
    add(conn)
    conn.execute("SELECT rota.enqueue('mail', delay_s => 9999);" + REFUSE.format(statement))
    async with make_app(migrated_dsn) as app:
        app.job("mail")(lambda ctx: None)
        async with working(app):
            await assert_reported_until_fixed(database, conn, task, "worker")


async def test_a_gateways_failing_task_is_reported(migrated_dsn, database, conn, monkeypatch):
    monkeypatch.setattr(housekeeping, "LASTING_S", 0.01)
    conn.execute(REFUSE.format("DELETE ON rota.runner_audit"))
    async with gateway(migrated_dsn, pace=Pace(tidy_s=0.1)):
        await assert_reported_until_fixed(database, conn, "runner retention", "gateway")


async def test_only_a_lasting_failure_is_stored(monkeypatch):
    failures, stored = housekeeping.HousekeepingFailures(), asyncio.Queue()
    reporting = asyncio.create_task(failures.report(stored.put))
    for now, task, error in [
        (0, "a", "x"),
        (0, "b", "x"),
        (29, "a", "x"),
        (29, "a", None),
        (40, "a", "x"),
        (40, "b", "y\nz"),
    ]:
        monkeypatch.setattr(housekeeping, "lease_clock", lambda now=now: now)
        failures.failed(task, ValueError(error)) if error else failures.succeeded(task)
        await asyncio.sleep(0)
    assert await stored.get() == '{"b":{"failing_s":40,"error":"ValueError: y"}}'
    reporting.cancel()


@pytest.mark.soak
async def test_the_rows_of_many_tenants_go_with_their_jobs_except_for_their_charts(database, conn):
    tenants = 400
    conn.execute(TENANTS.format(tenants=tenants))
    keeps = [KindSettings(name="kept", keep_s=1e6, keep_failed_s=1e6)]
    assert await pruner_of(Store(database), 1, keeps).prune() > 500
    found = {}
    for (table,) in conn.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'rota'").fetchall():
        rows = f"SELECT DISTINCT substring(t::text, 'tenant (\\d+)') FROM rota.{table} AS t WHERE t::text ~ 'tenant '"
        if count := len(conn.execute(rows).fetchall()):
            found[table] = count
    assert found == {"ended_jobs": 1, "ended_counts": 1, "ended_series": tenants}
    charted = "SELECT sum(done + failed) FROM rota.ended_series WHERE step_s = 21600 AND scope = %s"
    assert [conn.execute(charted, [scope]).fetchone()[0] for scope in ("all", "=tenant 2")] == [tenants * 55, 55]
