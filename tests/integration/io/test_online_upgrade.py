"""An upgrade lets the queue work while it waits for other transactions or builds indexes."""

import asyncio
import contextlib
import sys
from dataclasses import replace
from urllib.parse import parse_qs, urlsplit

import asyncpg
import pytest

from rota.errors import DatabaseAway, DatabaseError
from rota.io.postgres import migrate, upgrade
from rota.io.postgres.database import Target
from rota.io.postgres.upgrade import Options
from tests.integration.contrib.django_project import SITE, environment
from tests.integration.io.test_migrate import content
from tests.integration.programs import ROTA, WAIT_S, run_rota, running
from tests.old_schemas import install_release, last_migration
from tests.poolers import pgbouncer
from tests.postgres_servers import run_psql

RELEASED = last_migration("0.1.0")
LAST = migrate.migrations("rota")[-1].number
ENQUEUE = "SELECT id FROM rota.enqueue('work')"
COMPLETE = """
    WITH ended AS (DELETE FROM rota.open_jobs WHERE id = '{}' RETURNING *)
    INSERT INTO rota.ended_jobs (id, kind, payload, state, run_after, created_at, finished_at, lease_epoch, priority,
                                 tries, place)
    SELECT id, kind, payload, 'done', run_after, created_at, now(), 1, priority, 1, place FROM ended"""
INVALID = "SELECT count(*) FROM pg_index WHERE NOT indisvalid"


@contextlib.asynccontextmanager
async def connected(dsn, name="test"):
    conn = await asyncpg.connect(dsn, server_settings={"application_name": name})
    try:
        yield conn
    finally:
        await conn.close()


async def work(dsn):
    """Enqueues and completes a job, which locks both job tables."""
    async with asyncio.timeout(WAIT_S), connected(dsn) as conn:
        await conn.execute(COMPLETE.format(await conn.fetchval(ENQUEUE)))


async def install(dsn, version="0.1.0"):
    """Creates an older schema whose job tables have been used."""
    install_release(dsn, version)
    await work(dsn)


async def until(condition):
    async with asyncio.timeout(WAIT_S):
        while not await condition():
            await asyncio.sleep(0.02)


class Progress(list):
    async def shows(self, *parts):
        async def shown():
            return any(all(part in line for part in parts) for line in self)

        await until(shown)


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    for name in ("REPORT_S", "RETRY_FIRST_S", "RETRY_MAX_S"):
        monkeypatch.setattr(upgrade, name, 0.2)
    monkeypatch.setattr(upgrade, "BUILD_START_S", WAIT_S)


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize(
    ("installed", "statement", "step"),
    [
        ("0.1.0", ENQUEUE, "index open_jobs_webhook"),
        ("0.6.0", ENQUEUE, "0092_reruns"),
        ("0.1.0", "LOCK rota.tries, rota.open_jobs, rota.ended_jobs IN ACCESS SHARE MODE", "0016_failures"),
    ],
    ids=["an enqueue and an index", "an enqueue and a column", "the locks of pg_dump"],
)
async def test_the_queue_works_while_a_long_transaction_holds_up_the_upgrade(dsn, installed, statement, step):
    await install(dsn, installed)
    progress = Progress()
    async with asyncio.TaskGroup() as tasks, connected(dsn, "checkout") as holder, holder.transaction():
        await holder.execute(statement)
        upgrading = tasks.create_task(migrate.up(Target(dsn), Options(report=progress.append)))
        await progress.shows(f"{step}: waiting for", f"process {holder.get_server_pid()} (", "'checkout'")
        for _ in range(3):
            await work(dsn)
        assert not upgrading.done()
    assert [step.number for step in upgrading.result()] == list(range(last_migration(installed) + 1, LAST + 1))


@pytest.mark.soak
async def test_the_command_gives_up_in_time_and_keeps_the_earlier_migrations(dsn, tmp_path):
    await install(dsn, "0.4.0")
    async with connected(dsn) as holder, holder.transaction():
        await holder.execute(ENQUEUE)
        done = run_rota(["migrate", "up", "--timeout", "0.5"], folder=tmp_path, environ={"ROTA_DSN": dsn})
    assert done.status == 1
    assert "gave up on 0077" in done.err and "after waiting 0.5 s for" in done.err and "--timeout" in done.err
    assert done.out == "applied 0075_schema_source\napplied 0076_previous_release\n"
    assert (await migrate.status(Target(dsn)))[0][-1].number == 76


@pytest.mark.ci
async def test_an_interrupted_build_is_repaired_and_the_schema_equals_a_new_one(dsn, migrated_dsn):
    await install(dsn)
    async with connected(dsn) as holder:
        async with holder.transaction():
            await holder.execute("LOCK rota.ended_jobs IN ROW EXCLUSIVE MODE")
            with pytest.raises(DatabaseError, match=rf"on index ended_jobs_kind .* process {holder.get_server_pid()} "):
                await migrate.up(Target(dsn), Options(timeout_s=0.3))
        assert await holder.fetchval(INVALID) == 1
        assert (await migrate.status(Target(dsn)))[0][-1].number == 16
        await migrate.up(Target(dsn))
        assert await holder.fetchval(INVALID) == 0
    assert await content(Target(dsn)) == await content(Target(migrated_dsn))


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("pooler", ["none", "transaction"])
async def test_several_processes_upgrade_at_once(any_dsn, tmp_path, pooler):
    await install(any_dsn)
    with contextlib.ExitStack() as stack:
        dsn = any_dsn if pooler == "none" else stack.enter_context(pgbouncer(any_dsn, tmp_path / "pool", connections=4))
        done = await asyncio.gather(*(migrate.up(Target(dsn, pooler=pooler)) for _ in range(4)))
    assert sorted(step.number for steps in done for step in steps) == list(range(RELEASED + 1, LAST + 1))
    async with connected(any_dsn) as conn:
        assert await conn.fetchval(INVALID) == 0


