"""Driver adapters: run a statement on the caller's connection, so that a job is added in the caller's transaction.

A library is recognised by the class names of the connection, so none has to be imported up front, and only its public
API is used. The adapters never end the caller's transaction, leave a setting changed or use the caller's cursors. That
transaction alone decides whether the jobs are kept. After an error, it is in the same state as after any failed
statement, and Django's `atomic` block knows that it must roll back. `savepoints` protects it from a refusal.

Database errors keep their library's types, so that the caller's `except` clauses still work. Two are translated, with
the original as their cause: an invalid job (`EnqueueError`) and a missing schema (`SchemaError`).
"""

import importlib
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from datetime import timezone
from functools import partial
from typing import Any, Final, cast
from uuid import UUID

from rota.errors import EnqueueError, PayloadError, SchemaError
from rota.io.postgres import framework
from rota.queue.client.placeholders import by_name, named, numbered
from rota.queue.key_sharing import KEY_CONSTRAINT, KeyInUse
from rota.queue.payloads.merging import MERGE_TOO_LARGE

Row = Mapping[str, Any]
ClassName = tuple[str, str]
"""Identifies a class in the tables below: its top-level package and its name."""

TAKEN: Final = (
    "an asyncpg Connection, a psycopg Connection or AsyncConnection (or a cursor of one), a psycopg2 connection, "
    "an SQLAlchemy Connection, AsyncConnection, Session or AsyncSession, or Django's connection"
)

PSYCOPG_FAILED: Final = 3
"""The value of `TransactionStatus.INERROR` in psycopg and psycopg2, which comes from libpq."""

_INVALID_PARAMETER: Final = "22023"
_MISSING: Final = frozenset({"3F000", "42883", "42P01"})
"""The SQLSTATEs for a missing schema, function and table."""

_NUMBERED_DRIVERS: Final = frozenset({"asyncpg"})
_NAMED_DRIVERS: Final = frozenset({"psycopg", "psycopg2"})
"""The drivers of each placeholder style, by SQLAlchemy's names for them."""


async def fetch_on(conn: Any, text: str, args: Sequence[Any], *, schema: str) -> list[Row]:
    """Runs one statement on an asynchronous connection, in that connection's current transaction.

    Errors other than those below are raised as the library's own.

    Args:
        conn: A connection of asyncpg (pooled or not), psycopg or SQLAlchemy.
        text: The statement, with parameters $1 to $n, each with a cast.
        args: The parameters. JSON is passed as text.
        schema: The schema that the statement uses, for error messages.

    Returns:
        The rows, as mappings by column name. The values of a column `id` are UUIDs.

    Raises:
        EnqueueError: The type of connection is not supported, or a job is invalid.
        SchemaError: The schema is missing.
    """
    run = _ASYNC.get(known_name(conn))
    if run is None:
        raise EnqueueError(_unsupported_message(conn, mode="async"))
    try:
        return _with_uuids(await run(conn, text, args))
    except Exception as error:
        translated = translate_error(error, schema=schema)
        if translated is None:
            raise
        raise translated from error


def fetch_on_sync(conn: Any, text: str, args: Sequence[Any], *, schema: str, with_zones: bool = False) -> list[Row]:
    """Like `fetch_on`, on a synchronous connection of psycopg, psycopg2, SQLAlchemy or Django.

    With `with_zones`, Django's connection returns times with their real offsets, whatever its time zone settings.
    """
    run = _SYNC.get(known_name(conn))
    if with_zones and run is _on_django:
        run = partial(_on_django, with_zones=True)
    if run is None:
        raise EnqueueError(_unsupported_message(conn, mode="sync"))
    try:
        return _with_uuids(run(conn, text, args))
    except Exception as error:
        translated = translate_error(error, schema=schema)
        if translated is None:
            raise
        raise translated from error


def is_async(conn: Any) -> bool:
    """Returns whether `fetch_on` accepts this connection."""
    return known_name(conn) in _ASYNC


def is_sync(conn: Any) -> bool:
    """Returns whether `fetch_on_sync` accepts this connection."""
    return known_name(conn) in _SYNC


def is_asyncpg(conn: Any) -> bool:
    """Returns whether this is an asyncpg connection, or a pool's proxy for one."""
    return _ASYNC.get(known_name(conn)) is _on_asyncpg


