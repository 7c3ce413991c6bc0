"""Rules for every table and function, present or future, and Rota under a publication of all tables."""

import re

import psycopg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Target
from rota.queue.io.store import Store
from tests.integration.console.history import OWN, fill, shop
from tests.integration.console.routes import GET_PATHS, filled_in
from tests.integration.console.sites import serving
from tests.integration.monitor.test_statistics import add
from tests.integration.project.roles import current_grants
from tests.old_schemas import released_sql
from tests.pages import ROOT
from tests.pruning import pruner_of

PUBLISH = "CREATE PUBLICATION everything FOR ALL TABLES"
# Unlogged tables are never published. Each partition needs an identity of its own, and PostgreSQL 18 refuses one that
# includes a generated column.
WITHOUT_IDENTITY = """
    SELECT c.relname FROM pg_class AS c
    LEFT JOIN pg_index AS i ON i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
        AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END
    WHERE c.relnamespace = 'rota'::regnamespace AND c.relkind IN ('r', 'p') AND c.relpersistence = 'p'
      AND (c.relreplident <> 'f' AND i.indrelid IS NULL OR EXISTS (
          SELECT FROM pg_attribute AS a WHERE a.attrelid = c.oid AND a.attgenerated <> ''
             AND (c.relreplident = 'f' OR a.attnum = ANY (i.indkey))))
    ORDER BY 1"""
TABLES = "SELECT tablename FROM pg_tables WHERE schemaname = 'rota'"


@pytest.mark.soak
def test_every_table_has_a_replica_identity(any_migrated_dsn, psql):
    assert psql(any_migrated_dsn, WITHOUT_IDENTITY) == "", "Add a primary key."
    deletes = "".join(f"DELETE FROM rota.{table};" for table in psql(any_migrated_dsn, TABLES).split())
    psql(any_migrated_dsn, f"{PUBLISH}; {deletes}")


def test_the_rule_finds_the_usual_mistakes(migrated_dsn, psql):
    psql(
        migrated_dsn,
        """
        CREATE TABLE rota.bare (a integer UNIQUE);
        CREATE TABLE rota.deferred (a integer PRIMARY KEY DEFERRABLE);
        CREATE TABLE rota.generated (a integer, b integer GENERATED ALWAYS AS (a) STORED);
        ALTER TABLE rota.generated REPLICA IDENTITY FULL;
        CREATE TABLE rota.parent (a integer) PARTITION BY LIST (a);
        ALTER TABLE rota.parent REPLICA IDENTITY FULL;
        CREATE TABLE rota.part PARTITION OF rota.parent DEFAULT;
        CREATE UNLOGGED TABLE rota.unlogged (a integer);
        DROP INDEX rota.queued_counts_key""",
    )
    assert psql(migrated_dsn, WITHOUT_IDENTITY).split() == ["bare", "deferred", "generated", "part", "queued_counts"]


@pytest.mark.ci
@pytest.mark.matrix
@pytest.mark.parametrize("installed", [None, "0.1.0", "0.2.0"])
async def test_a_published_database_is_migrated_and_pruned(any_dsn, installed):
    database = Database(Target(any_dsn), size=1)
    with psycopg.connect(any_dsn, autocommit=True) as conn:
        conn.execute(PUBLISH)
        if installed:
            conn.execute(released_sql(installed))
            add(conn)
        await migrate.up(database.target)
        add(conn)
        try:
            pruner = pruner_of(Store(database), 1)
            assert await pruner.prune() == (60 if installed else 30)
        finally:
            await database.stop()
        charted = "SELECT sum(done) FROM rota.ended_series WHERE scope = 'all' AND step_s = 60"
        assert conn.execute(charted).fetchone() == (36 if installed else 18,)
        conn.execute("SELECT rota.enqueue('mail'); SELECT rota.count_queued()")


@pytest.mark.soak
async def test_the_console_and_webhooks_work_in_a_published_database(migrated_dsn, psql, monkeypatch):
    monkeypatch.setattr("rota.queue.monitor.io.statistics.UNCOUNTED_MAX", 0)
    monkeypatch.setattr("rota.queue.monitor.io.statistics.QUEUED_LIVE_MAX", 0)
    psql(migrated_dsn, PUBLISH)
    async with serving(shop(migrated_dsn)) as site:
        things, admin = (await fill(site))[OWN], await site.client()
        urls = [url for path in GET_PATHS for url in filled_in(path, things)]
        assert [url for url in urls if (await admin.get(url)).status_code >= 500] == []
        target = psql(migrated_dsn, "SELECT id FROM rota.webhook_targets LIMIT 1")
        await site.app.webhooks.rotate_secret(target)
        await site.app.webhooks.remove(target)
    assert psql(migrated_dsn, "SELECT count(*) FROM rota.rollup") == "1"


def test_the_manual_gives_the_retention_of_every_table(migrated_dsn, psql):
    section = (ROOT / "docs/reference/database.md").read_text().partition("\n## When rows are deleted\n")[2]
    first_column = re.findall(r"(?m)^\|[^|]+", section)
    assert sorted(re.findall(r"`(\w+)`", "".join(first_column))) == sorted(psql(migrated_dsn, TABLES).split())


def test_a_function_that_runs_as_the_owner_is_in_the_grants_or_a_private_trigger(migrated_dsn, psql):
    definers = "SELECT proname FROM pg_proc WHERE pronamespace = 'rota'::regnamespace AND prosecdef AND prorettype"
    granted = re.findall(r'"rota"\.(\w+)', "".join(re.findall(r"(?m)^GRANT EXECUTE[^;]*", current_grants("any"))))
    assert set(granted) == set(psql(migrated_dsn, f"{definers} <> 'trigger'::regtype").split())
    public = f"{definers} = 'trigger'::regtype AND has_function_privilege('public', oid, 'EXECUTE')"
    assert psql(migrated_dsn, public) == ""
