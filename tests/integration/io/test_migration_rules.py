"""A migration after the previous release keeps what that release uses, and reads no table while it blocks workers.

docs/HACKING.md has the rules. The checks apply each migration to the one before, so they see what PostgreSQL does.
"""

import re

import asyncpg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.migrate import Migration
from rota.version import PREVIOUS_PROGRAM, PREVIOUS_RELEASE
from tests.old_schemas import install_release

# Each row is something that a program may use. A table that is dropped and created again has another id.
COLUMNS = """
    SELECT concat(c.relname, '.', a.attname), c.oid, a.atttypid, a.atttypmod
    FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid
    WHERE c.relnamespace = 'rota'::regnamespace AND c.relkind = 'r' AND a.attnum > 0 AND NOT a.attisdropped"""
# Index builds, rewrites, validations of constraints and updates all count as scans.
SCANS = """
    SELECT relname, seq_scan + coalesce(idx_scan, 0) FROM pg_stat_xact_user_tables
    WHERE schemaname = 'rota' AND relname <> 'migrations'"""
# The locks that block writes to a whole table.
BLOCKING = """
    SELECT relation FROM pg_locks
    WHERE pid = pg_backend_pid()
      AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
      AND relation IN (SELECT oid FROM pg_class WHERE relnamespace = 'rota'::regnamespace AND relkind = 'r')"""

EXCEPTIONS = {}
"""What each migration removes because the previous release has stopped using it."""


async def violations(conn, step):
    """Applies a migration as an upgrade does, and returns the rules that it breaks. Its transaction stays open."""
    for index in step.indexes:
        await conn.execute(index.statement)
    await conn.execute("BEGIN")
    # A scan is only counted for a statement that is executed, so empty tables are enough.
    columns, scans = set(map(tuple, await conn.fetch(COLUMNS))), dict(await conn.fetch(SCANS))
    # Only comments remain of a migration that adds just an index, and asyncpg needs a statement.
    await conn.execute(f"SELECT 1;\n{step.for_upgrade(step.indexes)}")
    found = {f"removes {name}" for name, *_ in columns - set(map(tuple, await conn.fetch(COLUMNS)))}
    if await conn.fetch(BLOCKING):
        found |= {f"reads {table}" for table, count in await conn.fetch(SCANS) if count > scans.get(table, count)}
    return found


@pytest.fixture
async def conn(dsn):
    """A connection to the schema of the previous release."""
    install_release(dsn, PREVIOUS_RELEASE)
    conn = await asyncpg.connect(dsn)
    yield conn
    await conn.close()


async def test_each_migration_keeps_the_rules(conn):
    for step in migrate.migrations("rota")[PREVIOUS_PROGRAM:]:
        found = await violations(conn, step)
        assert found == EXCEPTIONS.get(step.label, set()), f"{step.label}: see docs/HACKING.md."
        await conn.execute("COMMIT")


async def test_the_rules_find_the_usual_mistakes(conn):
    cases = {
        "ALTER TABLE rota.ended_jobs ADD COLUMN luck float8 DEFAULT random()": {"reads ended_jobs"},
        "ALTER TABLE rota.open_jobs ADD CHECK (tries < 9)": {"reads open_jobs"},
        "ALTER TABLE rota.open_jobs ADD UNIQUE (trace)": {"reads open_jobs"},
        "ALTER TABLE rota.open_jobs ADD COLUMN note text; UPDATE rota.tries SET error = ''": {"reads tries"},
        "ALTER TABLE rota.tries RENAME error TO failure": {"removes tries.error"},
        "UPDATE rota.tries SET error = ''": set(),
        'CREATE INDEX by_trace ON "rota".ended_jobs (trace);': set(),
        "ALTER TABLE rota.open_jobs ADD COLUMN note text, ADD CHECK (note <> '') NOT VALID": set(),
    }
    for text, expected in cases.items():
        assert await violations(conn, Migration(9999, "example", text)) == expected, text
        await conn.execute("ROLLBACK")


def test_no_migration_names_the_default_schema():
    pattern = r"'rota(?:_wake)?'|'rota\.\w+'::reg"
    assert [step.label for step in migrate.migrations("other") if re.search(pattern, step.text)] == []