def uses_utf8(conn: Any) -> bool:
    """Returns whether an asyncpg connection has its default client encoding, which the caller may have changed."""
    return "utf" in getattr(conn.get_settings(), "client_encoding", "utf8").lower()


def translate_error(error: BaseException, *, schema: str) -> EnqueueError | PayloadError | SchemaError | None:
    """Translates any library's error into Rota's. Returns None if the error should propagate unchanged."""
    state, message = _state_and_message(error)
    if is_key_conflict(error):
        return KeyInUse(message)
    if state == _INVALID_PARAMETER and message.startswith("rota: "):
        return PayloadError(message) if MERGE_TOO_LARGE in message else EnqueueError(message)
    # The message may be in any language, but it names the missing object. Check that it is ours, because a trigger of
    # the caller's can raise the same error.
    if state in _MISSING and re.search(rf"\b{re.escape(schema)}\b", message):
        return SchemaError(
            f"The schema {schema!r} in the database of this connection is missing or incomplete: {message}. "
            f"{framework.migration_advice()}"
        )
    return None


def is_key_conflict(error: BaseException) -> bool:
    """Returns whether any library's error is that of the SQL function `refuse_key`."""
    fields = (getattr(inner, "diag", inner) for inner in _causes(error))
    return any(getattr(one, "constraint_name", None) == KEY_CONSTRAINT for one in fields)


def _state_and_message(error: BaseException) -> tuple[str | None, str]:
    """Returns the SQLSTATE and message of the innermost error that has one."""
    state, message = None, ""
    for inner in _causes(error):
        found = getattr(inner, "sqlstate", None) or getattr(inner, "pgcode", None)
        if isinstance(found, str):
            state = found
            message = getattr(getattr(inner, "diag", None), "message_primary", None) or str(inner).partition("\n")[0]
    return state, message


def _causes(error: BaseException) -> Iterator[BaseException]:
    """Yields an error and those that it wraps, as SQLAlchemy and Django do."""
    inner: BaseException | None = error
    while inner is not None:
        yield inner
        cause = getattr(inner, "orig", None) or inner.__cause__
        inner = None if cause is inner else cause  # The pool raises a data error from itself.


async def _on_asyncpg(conn: Any, text: str, args: Sequence[Any]) -> list[Any]:
    if uses_utf8(conn):
        return cast("list[Any]", await conn.fetch(numbered(text), *args))
    # In any other encoding, asyncpg 0.32 sends text from memory that it has already freed, which can corrupt it.
    encoding = conn.get_settings().client_encoding
    async with nullcontext() if conn.is_in_transaction() else conn.transaction():
        await conn.execute("SET LOCAL client_encoding = 'UTF8'")
        rows: list[Any] = await conn.fetch(numbered(text), *args)
        await conn.execute("SELECT set_config('client_encoding', $1, true)", encoding)
    return rows


def _on_blocking(conn: Any, text: str, args: Sequence[Any]) -> list[Any]:
    rows: list[Any] = conn.fetch(numbered(text), *args)
    return rows


async def _on_psycopg_async(conn: Any, text: str, args: Sequence[Any]) -> list[Any]:
    # Use a new cursor: the caller's may have unfetched rows, and a row factory of its own.
    async with conn.cursor(row_factory=_mappings) as cursor:
        await cursor.execute(*_for_psycopg(cursor, text, args))
        rows: list[Any] = await cursor.fetchall()
        return rows


def _on_psycopg(conn: Any, text: str, args: Sequence[Any]) -> list[Any]:
    with conn.cursor(row_factory=_mappings) as cursor:
        cursor.execute(*_for_psycopg(cursor, text, args))
        rows: list[Any] = cursor.fetchall()
        return rows


def _for_psycopg(cursor: Any, text: str, args: Sequence[Any]) -> tuple[str, Any]:
    # The connection's cursor_factory is kept, as it may trace or bind client-side. Raw cursors use $1, $2.
    if any(cls.__name__ == "RawCursorMixin" for cls in type(cursor).__mro__):
        values = by_name(args)
        return numbered(text), list(values.values())
    return named(text), by_name(args)


