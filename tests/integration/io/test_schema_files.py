"""The subject files of the schema are valid, and the last migration and the architecture page match them."""

import re

import psycopg

from rota.io.postgres import migrate, schema_source
from rota.io.postgres.database import fill_in
from rota.io.postgres.migration_sql import LAST_ARCHIVED
from tests.pages import ROOT

JOB_TABLES = ("open_jobs", "ended_jobs")


def test_the_last_migration_states_the_checksum_of_the_routines():
    """Without a new migration, no database of the last release would get a changed routine."""
    stated = re.findall(r"(?m)^-- routines: (\w+)$", migrate.migrations("rota")[-1].text)
    assert stated == [schema_source.routines_checksum()], "Update that line, or add a migration if it is released."


def test_no_migration_after_the_archive_defines_a_routine():
    routine = r"CREATE [A-Z ]*(FUNCTION|PROCEDURE|VIEW|TRIGGER)|GRANT "
    assert [step.label for step in migrate.migrations("rota")[LAST_ARCHIVED:] if re.search(routine, step.text)] == []


def test_each_function_is_defined_once_and_has_a_valid_body(any_migrated_dsn):
    functions = schema_source.definitions(*schema_source.FUNCTIONS)
    with psycopg.connect(any_migrated_dsn) as conn:
        conn.execute("SET check_function_bodies = on")
        for function in functions:
            conn.execute(fill_in(function.replacement, schema="rota"))
        names = conn.execute("SELECT proname FROM pg_proc WHERE pronamespace = 'rota'::regnamespace").fetchall()
    assert sorted(names) == sorted((function.name,) for function in functions)


def test_a_statement_ends_at_a_semicolon_outside_quotes_and_comments():
    statements = [
        "CREATE TABLE :\"schema\".a (b text DEFAULT ';''--',  -- it's; $$\n c integer DEFAULT -1);",
        'CREATE FUNCTION :"schema".f(text) RETURNS text AS $f$ SELECT $1; SELECT $$\';$$ $f$;',
    ]
    parsed = schema_source.parse("-- it's;\n" + "  -- beside\n\n".join(statements) + "\n-- the end;\n")
    assert [(each.name, each.text) for each in parsed] == list(zip("af", statements, strict=True))


def test_every_column_and_trigger_of_the_job_tables_is_explained():
    comments = " ".join(re.findall(r"(?m)^--.*", (schema_source.FOLDER / "job_tables.sql").read_text()))
    (table,) = (each for each in schema_source.definitions("TABLE") if each.name == "open_jobs")
    names = set(re.findall(r"(?m)^    (\w+) +[a-z]", table.text)) - {"CONSTRAINT"}
    assert {"id", "key_xact"} < names
    names |= {trigger.name for trigger in schema_source.definitions("TRIGGER") if trigger.table in JOB_TABLES}
    assert names - set(re.findall(r"\w+", comments)) == set()


def test_the_architecture_page_lists_every_other_trigger():
    tables = {trigger.name: trigger.table for trigger in schema_source.definitions("TRIGGER")}
    section = (ROOT / "docs/ARCHITECTURE.md").read_text().partition("### Triggers")[2].partition("\n#")[0]
    listed = set(re.findall(r"`(\w+)`", "".join(re.findall(r"(?m)^\|[^|]+", section))))
    assert {name for name, table in tables.items() if table not in JOB_TABLES} <= listed <= tables.keys()
