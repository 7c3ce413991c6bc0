"""The subject files of the schema are valid, and the last migration and the architecture page match them."""

import hashlib
import re

import psycopg

from rota.io.postgres import migrate, schema_source
from rota.io.postgres.database import fill_in
from rota.version import PREVIOUS_PROGRAM, PREVIOUS_RELEASE, __version__
from tests.old_schemas import DUMPS, VERSIONS, last_migration
from tests.pages import ROOT

JOB_TABLES = ("open_jobs", "ended_jobs")


def test_the_last_migration_states_the_checksum_of_the_routines():
    """Without a new migration, no database of the last release would get a changed routine."""
    stated = re.findall(r"(?m)^-- routines: (\w+)$", migrate.migrations("rota")[-1].text)
    routines = schema_source.definitions(*schema_source.FUNCTIONS, *schema_source.TRACKED)
    checksum = hashlib.sha256(" ".join(sorted(each.checksum for each in routines)).encode()).hexdigest()[:10]
    assert stated == [checksum], "Update that line, or add a migration if it is released."


def test_no_migration_defines_or_calls_a_routine():
    """During an upgrade, a database has the routines of whichever release it comes from."""
    routines = "|".join(each.name for each in schema_source.definitions(*schema_source.FUNCTIONS))
    views = "|".join(each.name for each in schema_source.definitions("VIEW"))
    defines = r'(CREATE|DROP|ALTER) [A-Z ]*(FUNCTION|PROCEDURE|VIEW) [A-Z ]*"rota"|CREATE [A-Z ]*TRIGGER'
    calls = rf'"rota"\.(({routines})\(|({views})\b)'
    assert [step.label for step in migrate.migrations("rota") if re.search(f"{defines}|{calls}", step.text)] == []


def test_the_previous_release_is_the_last_recorded_one():
    previous = [version for version in VERSIONS if version != __version__][-1]
    assert (previous, last_migration(previous)) == (PREVIOUS_RELEASE, PREVIOUS_PROGRAM), "Raise them in version.py."


def test_each_function_of_a_release_is_current_or_retired(migrated_dsn):
    """The tests that compare an upgraded schema with a new one also find views and triggers."""
    dumps = "".join(path.read_text() for path in DUMPS.values())
    released = set(re.findall(r"(?m)^-- Name: (.*); Type: (FUNCTION|PROCEDURE);", dumps))
    retired = " ".join(each.text for each in schema_source.definitions(*schema_source.RETIRED))
    retired = re.sub(r"\(\s+", "(", " ".join(retired.split()))
    wrong = []
    with psycopg.connect(migrated_dsn) as conn:
        for signature, kind in sorted(released):
            (is_current,) = conn.execute("SELECT to_regprocedure(%s) IS NOT NULL", [f"rota.{signature}"]).fetchone()
            drop = f"DROP {kind} IF EXISTS rota.{signature};"
            drop = drop.replace("rota.", ':"schema".').replace("timestamp with time zone", "timestamptz")
            if is_current == (drop in retired):
                wrong.append(f"{'Remove' if is_current else 'Add'} {drop}")
    assert not wrong, "\n".join(["In schema/retired.sql:", *wrong])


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
