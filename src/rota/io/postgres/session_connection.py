"""The base class of Rota's connections. Behind a pooler or a proxy, it sets the timeouts in each transaction.

A session-level SET would not do there. Rota cannot tell whether the proxy lends the session to other clients between
transactions, and they would get Rota's timeouts and planner settings.
"""

# asyncpg's methods have no annotations, and here they are called on a subclass.
# mypy: allow-untyped-calls

import functools
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import asyncpg

Method = Callable[..., Any]

ISOLATION: Final = "default_transaction_isolation"
_BEGINS: Final = re.compile(r"(?:\s|--.*\n|/\*[^*]*\*/)*(?:BEGIN|START\s+TRANSACTION)\b", re.IGNORECASE)
_ONLY_BEGINS: Final = re.compile(r"BEGIN[A-Z ]*;?")
_NOT_IN_TRANSACTION: Final = (asyncpg.ActiveSQLTransactionError, asyncpg.InvalidTransactionTerminationError)
"""The errors of VACUUM, CREATE INDEX CONCURRENTLY and procedures that commit."""


def inherited(name: str) -> Method:
    """Returns a method of asyncpg's connection. It is looked up on each call, because tracing libraries replace it."""

    @functools.wraps(getattr(asyncpg.Connection, name))
    def call(conn: Any, /, *args: Any, **options: Any) -> Any:
        return getattr(asyncpg.Connection, name)(conn, *args, **options)

    return call


def with_settings(method: Method) -> Method:
    """Makes a method that runs a statement apply `SessionConnection.local_settings`."""
    run = _execute if method.__name__ == "execute" else _in_transaction

    # Not a coroutine function, so that a direct connection pays only for this test.
    @functools.wraps(method)
    def call(conn: SessionConnection, /, *args: Any, **options: Any) -> Any:
        if conn.local_settings is None:
            return method(conn, *args, **options)
        return run(method, conn, *args, **options)

    return call


async def _in_transaction(method: Method, conn: SessionConnection, /, *args: Any, **options: Any) -> Any:
    if not conn.is_in_transaction():
        try:
            async with conn.transaction():
                return await method(conn, *args, **options)
        except _NOT_IN_TRANSACTION:
            if method.__name__ not in ("execute", "fetch", "fetchrow", "fetchval"):
                raise  # Its rows may have come from an iterator.
    return await method(conn, *args, **options)


async def _execute(method: Method, conn: SessionConnection, /, query: str, *args: Any, **options: Any) -> Any:
    """`Connection.transaction` sends its BEGIN through `execute` too."""
    if conn.is_in_transaction() or not _BEGINS.match(query):
        return await _in_transaction(method, conn, query, *args, **options)
    settings = dict(conn.local_settings or {})
    isolation = settings.pop(ISOLATION, None)
    set_local = ";".join(f"SET LOCAL {name} = {value}" for name, value in settings.items())
    if _ONLY_BEGINS.fullmatch(query):
        level = f" ISOLATION LEVEL {isolation}" if isolation and "ISOLATION" not in query else ""
        await method(conn, f"{query.rstrip(';')}{level};{set_local}", *args, **options)
        return "BEGIN"
    status = await method(conn, query, *args, **options)
    if conn.is_in_transaction():
        await method(conn, set_local)
    return status


class SessionConnection(asyncpg.Connection):
    """Runs every statement with Rota's settings.

    Attributes:
        local_settings: The settings for each transaction, or None if the session has them. With them, a statement
            outside a transaction gets one of its own.
    """

    local_settings: Mapping[str, str] | None = None

    execute = with_settings(inherited("execute"))
    executemany = with_settings(inherited("executemany"))
    fetch = with_settings(inherited("fetch"))
    fetchmany = with_settings(inherited("fetchmany"))
    fetchrow = with_settings(inherited("fetchrow"))
    fetchval = with_settings(inherited("fetchval"))
    copy_from_query = with_settings(inherited("copy_from_query"))
    copy_from_table = with_settings(inherited("copy_from_table"))
    copy_records_to_table = with_settings(inherited("copy_records_to_table"))
    copy_to_table = with_settings(inherited("copy_to_table"))
