"""Makes several statements atomic on the caller's connection, using its own library's transaction API.

An open transaction is left for the caller to commit or roll back. psycopg and SQLAlchemy begin a transaction implicitly
with the first statement, so a connection without one may be about to have one. Rota therefore commits only on a
connection where each statement would otherwise autocommit.
"""

import importlib
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, contextmanager, suppress
from types import TracebackType
from typing import Any, Final

from rota.errors import EnqueueError
from rota.queue.client.io.adapters import PSYCOPG_FAILED, is_async, is_sync, known_name
from rota.queue.client.io.early_commits import PSYCOPG_IN_TRANSACTION, PsycopgBlock, SqlAlchemyBlock

_PSYCOPG_IDLE: Final = 0
"""The value of `TransactionStatus.IDLE` in psycopg and psycopg2, which comes from libpq."""


def atomic(conn: Any, *, block: bool = False) -> AbstractAsyncContextManager[bool]:
    """Makes the statements in the block atomic, on an asynchronous connection.

    Args:
        conn: The caller's connection. An unsupported one is not rejected here, but by its first statement.
        block: Whether this implements a `with` block of the caller's. Such a block commits on exit, unless a
            transaction was already open on entry. It refuses a commit inside; see `early_commits`.

    Returns:
        A context manager that provides whether a new transaction was opened, which is committed on exit.

    Raises:
        EnqueueError: The connection cannot have a transaction.
    """
    return _Atomic(conn, block)


class _Atomic:
    """The context manager of `atomic`.

    It is a class, because a handler whose lease has expired is dropped during the rollback, and asyncio logs an error
    when it cannot close a generator that is still running.
    """

    _stack: AsyncExitStack

    def __init__(self, conn: Any, block: bool) -> None:
        self._conn = conn
        self._block = block

    async def __aenter__(self) -> bool:
        library, conn = unwrapped(self._conn) if is_async(self._conn) else (None, self._conn)
        own = _transaction(library, conn, block=self._block)
        async with AsyncExitStack() as stack:
            if own is not None:
                await stack.enter_async_context(own)
            elif self._block and (joined := _joined_block(library, conn)):
                await stack.enter_async_context(joined)
            if library == "sqlalchemy":
                await conn.run_sync(_refuse_autocommit)
            self._stack = stack.pop_all()
        return own is not None

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        return await self._stack.__aexit__(kind, error, trace)


@contextmanager
def atomic_sync(conn: Any, *, block: bool = False) -> Iterator[bool]:
    """The synchronous version of `atomic`."""
    library, conn = unwrapped(conn) if is_sync(conn) else (None, conn)
    own = _transaction(library, conn, block=block)
    # This error is psycopg2's only sign that the caller is already inside `with conn`.
    entered_before = conn.ProgrammingError if library == "psycopg2" else ()
    with ExitStack() as stack:
        if own is not None:
            try:
                stack.enter_context(own)
            except entered_before:
                own = None
        if block and own is None and (joined := _joined_block(library, conn)):
            stack.enter_context(joined)
        if library == "sqlalchemy":
            _refuse_autocommit(conn)
        yield own is not None


def unwrapped(conn: Any) -> tuple[str | None, Any]:
    """Returns the library's name and the object that owns the transaction, such as a cursor's connection."""
    match known_name(conn):
        case (library, "Cursor" | "AsyncCursor" | "cursor"):
            return library, conn.connection
        case (library, "CursorWrapper"):
            return library, conn.db
        case (library, "scoped_session" | "async_scoped_session"):
            return library, conn()
        case name:
            return None if name is None else name[0], conn


def is_in_transaction(conn: Any) -> bool:
    """Returns whether a result of `unwrapped` has an open transaction. It sends no query."""
    with suppress(Exception):  # The connection has been closed or returned to its pool.
        match known_name(conn):
            case ("asyncpg" | "rota", _):
                return bool(conn.is_in_transaction())
            case ("psycopg" | "psycopg2", _):
                return bool(conn.info.transaction_status == PSYCOPG_IN_TRANSACTION)
            case ("sqlalchemy", _):
                return bool(conn.in_transaction())
            case ("django", _):
                return conn.connection is not None and (conn.in_atomic_block or not conn.get_autocommit())
    return False


def _transaction(library: str | None, conn: Any, *, block: bool) -> Any:
    """Returns a transaction to enter, or None if the caller's transaction applies."""
    match library:
        case "asyncpg" | "rota" if not conn.is_in_transaction():
            return conn.transaction()
        case "psycopg" | "psycopg2" if conn.info.transaction_status == _PSYCOPG_IDLE and (block or conn.autocommit):
            # A psycopg2 connection is its own context manager. Since psycopg2 2.9, that also works in autocommit.
            return conn.transaction() if library == "psycopg" else conn
        case "sqlalchemy" if block and not conn.in_transaction():
            return SqlAlchemyBlock(conn, owns=True)
        case "django" if not conn.in_atomic_block and conn.get_autocommit():
            return importlib.import_module("django.db.transaction").atomic(using=conn.alias)
        case _:
            return None


def _joined_block(library: str | None, conn: Any) -> Any:
    """Returns the context manager for a block in the caller's transaction, or None if it needs none."""
    if library == "django" and not conn.in_atomic_block:
        library, conn = unwrapped(conn.connection)
    match library:
        case "sqlalchemy":
            return SqlAlchemyBlock(conn, owns=False)
        case "psycopg" | "psycopg2" if not conn.autocommit and conn.info.transaction_status != PSYCOPG_FAILED:
            return PsycopgBlock(conn)
        case _:
            return None


def is_autocommit(conn: Any) -> bool:
    """Returns whether a synchronous connection of SQLAlchemy has the isolation level AUTOCOMMIT."""
    return getattr(conn.connection.dbapi_connection, "autocommit", None) is True


def _refuse_autocommit(conn: Any) -> None:
    """Rejects AUTOCOMMIT connections, on which SQLAlchemy's `begin` silently does nothing."""
    if known_name(conn) == ("sqlalchemy", "Session"):
        conn = conn.connection()
    if is_autocommit(conn):
        raise EnqueueError(
            "This SQLAlchemy connection has isolation_level AUTOCOMMIT, so it cannot commit statements together. "
            "Use a connection without it for batches, very large enqueues, app.jobs and ctx.finish_with."
        )
