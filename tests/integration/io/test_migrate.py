"""Migrations on a real PostgreSQL: concurrency, version mismatches, other schemas, and the SQL script."""

import asyncio
from collections.abc import Callable
from pathlib import Path

import asyncpg
import psycopg
import pytest

from rota.errors import DatabaseAway, DatabaseError, SchemaError, SettingsError
from rota.io.postgres.database import Database, Target, channel
from rota.io.postgres.migrate import Migration, _connected, migrations, require_current, script, status, up
from rota.model.ids import Holder
from rota.queue.io.store import Store
from rota.queue.job import ClaimRequest, Finish, NewJob, Outcome, State
from rota.version import PREVIOUS_PROGRAM, PREVIOUS_RELEASE
from tests.old_schemas import install_release
from tests.postgres_servers import Server, run_psql

HOLDER = Holder("here:1:aa")

# Lists every object in a schema, with its definition.
CONTENT = """
    SELECT 'relation ' || c.relname || ' ' || c.relkind::text || c.relpersistence::text
           || coalesce(' ' || c.reloptions::text, '')
    FROM pg_class AS c WHERE c.relnamespace = $1::text::regnamespace
    UNION ALL
    SELECT 'column ' || c.relname || ' ' || a.attnum || ' ' || a.attname || ' ' || format_type(a.atttypid, a.atttypmod)
           || a.attnotnull::text || coalesce(' ' || pg_get_expr(d.adbin, d.adrelid), '')
    FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid
    LEFT JOIN pg_attrdef AS d ON d.adrelid = c.oid AND d.adnum = a.attnum
    WHERE c.relnamespace = $1::text::regnamespace AND a.attnum > 0
    UNION ALL
    SELECT 'index ' || pg_get_indexdef(i.indexrelid)
    FROM pg_index AS i JOIN pg_class AS c ON c.oid = i.indexrelid WHERE c.relnamespace = $1::text::regnamespace
    UNION ALL
    SELECT 'constraint ' || conname || ' ' || pg_get_constraintdef(oid)
    FROM pg_constraint WHERE connamespace = $1::text::regnamespace AND contype <> 'n'
    UNION ALL
    SELECT 'function ' || pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = $1::text::regnamespace
    UNION ALL
    SELECT 'view ' || viewname || ' ' || definition FROM pg_views WHERE schemaname = $1::text
    UNION ALL
    SELECT 'sequence ' || sequencename FROM pg_sequences WHERE schemaname = $1::text
    ORDER BY 1
"""


async def content(target: Target) -> list[str]:
    conn = await asyncpg.connect(target.dsn, server_settings={"search_path": ""})  # so names are schema-qualified
    try:
        return [row[0] for row in await conn.fetch(CONTENT, target.schema)]
    finally:
        await conn.close()


async def execute(target: Target, command: str) -> None:
    conn = await asyncpg.connect(target.dsn)
    try:
        await conn.execute(command)
    finally:
        await conn.close()


@pytest.mark.ci
async def test_many_processes_migrate_at_once(any_dsn: str) -> None:
    target = Target(any_dsn)
    done = await asyncio.gather(*(up(target) for _ in range(6)))
    all_steps = [step.number for step in migrations("rota")]
    assert sorted([step.number for step in steps] for steps in done) == [[]] * 5 + [all_steps]
    applied, missing = await status(target)
    assert ([step.number for step in applied], missing) == (all_steps, [])
    await require_current(target)
    assert await up(target) == []


async def test_an_empty_database_has_all_migrations_pending(dsn: str) -> None:
    applied, missing = await status(Target(dsn))
    assert (applied, [step.number for step in missing]) == ([], [step.number for step in migrations("rota")])


async def test_steps_are_numbered_without_a_gap() -> None:
    assert [step.number for step in migrations("rota")] == list(range(1, len(migrations("rota")) + 1))


@pytest.mark.ci
async def test_an_older_program_stops_at_a_newer_schema(dsn: str) -> None:
    target = Target(dsn)
    await up(target)
    await execute(target, "INSERT INTO rota.migrations (number, name, applied_by) VALUES (9999, 'moons', '99.0')")
    for operation in (up, status, require_current):
        with pytest.raises(SchemaError, match=r"newer than this program: it has 9999_moons \(by Rota 99\.0\)"):
            await operation(target)


@pytest.mark.ci
async def test_an_older_schema_is_rejected_with_advice(dsn: str) -> None:
    install_release(dsn, PREVIOUS_RELEASE)
    pending = migrations("rota")[PREVIOUS_PROGRAM:]
    names = ", ".join(step.label for step in pending)
    with pytest.raises(SchemaError, match=f"lacks {names}. Run: rota migrate up"):
        await require_current(Target(dsn))
    assert await up(Target(dsn)) == pending
    await require_current(Target(dsn))


@pytest.mark.soak
async def test_the_script_creates_the_same_schema_as_up(any_dsn: str, server: Server, tmp_path: Path) -> None:
    await up(Target(any_dsn))
    by_up = await content(Target(any_dsn))
    with server.database() as other:
        run_psql(server.binaries, other, script=script("rota"))
        by_script = await content(Target(other))
        await require_current(Target(other))
        assert await up(Target(other)) == []
    assert by_script == by_up
    assert len(by_up) > 50