@pytest.mark.soak
async def test_a_pooler_with_one_connection_is_enough_and_keeps_its_settings(dsn, tmp_path, monkeypatch):
    monkeypatch.setattr(upgrade, "BUILD_START_S", 0.1)
    await install(dsn)
    async with connected(dsn) as conn:
        await conn.execute(f"ALTER DATABASE {urlsplit(dsn).path[1:]} SET statement_timeout = '1h'")
    with pgbouncer(dsn, tmp_path / "pool", connections=1) as pooled:
        await migrate.up(Target(pooled, pooler="transaction"))
        async with connected(pooled) as conn:
            assert await conn.fetchval("SHOW statement_timeout") == "1h"
    await migrate.require_current(Target(dsn))


@pytest.mark.ci
async def test_an_enqueue_that_waits_for_the_last_migration_fails_or_stores_a_whole_job(dsn, monkeypatch):
    """That migration drops the function that the enqueue is running."""
    await install(dsn)
    *steps, last = migrate.migrations("rota")
    gate = "LOCK rota.open_jobs; SET LOCAL lock_timeout = 0; SELECT pg_advisory_xact_lock(7);"
    monkeypatch.setattr(migrate, "migrations", lambda _schema: [*steps, replace(last, text=f"{last.text}\n{gate}")])
    waiting = "SELECT count(*) FROM pg_locks JOIN pg_database d ON d.oid = database WHERE datname = current_database()"
    async with connected(dsn) as conn, connected(dsn) as producer:
        async with asyncio.TaskGroup() as tasks:
            await conn.execute("SELECT pg_advisory_lock(7)")
            tasks.create_task(migrate.up(Target(dsn)))
            await until(lambda: conn.fetchval(f"{waiting} AND NOT granted AND locktype = 'advisory'"))
            enqueued = asyncio.gather(producer.fetchval(ENQUEUE), return_exceptions=True)
            await until(lambda: conn.fetchval(f"{waiting} AND NOT granted AND pid = {producer.get_server_pid()}"))
            await conn.execute("SELECT pg_advisory_unlock(7)")
        (outcome,) = await enqueued
        stored = await conn.fetch("SELECT id, kind, payload FROM rota.jobs WHERE state = 'queued'")
        assert stored == ([] if isinstance(outcome, asyncpg.PostgresError) else [(outcome, "work", "{}")])
        assert await producer.fetchval(ENQUEUE) is not None


async def test_django_lets_the_queue_work_while_it_waits(dsn, tmp_path):
    pytest.importorskip("django")
    await install(dsn)
    argv = [sys.executable, str(SITE / "manage.py"), "migrate", "rota"]
    variables = {name: environment(dsn)[name] for name in ("SHOP_DATABASE", "DJANGO_SETTINGS_MODULE")}
    async with connected(dsn) as writer, connected(dsn) as reader:
        await writer.execute(f"BEGIN; {ENQUEUE}")
        await reader.execute("BEGIN; LOCK rota.tries IN ACCESS SHARE MODE")
        with running(argv, folder=tmp_path, environ=variables | {"PYTHONWARNINGS": ""}) as django:
            django.says(f"0016_failures: waiting for process {reader.get_server_pid()} ")
            await work(dsn)
            await reader.execute("COMMIT")
            django.says("index open_jobs_webhook: building concurrently")
            await work(dsn)
            await writer.execute("COMMIT")
            assert django.status() == 0, django.err
    assert (await migrate.status(Target(dsn)))[0][-1].number == LAST


@pytest.mark.ci
def test_the_command_waits_for_a_database_that_is_not_there_yet(dsn, tmp_path, default_server):
    sockets, later = parse_qs(urlsplit(dsn).query)["host"][0], tmp_path / "later"
    address = f"host={later} dbname={urlsplit(dsn).path[1:]} user=rota"
    with running([*ROTA, "migrate", "up", "--wait", "10m"], folder=tmp_path, environ={"ROTA_DSN": address}) as command:
        command.says("Waiting up to")
        later.symlink_to(sockets)
        assert command.status() == 0, command.err
    assert run_psql(default_server.binaries, dsn, "SELECT max(number) FROM rota.migrations") == str(LAST)


async def test_the_wait_for_a_database_ends(tmp_path):
    progress = []
    with pytest.raises(DatabaseAway, match="does not answer"):
        await migrate.up(Target(f"host={tmp_path} dbname=shop user=rota"), Options(report=progress.append), wait_s=0.1)
    assert len(progress) <= 1
