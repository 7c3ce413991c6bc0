"""Every migration after 0022 records its oldest program, keeps what that program uses, and reads no existing table.

docs/HACKING.md has the rules. The checks apply each migration to the one before, so they see what PostgreSQL does.
"""

import re
from pathlib import Path

import asyncpg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.migrate import Migration
from tests.old_schemas import archived_sql

FIRST = 23
STEPS = migrate.migrations("rota")
RELEASES = Path(__file__).parents[2] / "compat"

# Each line is something that a program may use. An object that is dropped and created again has another id.
INTERFACE = """
    SELECT concat_ws(' ', 'column', c.oid, c.relname, a.attname, format_type(a.atttypid, a.atttypmod))
    FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid
    WHERE c.relnamespace = 'rota'::regnamespace AND c.relkind IN ('r', 'v') AND a.attnum > 0 AND NOT a.attisdropped
    UNION ALL
    SELECT concat_ws(' ', 'function', oid, oid::regprocedure) FROM pg_proc WHERE pronamespace = 'rota'::regnamespace"""
# Index builds, rewrites, validations of constraints and updates all count as scans.
SCANS = """
    SELECT relname, seq_scan + coalesce(idx_scan, 0) FROM pg_stat_xact_user_tables
    WHERE schemaname = 'rota' AND relname <> 'migrations'"""

EXCEPTIONS = {
    "0076_previous_release": {
        # It reads these before it takes a lock that a worker waits for.
        "reads open_jobs",
        "reads key_holds",
        # Only the workers of 0.3.0 and earlier use these.
        "removes column refused_claims",
        *(
            f"removes function {name}"
            for name in (
                "admit_in_order",
                "admit_jobs",
                "admit_within_limits",
                "claim_turns",
                "complete_follow_up",
                "complete_scheduled_run",
                "may_start",
                "put_back",
                "set_aside",
                "set_child_conditions",
                "write_spawn",
            )
        ),
    },
}


def last_released():
    """Returns the last migration in the recorded databases of the releases."""
    dumps = "".join(path.read_text() for path in RELEASES.glob("*/database.sql"))
    return max(map(int, re.findall(r"INSERT INTO rota\.migrations\b[^;]*?\((\d+), ", dumps)))


async def violations(conn, step):
    """Applies a migration in the current transaction as an upgrade does, and returns the rules that it breaks."""
    # A scan is only counted for a statement that is executed, so empty tables are enough.
    for index in step.indexes:
        await conn.execute(index.statement)
    interface, scans = {line for (line,) in await conn.fetch(INTERFACE)}, dict(await conn.fetch(SCANS))
    # Only comments remain of a migration that adds just an index, and asyncpg needs a statement.
    await conn.execute(f"SELECT 1;\n{step.for_upgrade(step.indexes)}")
    found = [f"reads {table}" for table, count in await conn.fetch(SCANS) if count > scans.get(table, count)]
    found += [f"removes {line}" for line in interface - {line for (line,) in await conn.fetch(INTERFACE)}]
    if step.oldest_program is None:
        found.append("has no line '-- oldest program: N'")
    elif step.oldest_program > max(FIRST, last_released()):
        found.append("does not support the last release")
    return found


@pytest.fixture
async def conn(dsn):
    """A transaction in which the migrations before 0023 have been applied."""
    conn = await asyncpg.connect(dsn)
    try:
        await conn.execute("BEGIN")
        await conn.execute(archived_sql(FIRST - 1))
        yield conn
    finally:
        await conn.close()


@pytest.mark.soak
async def test_each_migration_keeps_the_rules(conn):
    for step in STEPS[FIRST - 1 :]:
        found = {re.sub(r" \d+ (?:rota\.)?(\w+).*", r" \1", line) for line in await violations(conn, step)}
        assert found == EXCEPTIONS.get(step.label, set()), f"{step.label}: see 'A migration' in docs/HACKING.md."


async def test_the_rules_find_the_usual_mistakes(conn):
    header = f"-- oldest program: {FIRST}\n"
    cases = {
        "SELECT 1": "has no line",
        "-- oldest program: 9999\nSELECT 1": "does not support the last release",
        f"{header}ALTER TABLE rota.ended_jobs ADD COLUMN luck float8 DEFAULT random()": "reads ended_jobs",
        f"{header}ALTER TABLE rota.open_jobs ADD CHECK (tries < 9)": "reads open_jobs",
        f"{header}ALTER TABLE rota.open_jobs ADD UNIQUE (trace)": "reads open_jobs",
        f"{header}UPDATE rota.tries SET error = ''": "reads tries",
        f"{header}ALTER TABLE rota.tries RENAME error TO failure": "removes column",
        f"{header}DROP FUNCTION rota.enqueue": "removes function",
        f'{header}CREATE INDEX by_trace ON "rota".ended_jobs (trace);\nSELECT 1': "",
        f"{header}ALTER TABLE rota.open_jobs ADD COLUMN note text, ADD CHECK (note <> '') NOT VALID": "",
    }
    for text, expected in cases.items():
        await conn.execute("SAVEPOINT example")
        found = await violations(conn, Migration(9999, "example", text))
        assert [each[: len(expected)] for each in found] == ([expected] if expected else []), (text, found)
        await conn.execute("ROLLBACK TO example")


def test_no_migration_names_the_default_schema():
    """A function that is copied from docs/schema has that name in its channel, its locks and its casts."""
    pattern = r"'rota(?:_wake)?'|'rota\.\w+'::reg"
    assert [step.label for step in migrate.migrations("other") if re.search(pattern, step.for_upgrade(()))] == []
