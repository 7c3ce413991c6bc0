"""Recognising connections by class name, without importing their libraries, and translating their errors."""

import asyncio
import subprocess
import sys
from typing import Any

import pytest

from rota.errors import EnqueueError, SchemaError
from rota.queue.client.io.adapters import fetch_on, fetch_on_sync, is_asyncpg, translate_error


def class_of(module: str, name: str, *bases: type) -> type:
    """Returns a class with the module and name of a library's class."""
    return type(name, bases, {"__module__": module})


def instance_of(module: str, name: str) -> Any:
    """Returns an instance of an application's subclass of such a class."""
    theirs = class_of(module, name)
    return class_of("shop.database", "TracedConnection", class_of("shop.mixins", "Traced"), theirs)()


def refusal(conn: Any, *, sync: bool) -> str:
    """Returns the error message for an unsupported connection."""
    with pytest.raises(EnqueueError) as caught:
        if sync:
            fetch_on_sync(conn, "SELECT $1", [1], schema="rota")
        else:
            asyncio.run(fetch_on(conn, "SELECT $1", [1], schema="rota"))
    return str(caught.value)


SYNC = [
    ("psycopg", "Connection"),
    ("psycopg", "Cursor"),
    ("psycopg2.extensions", "connection"),
    ("psycopg2.extensions", "cursor"),
    ("sqlalchemy.engine.base", "Connection"),
    ("sqlalchemy.orm.session", "Session"),
    ("sqlalchemy.orm.scoping", "scoped_session"),
    ("django.db.backends.base.base", "BaseDatabaseWrapper"),
    ("django.utils.connection", "ConnectionProxy"),
    ("django.db.backends.utils", "CursorWrapper"),
]
ASYNC = [
    ("asyncpg.connection", "Connection"),
    ("asyncpg.pool", "PoolConnectionProxy"),
    ("psycopg", "AsyncConnection"),
    ("psycopg", "AsyncCursor"),
    ("sqlalchemy.ext.asyncio.engine", "AsyncConnection"),
    ("sqlalchemy.ext.asyncio.session", "AsyncSession"),
    ("sqlalchemy.ext.asyncio.scoping", "async_scoped_session"),
]


@pytest.mark.parametrize(("module", "name"), SYNC)
def test_sync_connection_in_async_call_suggests_app_sync(module: str, name: str) -> None:
    text = refusal(instance_of(module, name), sync=False)
    assert text == "shop.database.TracedConnection is synchronous. Use app.sync.enqueue(…) with it, without await."


@pytest.mark.parametrize(("module", "name"), ASYNC)
def test_async_connection_in_sync_call_suggests_await(module: str, name: str) -> None:
    text = refusal(instance_of(module, name), sync=True)
    assert text.startswith("shop.database.TracedConnection is asynchronous. Use `await task.using(conn=…).aenqueue(…)`")


@pytest.mark.parametrize("sync", [True, False])
@pytest.mark.parametrize(
    ("module", "name", "advice"),
    [
        ("asyncpg.pool", "Pool", "async with pool.acquire() as conn, conn.transaction()"),
        ("asyncpg.pool", "PoolAcquireContext", "async with pool.acquire() as conn, conn.transaction()"),
        ("psycopg_pool.pool_async", "AsyncConnectionPool", "async with pool.connection() as conn"),
        ("psycopg_pool.pool", "ConnectionPool", "with pool.connection() as conn"),
        ("psycopg2.pool", "AbstractConnectionPool", "conn = pool.getconn()"),
        ("sqlalchemy.ext.asyncio.engine", "AsyncEngine", "async with engine.begin() as conn"),
        ("sqlalchemy.engine.base", "Engine", "with engine.begin() as conn"),
        ("sqlalchemy.ext.asyncio.session", "async_sessionmaker", "async with sessions.begin() as session"),
        ("sqlalchemy.orm.session", "sessionmaker", "with sessions.begin() as session"),
        ("django.db.utils", "ConnectionHandler", "connections['default']"),
    ],
)
def test_pool_is_rejected_with_advice_on_getting_a_connection(module: str, name: str, advice: str, sync: bool) -> None:
    text = refusal(instance_of(module, name), sync=sync)
    assert "is not a connection and has no transaction" in text
    assert text.endswith(f" pass that: {advice}.")


