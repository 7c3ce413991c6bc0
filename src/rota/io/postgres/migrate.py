"""Lists and applies the numbered migrations of Rota's schema, and checks that a schema supports this program.

A new schema is created directly from the files in `rota/schema/`. An existing one gets each pending `NNNN_name.sql` of
the folder `migrations` there, in order, and then the routines. A program is identified by the number of its last
migration. It runs on a schema that has all its migrations, unless one records a higher number as its oldest program.
"""

import asyncio
import contextlib
import functools
import re
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final

import asyncpg

from rota.errors import DatabaseAway, DatabaseError, SchemaError
from rota.formats.hints import ROTA
from rota.io.postgres import migration_sql as sql
from rota.io.postgres import schema_source
from rota.io.postgres.database import Connection, Target, connect, fill_in, to_rota_error, why_read_only
from rota.io.postgres.migration_sql import HAS_OBJECTS, LOCK, structure_only
from rota.io.postgres.migration_sql import Migration as Migration  # noqa: PLC0414 - this exports the name
from rota.version import SERVER_VERSION_MIN, __version__
lazy from rota.io.postgres.upgrade import Options, Upgrade

ENCODINGS: Final = frozenset({"UTF8", "SQL_ASCII"})
"""The database encodings that can store any text unchanged."""

RECONNECT_S: Final = 1.0
"""The pause between two attempts to reach an unavailable database."""

_OTHER_OWNER: Final = """
    SELECT relowner::regrole::text FROM pg_class
    WHERE oid = ':"schema".migrations'::regclass AND NOT pg_has_role(relowner, 'USAGE')"""
# See schema/grants.sql. An error, as on a standby, must not stop a process whose grants may be sufficient.
_COMPLETE_GRANTS: Final = """DO $$ BEGIN
    IF has_function_privilege(':"schema".complete_grants()', 'EXECUTE') THEN
        PERFORM :"schema".complete_grants();
    ELSE
        UPDATE :"schema".servers SET holder = holder WHERE false;
    END IF;
EXCEPTION WHEN OTHERS THEN
    NULL;
END $$"""


@dataclass(frozen=True, slots=True)
class Applied:
    """A migration that a database has recorded as applied.

    Attributes:
        by: The version of Rota that applied it.
        oldest_program: The migration that a program must contain to run on the schema after this one.
    """

    number: int
    name: str
    applied_at: datetime
    by: str
    oldest_program: int

    @property
    def label(self) -> str:
        """The name of its file without the extension."""
        return f"{self.number:04}_{self.name}"


def migrations(schema: str) -> list[Migration]:
    """Returns all migrations of this version of Rota, in order, for this schema."""
    return list(_read_migrations(schema))


@functools.lru_cache(maxsize=1)
def _read_migrations(schema: str) -> Sequence[Migration]:
    """Reads the files. Django asks for them once for each of its own migrations."""
    return [
        Migration(number, label.partition("_")[2], fill_in(_text_of(label), schema=schema))
        for number, label in _labels().items()
    ]


def _text_of(label: str) -> str:
    return (schema_source.FOLDER / "migrations" / f"{label}.sql").read_text(encoding="utf-8")


@functools.cache
def _labels() -> dict[int, str]:
    """Returns the labels of all migrations by their numbers, in order, without reading the files."""
    names = sorted(entry.name for entry in (schema_source.FOLDER / "migrations").iterdir())
    return {int(match[2]): match[1] for name in names if (match := re.fullmatch(r"((\d{4})_\w+)\.sql", name))}


def statements(schema: str, *, first: int = 1, grants_to: int | None = None, is_new: bool = False) -> list[str]:
    """Returns the statements that make the schema current, in the caller's transaction.

    Args:
        schema: The name of the schema.
        first: The first migration that may be pending.
        grants_to: The migration that the project's own history has reached. See `migration_sql.inherit_grants`.
        is_new: Whether the schema is known to be new, which leaves out the SQL of an upgrade.
    """
    steps = migrations(schema)
    pending = [] if is_new else steps[first - 1 :]
    found = [f"DO $$ BEGIN PERFORM pg_advisory_xact_lock({LOCK}, hashtext('{schema}')); END $$;", sql.begin(schema)]
    if pending:
        found.append(sql.refuse_old_workers(schema, steps))
    if first == 1:
        found.append(sql.create(schema, steps))
    return [
        *found,
        *(f"-- {step.label}\n{sql.unless_applied(schema, step, steps)}" for step in pending),
        sql.routines(schema, steps),
        sql.hand_over(schema, pending),
        sql.inherit_grants(schema, grants_to or steps[-1].number),
    ]