@pytest.mark.soak
async def test_a_second_schema_is_identical_and_independent(any_dsn: str) -> None:
    first, second = Target(any_dsn), Target(any_dsn, schema="jobs_2")
    await up(first)
    await up(second)
    assert {line.replace("jobs_2", "rota") for line in await content(second)} == set(await content(first))
    assert channel("jobs_2") == "jobs_2_wake"
    databases = [Database(first), Database(second)]
    try:
        stores = [Store(database) for database in databases]
        added = await stores[1].enqueue(NewJob("work"))
        assert (await stores[0].poll(["work"], holder=HOLDER)).next_due_s is None
        assert await stores[0].claim([ClaimRequest("work", 9, 60.0, 3)], holder=HOLDER) == []
        (job,) = await stores[1].claim([ClaimRequest("work", 9, 60.0, 3)], holder=HOLDER)
        assert await stores[1].finish([Finish(job.lease, Outcome.DONE)]) == {added.id: State.DONE}
    finally:
        for database in databases:
            await database.stop()


@pytest.mark.soak
async def test_schemas_migrate_at_the_same_time(dsn: str) -> None:
    targets = [Target(dsn, schema=f"s{number}") for number in range(3)]
    done = await asyncio.gather(*(up(target) for target in targets for _ in range(2)))
    assert sum(bool(steps) for steps in done) == 3


@pytest.mark.parametrize("schema", ["Rota", "pg_rota", "1st", "a-b", 'a"b', "", "x" * 42])
async def test_an_unsafe_schema_name_is_rejected(schema: str) -> None:
    with pytest.raises(SettingsError):
        migrations(schema)


async def test_a_missing_schema_is_named(dsn: str) -> None:
    database = Database(Target(dsn))
    try:
        store = Store(database)
        for operation in (
            store.enqueue(NewJob("work")),
            store.claim([ClaimRequest("work", 1, 60.0, 3)], holder=HOLDER),
            store.poll(["work"], holder=HOLDER),
        ):
            with pytest.raises(
                SchemaError, match=r"The schema 'rota' in .* is missing or incomplete. Run: rota migrate up"
            ):
                await operation
        with pytest.raises(SchemaError, match=r"does not exist yet. Run: rota migrate up"):
            await require_current(database.target)
    finally:
        await database.stop()


async def test_a_user_without_the_create_privilege_gets_advice(dsn: str, psql: Callable[[str, str], str]) -> None:
    psql(dsn, "CREATE ROLE test_poor")
    try:
        unprivileged = Target(f"{dsn}{'&' if '?' in dsn else '?'}options=-c%20role%3Dtest_poor")
        with pytest.raises(DatabaseError, match=r"may not .* the schema 'rota'.*rota migrate --sql") as caught:
            await up(unprivileged)
        assert not isinstance(caught.value, DatabaseAway | SchemaError)
    finally:
        psql(dsn, "DROP ROLE test_poor")


@pytest.mark.soak
async def test_a_failed_migration_is_rolled_back_completely(dsn: str, monkeypatch: pytest.MonkeyPatch) -> None:
    steps = migrations("rota")
    await up(Target(dsn))
    broken = Migration(len(steps) + 1, "broken", "CREATE TABLE rota.half (id integer); SELECT 1 / 0;")
    with monkeypatch.context() as patch:
        patch.setattr("rota.io.postgres.migrate.migrations", lambda _schema: [*steps, broken])
        with pytest.raises(asyncpg.DivisionByZeroError):
            await up(Target(dsn))
    applied, _ = await status(Target(dsn))
    assert len(applied) == len(steps)
    assert not [line for line in await content(Target(dsn)) if line.startswith("relation half")]


async def test_a_database_whose_encoding_cannot_store_all_text_is_rejected(default_server: Server) -> None:
    """In LATIN1 a job's error may be impossible to store, and the job would then be retried forever."""
    name = "latin"
    default_server.psql(f"CREATE DATABASE {name} TEMPLATE template0 ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C'")
    try:
        for operation in (up, status, require_current):
            with pytest.raises(DatabaseError, match=r"has the encoding LATIN1.* created with ENCODING 'UTF8'"):
                await operation(Target(default_server.dsn_of(name)))
    finally:
        default_server.psql(f"DROP DATABASE {name} WITH (FORCE)")


@pytest.mark.ci
async def test_the_schema_can_be_shared_with_an_applications_usual_tables(dsn, psql):
    tables = ("accounts", "api_tokens", "audit_log", "sessions", "users", "webhook_deliveries", "webhook_events")
    psql(dsn, "".join(f"CREATE TABLE public.{name} (id integer PRIMARY KEY);" for name in tables))
    assert len(await up(Target(dsn, schema="public"))) == len(migrations("public"))


async def test_a_connection_that_is_lost_after_its_work_is_no_error(dsn: str) -> None:
    """Closing it raises BrokenPipeError, on which a command would exit without a message."""
    async with _connected(Target(dsn)) as conn:
        # This blocks the event loop, which therefore does not see the end of the connection before it closes it.
        with psycopg.connect(dsn) as other:
            other.execute("SELECT pg_terminate_backend(%s, 30000)", [conn.get_server_pid()])
    assert conn.is_closed()
