"""A program keeps working on the schema of a later release that supports it, and refuses one that does not."""

import signal
from pathlib import Path

import asyncpg
import pytest

import rota
from rota.errors import SchemaError
from rota.io.net.loopback import free_port
from rota.io.postgres import migrate, migration_sql
from rota.io.postgres.database import Target, statement
from tests.compat.deployment import Deployment
from tests.integration.contrib import django_project
from tests.integration.health.services import READY, get, service

pytestmark = pytest.mark.ci

SOURCE = Path(rota.__file__).parent
LAST = migrate.migrations("rota")[-1].number
ADD_COLUMNS = """
    DO $$
    DECLARE
        relation record;
    BEGIN
        FOR relation IN SELECT oid::regclass AS name, relkind FROM pg_class
                        WHERE relnamespace = 'rota'::regnamespace AND relkind IN ('r', 'v') ORDER BY relkind
        LOOP
            EXECUTE CASE relation.relkind
                WHEN 'r' THEN format('ALTER TABLE %s ADD COLUMN added_later json', relation.name)
                ELSE format('CREATE OR REPLACE VIEW %s AS SELECT *, NULL::json AS added_later FROM (%s) AS previous',
                            relation.name, rtrim(pg_get_viewdef(relation.name), ';')) END;
        END LOOP;
    END $$"""


async def apply_next(dsn, oldest_program, text="SELECT 1"):
    """Applies an invented migration, as a later release would."""
    steps = [*migrate.migrations("rota"), migrate.Migration(LAST + 1, "invented", text)]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(migrate, "migrations", lambda _schema: steps)
        patch.setattr(migration_sql, "PREVIOUS_PROGRAM", oldest_program)
        assert await migrate.up(Target(dsn)) == steps[-1:]


async def test_a_migration_that_needs_a_later_program_is_refused(migrated_dsn):
    await apply_next(migrated_dsn, LAST + 1)
    message = rf"it has {LAST + 1:04}_invented .* with migration {LAST + 1:04}\. .* last migration is {LAST:04}\."
    for operation in (migrate.up, migrate.status, migrate.require_current):
        with pytest.raises(SchemaError, match=message):
            await operation(Target(migrated_dsn))


async def test_a_worker_runs_through_a_migration_that_adds_columns_and_everything_starts_after_it(
    migrated_dsn, tmp_path
):
    with Deployment(tmp_path / "shop", migrated_dsn) as site:

        def complete_a_job(jobs):
            site.sql("SELECT rota.enqueue('page', '7')")
            site.wait_until(f"count(*) = {jobs} FROM rota.ended_jobs WHERE kind = 'page' AND result = '7'")

        site.environ["ROTA_EXEC_ADDRESSES"] = f"127.0.0.1:{free_port()}"
        worker = site.start("first", "worker", "shop:app")
        complete_a_job(1)
        await apply_next(migrated_dsn, LAST, ADD_COLUMNS)
        complete_a_job(2)
        worker.signal(signal.SIGTERM)
        assert worker.status() == 0

        site.start("second", "worker", "shop:app")
        complete_a_job(3)
        site.start_gateway(free_port())
        note = f"newer than this program ({LAST + 1:04}_invented), and supports it"
        for command in (("migrate", "up"), ("migrate", "status")):
            done = site.rota(*command)
            assert (done.status, note in done.out) == (0, True), done
        assert note in site.rota("doctor").out
        status = site.json("migrate", "status")
        assert (status["program"], status["oldest_program"], status["missing"]) == (LAST, LAST, [])


@pytest.mark.soak
async def test_a_console_serves_on_a_newer_schema(migrated_dsn, tmp_path):
    await apply_next(migrated_dsn, LAST, ADD_COLUMNS)
    with service(tmp_path, "console", "--port", "0", ROTA_DSN=migrated_dsn) as console:
        console.becomes(READY)
        assert get(console.own_port(), "/login")[0] == 200


@pytest.mark.soak
async def test_django_migrates_and_passes_its_checks_on_a_newer_schema(migrated_dsn):
    pytest.importorskip("django")
    await apply_next(migrated_dsn, LAST, ADD_COLUMNS)
    django_project.run(migrated_dsn, "manage.py", "migrate", "--no-color")
    assert "no issues" in django_project.run(migrated_dsn, "manage.py", "check", "--database", "default")


async def test_no_statement_changes_its_result_when_columns_are_added(migrated_dsn):
    """PostgreSQL rejects a prepared statement whose result has changed, so none may return `*` of a table."""
    conn = await asyncpg.connect(migrated_dsn, statement_cache_size=0)

    async def results():
        found = {}
        for path in SOURCE.glob("**/io/sql/**/*.sql"):
            package = ".".join(path.parent.relative_to(SOURCE.parent).parts)
            prepared = await conn.prepare(statement(package, path.name, "rota"))
            found[str(path.relative_to(SOURCE))] = prepared.get_attributes()
        return found

    try:
        before = await results()
        await conn.execute(ADD_COLUMNS)
        after = await results()
    finally:
        await conn.close()
    assert len(before) > 100
    assert [name for name in before if after[name] != before[name]] == []


@pytest.mark.parametrize("command", ["gateway", "console"])
async def test_a_server_names_the_migration_that_does_not_support_it(migrated_dsn, tmp_path, command):
    await apply_next(migrated_dsn, LAST + 1)
    with Deployment(tmp_path / "shop", migrated_dsn) as site:
        site.start(command, command, "--port", str(free_port())).says(f"it has {LAST + 1:04}_invented")