def script(schema: str) -> str:
    """Returns an SQL script that creates or upgrades the schema, for users who apply changes with their own tools."""
    return "BEGIN;\n\n" + "\n\n".join(statements(schema)) + "\n\nCOMMIT;\n"


async def status(target: Target) -> tuple[list[Applied], list[Migration]]:
    """Returns the applied and the pending migrations.

    Raises:
        DatabaseError: The database is unavailable or cannot be used.
        SchemaError: The schema is too new for this program, or has no record of its migrations.
    """
    async with _connected(target) as conn:
        return await _status(conn, target)


async def up(target: Target, options: Options | None = None, *, wait_s: float = 0) -> list[Migration]:
    """Applies the pending migrations and returns them. It is safe to run concurrently, and raises as `status` does.

    Args:
        target: The database.
        options: How to wait for locks and report progress.
        wait_s: How long to wait for an unavailable database, at the start and after each migration that was applied.
    """
    options = options or Options()
    steps: list[Migration] = []
    deadline, reported = None, None

    def note(committed: Sequence[Migration]) -> None:
        nonlocal deadline, reported
        deadline = reported = None
        steps.extend(committed)
        options.applied(committed)

    while True:
        try:
            await _up(target, replace(options, applied=note))
        except DatabaseAway as error:
            deadline = deadline or time.monotonic() + wait_s
            if time.monotonic() >= deadline:
                raise
            if str(error) != reported:
                reported = str(error)
                options.report(f"{error} Waiting up to {deadline - time.monotonic():.0f} s for it.")
            await asyncio.sleep(RECONNECT_S)
        else:
            return steps


async def _up(target: Target, options: Options) -> None:
    async with _connected(target) as conn, contextlib.AsyncExitStack() as stack:
        applied, missing = await _status(conn, target)
        watch = None
        if applied and missing:
            with contextlib.suppress(DatabaseAway):  # the role may have no second connection
                watch = await connect(target)
                stack.push_async_callback(watch.close)
        steps, pooled = migrations(target.schema), conn.local_settings is not None
        upgrade = Upgrade(conn, watch, schema=target.schema, steps=steps, pooled=pooled, options=options)
        await upgrade.run(grants_to=steps[-1].number)


def describe(committed: Sequence[Migration], schema: str) -> str:
    """Returns the line that reports one commit of `up`."""
    return f"Created the schema {schema}." if len(committed) > 1 else f"applied {committed[0].label}"


def table_names() -> tuple[str, ...]:
    """Returns Rota's tables, except `migrations`. The schema may have the application's own tables too."""
    return tuple(table.name for table in schema_source.definitions("TABLE"))


async def require_current(target: Target) -> None:
    """Raises `SchemaError` unless this program can run on the database's schema, and completes outdated grants."""
    async with _connected(target) as conn:
        applied = await _require_support(conn, target, program=max(_labels()))
        done = {step.number for step in applied}
        missing = [label for number, label in _labels().items() if number not in done]
        if not missing:
            await complete_grants(conn, target.schema)
    if not applied:
        raise SchemaError(
            f"The schema {target.schema!r} in {target.shown} does not exist yet. {target.migration_advice}"
        )
    if missing:
        names = ", ".join(missing)
        raise SchemaError(f"The schema {target.schema!r} in {target.shown} lacks {names}. {target.migration_advice}")


async def complete_grants(conn: Connection, schema: str) -> None:
    """Completes the grants of this connection's role once, if they are an earlier release's and it may claim jobs."""
    with contextlib.suppress(asyncpg.InsufficientPrivilegeError):  # The role may be denied DO blocks.
        await conn.execute(fill_in(_COMPLETE_GRANTS, schema=schema))


async def grant(target: Target, grants: str) -> None:
    """Runs the SQL of `grants.script` in one transaction.

    Raises:
        DatabaseError: The role does not exist, this user may not grant, or the schema is not current.
    """
    await require_current(target)
    async with _connected(target) as conn:
        # PostgreSQL would only warn, and grant nothing.
        if owner := await conn.fetchval(fill_in(_OTHER_OWNER, schema=target.schema)):
            raise DatabaseError(f"Only {owner} may grant access to the schema {target.schema!r}. Connect as that user.")
        try:
            await conn.execute(grants)
        except asyncpg.UndefinedObjectError as error:
            raise DatabaseError(f"In {target.shown}, {error}. Create it first, with CREATE ROLE.") from error