@pytest.mark.parametrize("sync", [True, False])
@pytest.mark.parametrize(
    "conn", ["postgresql://localhost/shop", 7, object(), instance_of("pg8000.dbapi", "Connection")]
)
def test_unknown_object_is_rejected_with_the_supported_types(conn: Any, sync: bool) -> None:
    text = refusal(conn, sync=sync)
    assert text.startswith(f"Rota cannot enqueue on a {type(conn).__module__}.{type(conn).__qualname__}. It takes ")
    for library in ("asyncpg", "psycopg", "psycopg2", "SQLAlchemy", "Session", "Django"):
        assert library in text


def test_class_name_from_another_package_is_not_recognised() -> None:
    assert refusal(instance_of("sqlite3", "Connection"), sync=True).startswith("Rota cannot enqueue on")
    assert refusal(instance_of("asyncpg_like", "Connection"), sync=False).startswith("Rota cannot enqueue on")


def test_is_asyncpg() -> None:
    assert is_asyncpg(instance_of("asyncpg.connection", "Connection"))
    assert is_asyncpg(instance_of("asyncpg.pool", "PoolConnectionProxy"))
    assert not is_asyncpg(instance_of("asyncpg.pool", "Pool"))
    assert not is_asyncpg(instance_of("psycopg", "AsyncConnection"))
    assert not is_asyncpg(None)


def test_adapters_import_no_database_library() -> None:
    found = subprocess.run(
        [
            sys.executable,
            "-c",
            "import rota.queue.client.io.adapters, rota.queue.client.io.bulk, sys; print(*sys.modules)",
        ],
        capture_output=True,
        text=True,
        check=True,
    ).stdout.split()
    assert "rota.queue.client.io.bulk" in found
    assert not {"psycopg", "psycopg2", "psycopg_pool", "sqlalchemy", "django"} & set(found)


class Failure(Exception):
    """A library's error."""

    def __init__(self, text: str, *, cause: BaseException | None = None, **attributes: Any) -> None:
        super().__init__(text)
        self.__cause__ = cause
        for name, value in attributes.items():
            setattr(self, name, value)


REFUSED = "rota: job 3 of this enqueue has no usable kind"


@pytest.mark.parametrize(
    "error",
    [
        Failure(f"{REFUSED}\nHINT:  none", sqlstate="22023"),
        Failure(f"{REFUSED}\nCONTEXT: …", sqlstate="22023", diag=Failure("", message_primary=REFUSED)),
        Failure(f"{REFUSED}\nCONTEXT: …", pgcode="22023", diag=Failure("", message_primary=REFUSED)),
        Failure("(builtins.Failure) …", orig=Failure(f"{REFUSED}\n…", sqlstate="22023")),
        Failure(
            "(dbapi.Error) …",
            orig=Failure(
                f"<class 'asyncpg.…'>: {REFUSED}",
                sqlstate="22023",
                pgcode="22023",
                cause=Failure(REFUSED, sqlstate="22023"),
            ),
        ),
        Failure("django's", cause=Failure(f"{REFUSED}\n…", sqlstate="22023")),
    ],
)
def test_invalid_job_becomes_enqueue_error_with_the_sql_message(error: Failure) -> None:
    text = translate_error(error, schema="rota")
    assert isinstance(text, EnqueueError)
    assert str(text) == REFUSED


@pytest.mark.parametrize(
    ("state", "message"),
    [
        ("3F000", 'schema "jobs" does not exist'),
        ("42883", "function jobs.enqueue(text) does not exist"),
        ("42P01", 'relation "jobs.open_jobs" does not exist'),
        ("42883", "Funktion jobs.wake(text[]) existiert nicht"),
    ],
)
def test_missing_schema_becomes_schema_error(state: str, message: str) -> None:
    text = translate_error(Failure(message, sqlstate=state), schema="jobs")
    assert isinstance(text, SchemaError)
    assert message in str(text)
    assert str(text).endswith("Run: rota migrate up")


@pytest.mark.parametrize(
    "error",
    [
        Failure("something"),
        ValueError("rota: job 1"),
        Failure("invalid value for parameter", sqlstate="22023"),
        Failure("rota: job 1 …", sqlstate="23505"),
        Failure('relation "audit_log" does not exist', sqlstate="42P01"),
        Failure('relation "rotation" does not exist', sqlstate="42P01"),
        Failure("current transaction is aborted", sqlstate="25P02"),
        Failure("rota", sqlstate=22023),
    ],
)
def test_other_errors_are_not_translated(error: Exception) -> None:
    assert translate_error(error, schema="rota") is None