def _mappings(cursor: Any) -> Callable[[Sequence[Any]], Row]:
    """A psycopg row factory that returns dicts."""
    columns = [column.name for column in cursor.description or ()]
    return lambda values: dict(zip(columns, values, strict=True))


def _on_psycopg2(conn: Any, text: str, args: Sequence[Any]) -> list[Any]:
    # The connection's default cursor class may return rows in another form, so use the plain one.
    plain = importlib.import_module("psycopg2.extensions").cursor
    with conn.cursor(cursor_factory=plain) as cursor:
        return _execute(cursor, text, args)


def _on_django(conn: Any, text: str, args: Sequence[Any], *, with_zones: bool = False) -> list[Any]:
    if conn.vendor != "postgresql":
        raise EnqueueError(
            f"This Django connection goes to {conn.vendor}, but Rota's tables are in PostgreSQL. "
            "Pass the connection to that database, such as connections['jobs']."
        )
    with conn.cursor() as cursor:
        if with_zones:
            _keep_zones(cursor.cursor)
        try:
            return _execute(cursor, text, args)
        except Exception:
            # Otherwise the block would take its failed commit for a success, and run the on_commit callbacks.
            if conn.in_atomic_block and conn.connection.info.transaction_status == PSYCOPG_FAILED:
                conn.set_rollback(True)
            raise


def _keep_zones(cursor: Any) -> None:
    """Restores the driver's own reading of times, for one cursor. Django drops or replaces their offsets."""
    if known_name(cursor) == ("psycopg2", "cursor"):
        cursor.tzinfo_factory = timezone
    else:
        loader = importlib.import_module("psycopg.types.datetime").TimestamptzLoader
        cursor.adapters.register_loader("timestamptz", loader)


def _execute(cursor: Any, text: str, args: Sequence[Any]) -> list[Any]:
    cursor.execute(named(text), by_name(args))
    if cursor.description is None:
        return []
    columns = [column[0] for column in cursor.description]
    return [dict(zip(columns, row, strict=True)) for row in cursor.fetchall()]


async def _on_sqlalchemy_async(conn: Any, text: str, args: Sequence[Any]) -> list[Any]:
    result = await conn.exec_driver_sql(*_for_sqlalchemy(conn, text, args), BUFFERED)
    rows: list[Any] = result.mappings().all()
    return rows


async def _on_sqlalchemy_session_async(session: Any, text: str, args: Sequence[Any]) -> list[Any]:
    return await _on_sqlalchemy_async(await session.connection(), text, args)


def _on_sqlalchemy(conn: Any, text: str, args: Sequence[Any]) -> list[Any]:
    result = conn.exec_driver_sql(*_for_sqlalchemy(conn, text, args), BUFFERED)
    rows: list[Any] = result.mappings().all()
    return rows


def _on_sqlalchemy_session(session: Any, text: str, args: Sequence[Any]) -> list[Any]:
    return _on_sqlalchemy(session.connection(), text, args)


BUFFERED: Final = {"stream_results": False, "yield_per": None}
"""Overrides the caller's streaming options: Rota's results are a few rows that must be read to the end."""


def _for_sqlalchemy(conn: Any, text: str, args: Sequence[Any]) -> tuple[str, Any]:
    # Use the driver's own parameter style, because text() would treat every :name as a parameter.
    dialect = conn.dialect
    if dialect.name == "postgresql" and dialect.driver in _NUMBERED_DRIVERS:
        return numbered(text), tuple(args)
    if dialect.name == "postgresql" and dialect.driver in _NAMED_DRIVERS:
        return named(text), by_name(args)
    raise EnqueueError(
        f"This SQLAlchemy connection goes through {dialect.name}+{dialect.driver}. "
        "Rota enqueues on PostgreSQL through asyncpg, psycopg or psycopg2."
    )


def _with_uuids(rows: list[Any]) -> list[Row]:
    """Converts ids to UUIDs. psycopg2 returns them as text, and a connection may have its own uuid codec."""
    if not rows or "id" not in rows[0] or isinstance(rows[0]["id"], UUID):
        return rows
    return [{**row, "id": UUID(str(row["id"]))} for row in rows]


