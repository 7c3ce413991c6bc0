"""Handles a commit inside a block that Rota ends with a record: a step with `conn=`, or a `finish_with` block.

After such a commit, the record is in a new transaction, which the caller does not know of. Unless Rota commits that
too, the job repeats changes that are already stored.

Only libraries that begin transactions implicitly need this. On other connections the record commits by itself, and
psycopg's `transaction` and Django's `atomic` refuse a commit.
"""

import importlib
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

from rota.errors import StepError
from rota.queue.client.io.adapters import fetch_on, fetch_on_sync

ADVICE: Final = (
    "The transaction ended inside a step with conn= or a ctx.finish_with block, before Rota could record the work in "
    "it, so an error or a crash can repeat its changes. Commit afterwards. Inside, use flush() or a savepoint."
)
_MARKS: Final = ("SET rota.block = '{token}'", "SET LOCAL rota.block = 'open'")
"""Only a commit uncovers the token. Unlike a query, these take no snapshot, so the isolation level can change."""
_HAS_COMMITTED: Final = "SELECT 1 WHERE current_setting('rota.block', true) = $1::text"
_NO_TRANSACTION: Final = "25P01"


@contextmanager
def without_retry_if_ended() -> Iterator[None]:
    """Surrounds a record that needs a transaction, which asyncpg cannot open after a `COMMIT` inside one of its own."""
    try:
        yield
    except Exception as error:
        if getattr(error, "sqlstate", None) == _NO_TRANSACTION:
            raise StepError(ADVICE) from error
        raise


class SqlAlchemyBlock:
    """A block on a session or connection of SQLAlchemy. With `owns`, it begins and ends the transaction.

    It replaces `with conn.begin()`, which refuses every statement after a commit.
    """

    def __init__(self, conn: Any, on_commit: Callable[[], None], *, owns: bool) -> None:
        self._given = conn
        self._conn = getattr(conn, "sync_session", None) or getattr(conn, "sync_connection", None) or conn
        self._is_session = hasattr(self._conn, "expire_on_commit")
        self._event = "after_commit" if self._is_session else "commit"
        self._library = importlib.import_module("sqlalchemy")
        self._on_commit = on_commit
        self._owns = owns
        self._has_committed = False

    def __enter__(self) -> None:
        self._own = self._conn.begin() if self._owns else None
        self._library.event.listen(self._conn, self._event, self._note_commit)

    def _note_commit(self, conn: Any) -> None:
        # A session also reports the release of a savepoint.
        self._has_committed |= not (self._is_session and conn.in_nested_transaction())

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: Any) -> None:
        self._library.event.remove(self._conn, self._event, self._note_commit)
        if self._has_committed:
            self._on_commit()
        try:
            if error is None:
                self._commit()
            elif self._has_committed and kind is self._library.exc.InvalidRequestError and self._is_idle():
                # The caller's own `with conn.begin()` refuses the record, and would do so in every try.
                raise StepError(f"The changes are committed, but not recorded. {ADVICE}") from error
        finally:
            if (self._owns or (self._has_committed and error is None)) and not self._is_idle():
                self._conn.rollback()

    def _is_idle(self) -> bool:
        return self._conn.get_transaction() is None

    def _commit(self) -> None:
        conn = self._conn
        if self._has_committed and self._is_session:
            # The caller expects no second commit, so the objects that it has refreshed must stay loaded.
            expires, conn.expire_on_commit = conn.expire_on_commit, False
            try:
                conn.commit()
            finally:
                conn.expire_on_commit = expires
        elif self._has_committed or (self._owns and conn.get_transaction() is self._own):
            conn.commit()
        elif self._owns:
            raise RuntimeError("The transaction was rolled back inside a step with conn= or a ctx.finish_with block")

    async def __aenter__(self) -> None:
        await self._given.run_sync(lambda _: self.__enter__())

    async def __aexit__(self, *raised: Any) -> None:
        await self._given.run_sync(lambda _: self.__exit__(*raised))


class PsycopgBlock:
    """A block in the caller's transaction, on a connection of psycopg or psycopg2 without autocommit."""

    def __init__(self, conn: Any, on_commit: Callable[[], None]) -> None:
        self._conn = conn
        self._on_commit = on_commit
        self._token = secrets.token_hex(8)

    def __enter__(self) -> None:
        with self._conn.cursor() as cursor:
            for mark in _MARKS:
                cursor.execute(mark.format(token=self._token))

    def __exit__(self, kind: type[BaseException] | None, *_: Any) -> None:
        if kind is None and fetch_on_sync(self._conn, _HAS_COMMITTED, (self._token,), schema="rota"):
            self._on_commit()
            # An enclosing `conn.transaction()` refuses this, and commits at its own end.
            with suppress(self._conn.ProgrammingError):
                self._conn.commit()

    async def __aenter__(self) -> None:
        for mark in _MARKS:
            await self._conn.execute(mark.format(token=self._token))

    async def __aexit__(self, kind: type[BaseException] | None, *_: Any) -> None:
        if kind is None and await fetch_on(self._conn, _HAS_COMMITTED, (self._token,), schema="rota"):
            self._on_commit()
            with suppress(self._conn.ProgrammingError):
                await self._conn.commit()