def newer(applied: Sequence[Applied], schema: str) -> list[Applied]:
    """Returns the applied migrations that belong to a later release than this program."""
    last = migrations(schema)[-1].number
    return [step for step in applied if step.number > last]


async def _status(conn: Connection, target: Target) -> tuple[list[Applied], list[Migration]]:
    steps = migrations(target.schema)
    applied = await _require_support(conn, target, program=steps[-1].number)
    done = {step.number for step in applied}
    return applied, [step for step in steps if step.number not in done]


@contextlib.asynccontextmanager
async def _connected(target: Target) -> AsyncIterator[Connection]:
    conn = await connect(target)
    try:
        yield conn
    except asyncpg.InsufficientPrivilegeError as error:
        raise DatabaseError(
            f"This user may not read or create the schema {target.schema!r} in {target.shown}: {error}. "
            f"Run `{ROTA} migrate up` as a user who may, or give the output of `{ROTA} migrate --sql` to an "
            "administrator, who can also create a missing schema for this user: "
            f"CREATE SCHEMA {target.schema} AUTHORIZATION <user>"
        ) from error
    except (asyncpg.UndefinedColumnError, asyncpg.DuplicateObjectError, asyncpg.DuplicateTableError) as error:
        raise SchemaError(
            f"The schema {target.schema!r} in {target.shown} holds something that is not Rota's: {error}. "
            "Choose another schema in ROTA_SCHEMA."
        ) from error
    except asyncpg.ReadOnlySQLTransactionError as error:
        raise DatabaseAway(await why_read_only(conn, target)) from error
    except Exception as error:
        raise to_rota_error(error, target) from error
    finally:
        with contextlib.suppress(OSError, asyncpg.PostgresConnectionError):  # The server has closed it first.
            await conn.close()


async def _require_supported_server(conn: Connection, target: Target) -> None:
    version, encoding = await conn.fetchrow(
        "SELECT current_setting('server_version_num')::integer, current_setting('server_encoding')"
    )
    if version < SERVER_VERSION_MIN:
        raise DatabaseError(
            f"The database at {target.shown} is PostgreSQL {version // 10_000}; Rota needs 14 or later."
        )
    if encoding not in ENCODINGS:
        raise DatabaseError(
            f"The database at {target.shown} has the encoding {encoding}, which cannot store every payload, result "
            "and error. Rota needs a database that was created with ENCODING 'UTF8'."
        )


async def _applied(conn: Connection, target: Target) -> list[Applied]:
    schema = target.schema
    exists: Any = await conn.fetchval("SELECT to_regclass($1)", f'"{schema}".migrations')
    if exists is None:
        return []
    # The column oldest_program is missing in a schema of 0.1.0, and null where a migration supports no older program.
    query = """
        SELECT number, name, applied_at, applied_by, coalesce((to_jsonb(m) ->> 'oldest_program')::integer, number)
        FROM :"schema".migrations AS m ORDER BY number"""
    rows = await conn.fetch(fill_in(query, schema=schema))
    if not rows and await conn.fetchval(fill_in(f"SELECT {HAS_OBJECTS}", schema=schema)):
        raise SchemaError(f"The schema {schema!r} in {target.shown} {structure_only(schema, str(ROTA))}")
    return [Applied(*row) for row in rows]


async def _require_support(conn: Connection, target: Target, *, program: int) -> list[Applied]:
    """Returns the applied migrations, unless the server is unsupported or the schema is too new for this program."""
    await _require_supported_server(conn, target)
    applied = await _applied(conn, target)
    strictest = max(applied, key=lambda step: step.oldest_program, default=None)
    if strictest is not None and strictest.oldest_program > program:
        raise SchemaError(
            f"The schema {target.schema!r} in {target.shown} is newer than this program: it has {strictest.label} "
            f"(by Rota {strictest.by}), which needs a program with migration {strictest.oldest_program:04}. "
            f"This is Rota {__version__}, whose last migration is {program:04}. Run the newer Rota."
        )
    return applied