def _via_attribute(
    attribute: str, run: Callable[[Any, str, Sequence[Any]], Any]
) -> Callable[[Any, str, Sequence[Any]], Any]:
    """Returns an adapter for cursors, which calls `run` on the cursor's connection."""
    return lambda cursor, text, args: run(getattr(cursor, attribute), text, args)


_ASYNC: Final[Mapping[ClassName | None, Callable[[Any, str, Sequence[Any]], Awaitable[list[Any]]]]] = {
    ("asyncpg", "Connection"): _on_asyncpg,
    ("asyncpg", "PoolConnectionProxy"): _on_asyncpg,
    ("psycopg", "AsyncConnection"): _on_psycopg_async,
    ("psycopg", "AsyncCursor"): _via_attribute("connection", _on_psycopg_async),
    ("sqlalchemy", "AsyncConnection"): _on_sqlalchemy_async,
    ("sqlalchemy", "AsyncSession"): _on_sqlalchemy_session_async,
    ("sqlalchemy", "async_scoped_session"): _on_sqlalchemy_session_async,
}

_SYNC: Final[Mapping[ClassName | None, Callable[[Any, str, Sequence[Any]], list[Any]]]] = {
    ("rota", "BlockingConnection"): _on_blocking,
    ("psycopg", "Connection"): _on_psycopg,
    ("psycopg", "Cursor"): _via_attribute("connection", _on_psycopg),
    ("psycopg2", "connection"): _on_psycopg2,
    ("psycopg2", "cursor"): _via_attribute("connection", _on_psycopg2),
    ("sqlalchemy", "Connection"): _on_sqlalchemy,
    ("sqlalchemy", "Session"): _on_sqlalchemy_session,
    ("sqlalchemy", "scoped_session"): _on_sqlalchemy_session,
    ("django", "BaseDatabaseWrapper"): _on_django,
    ("django", "ConnectionProxy"): _on_django,
    ("django", "CursorWrapper"): _via_attribute("db", _on_django),
}

_HOW_TO_CONNECT: Final[Mapping[ClassName | None, str]] = {
    ("rota", "BorrowedConnection"): "async with ctx.connection() as conn",
    ("asyncpg", "Pool"): "async with pool.acquire() as conn, conn.transaction()",
    ("asyncpg", "PoolAcquireContext"): "async with pool.acquire() as conn, conn.transaction()",
    ("psycopg_pool", "AsyncConnectionPool"): "async with pool.connection() as conn",
    ("psycopg_pool", "ConnectionPool"): "with pool.connection() as conn",
    ("psycopg2", "AbstractConnectionPool"): "conn = pool.getconn()",
    ("sqlalchemy", "AsyncEngine"): "async with engine.begin() as conn",
    ("sqlalchemy", "Engine"): "with engine.begin() as conn",
    ("sqlalchemy", "async_sessionmaker"): "async with sessions.begin() as session",
    ("sqlalchemy", "sessionmaker"): "with sessions.begin() as session",
    ("django", "ConnectionHandler"): "connections['default']",
}
"""Objects that are often passed in place of a connection, and how to get a connection from each."""


def known_name(conn: Any) -> ClassName | None:
    """Returns the first class in the object's MRO that the tables above list, so that subclasses work too."""
    for cls in type(conn).__mro__:
        name = (cls.__module__.partition(".")[0], cls.__name__)
        if name in _ASYNC or name in _SYNC or name in _HOW_TO_CONNECT:
            return name
    return None


def _unsupported_message(conn: Any, *, mode: str) -> str:
    name = known_name(conn)
    type_name = f"{type(conn).__module__}.{type(conn).__qualname__}"
    if name in _HOW_TO_CONNECT:
        return (
            f"{type_name} is not a connection and has no transaction, so jobs cannot be enqueued on it. "
            f"Get a connection from it and pass that: {_HOW_TO_CONNECT[name]}."
        )
    if name in _SYNC and mode == "async":
        return f"{type_name} is synchronous. Use app.sync.enqueue(…) with it, without await."
    if name in _ASYNC:
        return f"{type_name} is asynchronous. Use `await task.using(conn=…).aenqueue(…)` or `await app.enqueue(…)`."
    return f"Rota cannot enqueue on a {type_name}. It takes {TAKEN}."
