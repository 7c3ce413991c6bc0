"""Refuses a commit inside a block that Rota ends with a record: a step with `conn=`, or a `finish_with` block.

Such a commit would store the changes without the record, so an error or a crash could repeat them. psycopg's
`transaction` and Django's `atomic` refuse it themselves.
"""

import importlib
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from rota.errors import StepError
from rota.queue.client.io.adapters import fetch_on, fetch_on_sync

_ADVICE: Final = (
    "Do not commit inside a step with conn= or a ctx.finish_with block, because Rota records the work in the same "
    "transaction. Commit afterwards. Inside, use flush() or a savepoint."
)
_GUARD: Final = f"DECLARE {{name}} NO SCROLL CURSOR WITH HOLD FOR SELECT concat('{_ADVICE}')::integer"
"""A commit reads the rows of such a cursor. That fails, with the advice in the error, and rolls everything back."""
_IS_GUARDED: Final = "SELECT 1 AS found FROM pg_cursors WHERE name = $1::text"
PSYCOPG_IN_TRANSACTION: Final = 2
"""The value of `TransactionStatus.INTRANS` in psycopg and psycopg2, which comes from libpq."""
_NO_TRANSACTION: Final = "25P01"


@contextmanager
def without_retry_if_ended() -> Iterator[None]:
    """Surrounds a record that needs a transaction, which asyncpg cannot open after a `COMMIT` inside one of its own."""
    try:
        yield
    except Exception as error:
        if getattr(error, "sqlstate", None) == _NO_TRANSACTION:
            raise StepError(f"The changes are committed, but not recorded. {_ADVICE}") from error
        raise


class SqlAlchemyBlock:
    """A block on a session or connection of SQLAlchemy. With `owns`, it begins and ends the transaction."""

    def __init__(self, conn: Any, *, owns: bool) -> None:
        self._given = conn
        self._conn = getattr(conn, "sync_session", None) or getattr(conn, "sync_connection", None) or conn
        self._is_session = hasattr(self._conn, "expire_on_commit")
        self._event = "before_commit" if self._is_session else "commit"
        self._library = importlib.import_module("sqlalchemy")
        self._owns = owns

    def __enter__(self) -> None:
        self._own = self._conn.begin() if self._owns else None
        self._library.event.listen(self._conn, self._event, self._refuse_commit)

    def _refuse_commit(self, conn: Any) -> None:
        # A session also reports the release of a savepoint.
        if self._is_session and conn.in_nested_transaction():
            return
        if not self._is_session:
            # After a failed commit, a connection assumes that the database has rolled back.
            conn.connection.rollback()
        raise StepError(_ADVICE)

    def __exit__(self, kind: type[BaseException] | None, *_: Any) -> None:
        self._library.event.remove(self._conn, self._event, self._refuse_commit)
        if not self._owns:
            return
        try:
            if kind is None and self._conn.get_transaction() is not self._own:
                raise RuntimeError("The transaction was rolled back in a step with conn= or a ctx.finish_with block")
            if kind is None:
                self._conn.commit()
        finally:
            if self._conn.get_transaction() is not None:
                self._conn.rollback()

    async def __aenter__(self) -> None:
        await self._given.run_sync(lambda _: self.__enter__())

    async def __aexit__(self, *raised: Any) -> None:
        await self._given.run_sync(lambda _: self.__exit__(*raised))


class PsycopgBlock:
    """A block in the caller's transaction, on a connection of psycopg or psycopg2 without autocommit."""

    def __init__(self, conn: Any) -> None:
        self._conn = conn
        self._name = f"rota_block_{secrets.token_hex(8)}"

    def _is_usable(self) -> bool:
        return not self._conn.closed and self._conn.info.transaction_status == PSYCOPG_IN_TRANSACTION

    def __enter__(self) -> None:
        with self._conn.cursor() as cursor:
            cursor.execute(_GUARD.format(name=self._name))

    def __exit__(self, *_: Any) -> None:
        # A rollback inside the block has closed the cursor.
        if self._is_usable() and fetch_on_sync(self._conn, _IS_GUARDED, (self._name,), schema="rota"):
            with self._conn.cursor() as cursor:
                cursor.execute(f"CLOSE {self._name}")

    async def __aenter__(self) -> None:
        await self._conn.execute(_GUARD.format(name=self._name))

    async def __aexit__(self, kind: type[BaseException] | None, *_: Any) -> None:
        # A task that is dropped cannot await anything.
        if kind is GeneratorExit or not self._is_usable():
            return
        if await fetch_on(self._conn, _IS_GUARDED, (self._name,), schema="rota"):
            await self._conn.execute(f"CLOSE {self._name}")
