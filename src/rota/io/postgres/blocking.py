"""`BlockingConnection`, which lets a thread use an asyncpg connection that belongs to an event loop."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from rota.formats.durations import Duration, to_seconds
from rota.io.postgres.database import Connection

Run = Callable[[Callable[[], Awaitable[Any]]], Any]
"""Calls a function on the connection's event loop, and blocks until its awaitable has a result."""


class BlockingConnection:
    """The connection that `with ctx.connection()` provides to a plain function.

    Its methods are asyncpg's, without `await`: parameters are `$1`, `$2` and so on, rows are `asyncpg.Record`, and
    errors are asyncpg's. Outside `transaction()`, each statement commits on its own. If the job must stop while a
    statement runs, the statement is cancelled and raises `LeaseLost`.
    """

    def __init__(self, conn: Connection, run: Run) -> None:
        self._conn = conn
        self._run = run

    def execute(self, query: str, *args: Any, timeout: Duration | None = None) -> str:
        """Runs SQL and returns its status, such as `UPDATE 3`."""
        status: str = self._run(lambda: self._conn.execute(query, *args, timeout=to_seconds(timeout)))
        return status

    def executemany(self, query: str, args: Iterable[Sequence[Any]], *, timeout: Duration | None = None) -> None:
        """Runs a statement once for each sequence of parameters, atomically."""
        # The caller's iterator may block, so it must not run on the event loop.
        rows = list(args)
        self._run(lambda: self._conn.executemany(query, rows, timeout=to_seconds(timeout)))

    def fetch(self, query: str, *args: Any, timeout: Duration | None = None) -> list[Any]:
        """Runs a query and returns its rows."""
        rows: list[Any] = self._run(lambda: self._conn.fetch(query, *args, timeout=to_seconds(timeout)))
        return rows

    def fetchrow(self, query: str, *args: Any, timeout: Duration | None = None) -> Any:
        """Runs a query and returns its first row, or None if it has none."""
        return self._run(lambda: self._conn.fetchrow(query, *args, timeout=to_seconds(timeout)))

    def fetchval(self, query: str, *args: Any, column: int = 0, timeout: Duration | None = None) -> Any:
        """Runs a query and returns one value of its first row, or None if it has no row."""
        return self._run(lambda: self._conn.fetchval(query, *args, column=column, timeout=to_seconds(timeout)))

    def copy_records_to_table(self, table_name: str, *, records: Iterable[Sequence[Any]], **options: Any) -> str:
        """Inserts rows with `COPY`. The options are asyncpg's, such as `columns` and `schema_name`."""
        rows = list(records)
        status: str = self._run(lambda: self._conn.copy_records_to_table(table_name, records=rows, **options))
        return status

    def is_in_transaction(self) -> bool:
        """Returns whether a transaction is open."""
        return bool(self._conn.is_in_transaction())

    @contextmanager
    def transaction(self, **options: Any) -> Iterator[None]:
        """Commits at the end of the block, or rolls back if it raises. A nested block is a savepoint.

        Args:
            **options: `isolation`, `readonly` and `deferrable`, as in asyncpg.
        """
        transaction = self._conn.transaction(**options)
        self._run(transaction.start)
        try:
            yield
        except BaseException:
            # The rollback fails only on a broken connection, and the first error says more.
            with suppress(Exception):
                self._run(transaction.rollback)
            raise
        self._run(transaction.commit)
