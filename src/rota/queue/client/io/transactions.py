"""Keeps several statements together on the caller's connection, by its library's own means.

A transaction of the caller's is left as it is: they commit it, or do not. psycopg and SQLAlchemy begin theirs with the
first statement, so a connection that has none yet may well be meant to have one. What Rota adds
to the caller's work is therefore committed here only where each statement would commit by itself.
"""

import importlib
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, nullcontext
from typing import Any, Final

from rota.errors import EnqueueError
from rota.queue.client.io.adapters import is_async, is_sync, known_name

_PSYCOPG_IDLE: Final = 0
"""TransactionStatus.IDLE of psycopg and psycopg2, as libpq numbers them."""


@asynccontextmanager
async def together(conn: Any, *, block: bool = False) -> AsyncIterator[bool]:
    """What is written within, on an asynchronous connection, is committed together or not at all.

    Args:
        conn: the caller's; one that is of no use here is left to be refused by its first statement.
        block: it is the caller's own `with`, which commits unless a transaction was open at its beginning.

    Yields: whether the transaction is one of its own, which is committed at the end.

    Raises: EnqueueError if the connection can have no transaction.
    """
    library, conn = _unwrapped(conn) if is_async(conn) else (None, conn)
    own = _transaction(library, conn, block=block)
    async with nullcontext() if own is None else own:
        if library == "sqlalchemy":
            await conn.run_sync(_refuse_autocommit)
        yield own is not None


@contextmanager
def together_sync(conn: Any, *, block: bool = False) -> Iterator[bool]:
    """The same on a synchronous connection."""
    library, conn = _unwrapped(conn) if is_sync(conn) else (None, conn)
    own = _transaction(library, conn, block=block)
    # psycopg2 tells in no other way that the caller is within `with conn` already.
    entered_before = conn.ProgrammingError if library == "psycopg2" else ()
    with ExitStack() as stack:
        if own is not None:
            try:
                stack.enter_context(own)
            except entered_before:
                own = None
        if library == "sqlalchemy":
            _refuse_autocommit(conn)
        yield own is not None


def _unwrapped(conn: Any) -> tuple[str | None, Any]:
    """The library, and what has the transaction: a cursor's connection, a registry's session."""
    match known_name(conn):
        case (library, "Cursor" | "AsyncCursor" | "cursor"):
            return library, conn.connection
        case (library, "CursorWrapper"):
            return library, conn.db
        case (library, "scoped_session" | "async_scoped_session"):
            return library, conn()
        case name:
            return None if name is None else name[0], conn


def _transaction(library: str | None, conn: Any, *, block: bool) -> Any:
    """A transaction to enter; None where the caller's holds."""
    match library:
        case "asyncpg" if not conn.is_in_transaction():
            return conn.transaction()
        case "psycopg" | "psycopg2" if conn.info.transaction_status == _PSYCOPG_IDLE and (block or conn.autocommit):
            # A connection of psycopg2 is that context manager itself: since 2.9 in autocommit too.
            return conn.transaction() if library == "psycopg" else conn
        case "sqlalchemy" if block and not conn.in_transaction():
            return conn.begin()
        case "django" if not conn.in_atomic_block and conn.get_autocommit():
            return importlib.import_module("django.db.transaction").atomic(using=conn.alias)
        case _:
            return None


def _refuse_autocommit(conn: Any) -> None:
    """There SQLAlchemy's `begin` begins nothing, and says nothing of it."""
    if known_name(conn) == ("sqlalchemy", "Session"):
        conn = conn.connection()
    if getattr(conn.connection.dbapi_connection, "autocommit", None) is True:
        raise EnqueueError(
            "This SQLAlchemy connection has isolation_level AUTOCOMMIT, so nothing on it is committed together. "
            "A batch and ctx.finish_with need one without that."
        )
