"""Keeps the caller's transaction usable when the database refuses a call, and undoes what that call has written.

A savepoint costs two round trips, and a subtransaction if the call writes. So only a call that the database can refuse
gets one. Python validates all other input first, and signals and messages return their refusal as a value.
"""

import importlib
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any, Final

from rota.queue.client.io.adapters import BUFFERED, is_async, is_sync, known_name
from rota.queue.client.io.transactions import is_autocommit, is_in_transaction, unwrapped
from rota.queue.job import NewJob

_BEGIN: Final = "SAVEPOINT rota_call"
_UNDO: Final = "ROLLBACK TO SAVEPOINT rota_call"
_END: Final = "RELEASE SAVEPOINT rota_call"
_COVERED: Final = ContextVar[Any]("rota_covered_connection", default=None)


@contextmanager
def covered(conn: Any) -> Iterator[None]:
    """Spares the calls in the block their savepoints on this connection, because an error undoes the whole block."""
    token = _COVERED.set(conn)
    try:
        yield
    finally:
        _COVERED.reset(token)


def can_be_refused(jobs: Iterable[NewJob | None]) -> bool:
    """Returns whether the enqueue of valid jobs depends on others: the holder of a key, or the jobs of `after`."""
    return any(job is not None and (job.dedupe is not None or job.after) for job in jobs)


async def contain[T](conn: Any, work: Callable[[], Awaitable[T]], *, needed: bool = True) -> T:
    """Runs `work` in a savepoint, if that is `needed` and the asynchronous connection is not in autocommit."""
    if not needed or conn is _COVERED.get() or not is_async(conn):
        return await work()
    library, conn = unwrapped(conn)
    if known_name(conn) == ("sqlalchemy", "AsyncSession"):
        conn = await conn.connection()
    if not (await conn.run_sync(_has_transaction) if library == "sqlalchemy" else _has_transaction(conn)):
        return await work()

    async def execute(text: str) -> None:
        await (conn.exec_driver_sql(text, None, BUFFERED) if library == "sqlalchemy" else conn.execute(text))

    await execute(_BEGIN)
    try:
        result = await work()
    except Exception:
        # This fails only on a broken connection, and the first error says more.
        with suppress(Exception):
            await execute(_UNDO)
            await execute(_END)
        raise
    await execute(_END)
    return result


def contain_sync[T](conn: Any, work: Callable[[], T], *, needed: bool = True) -> T:
    """The synchronous version of `contain`."""
    if not needed or conn is _COVERED.get() or not is_sync(conn):
        return work()
    library, conn = unwrapped(conn)
    if known_name(conn) == ("sqlalchemy", "Session"):
        conn = conn.connection()
    if not _has_transaction(conn):
        return work()
    if library == "django":
        with importlib.import_module("django.db.transaction").atomic(using=conn.alias):
            return work()

    def execute(text: str) -> None:
        if library == "sqlalchemy":
            conn.exec_driver_sql(text, None, BUFFERED)
        elif library == "rota":
            conn.execute(text)
        else:
            with conn.cursor() as cursor:
                cursor.execute(text)

    execute(_BEGIN)
    try:
        result = work()
    except Exception:
        with suppress(Exception):
            execute(_UNDO)
            execute(_END)
        raise
    execute(_END)
    return result


def _has_transaction(conn: Any) -> bool:
    """Returns whether the next statement runs in a transaction, which it may be the one to begin."""
    match known_name(conn):
        case ("sqlalchemy", _):
            return conn.dialect.name == "postgresql" and not is_autocommit(conn)
        case ("psycopg" | "psycopg2", _):
            return not conn.autocommit or is_in_transaction(conn)
        case ("django", _):
            return bool(conn.in_atomic_block or not conn.get_autocommit())
        case _:
            return is_in_transaction(conn)
