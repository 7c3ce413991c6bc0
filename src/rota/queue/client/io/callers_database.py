"""`CallersDatabase`, which lets the code that finds and changes jobs run in the transaction of a `conn` argument.

That code consists of coroutines. On a synchronous connection they never suspend, so `without_loop` runs them in the
caller's thread without an event loop.
"""

import time
from collections.abc import AsyncIterator, Coroutine
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import UTC, datetime
from typing import Any, Final
from uuid import UUID

from rota.errors import EnqueueError
from rota.io.postgres.database import LOCK_TIMEOUT_MS, Connection, Database, Target
from rota.queue.client.io import adapters
from rota.queue.client.io.backend import DatabaseBackend
from rota.queue.client.io.transactions import atomic, atomic_sync, unwrapped
lazy from rota.queue.client.io.named_backend import NamedBackend

_ID_COLUMNS: Final = frozenset(
    {
        "awaited_id",
        "batch_id",
        "delivery_id",
        "event_id",
        "holder",
        "job_id",
        "open_id",
        "parent_id",
        "target_id",
        "then_id",
    }
)
"""The columns of the type uuid, besides `id`. psycopg2 returns them as text."""
# Not `jit` itself: when asyncpg looks up a type, it stores the current value of that for the whole session.
_READ_PLANNER: Final = "SELECT current_setting('jit_above_cost') AS jit, current_setting('enable_seqscan') AS seqscan"
_SET_PLANNER: Final = (
    "SELECT set_config('jit_above_cost', $1::text, true), set_config('enable_seqscan', $2::text, true)"
)


class CallersDatabase(Database):
    """A `Database` without a pool, for one call. All statements run on the caller's connection.

    Their errors are those of `adapters.fetch_on`, and the caller's own timeouts apply.

    Args:
        conn: Any connection that an enqueue takes.
        schema: The schema that holds Rota's tables.
        blocking: Whether the call is one of `app.sync`.

    Attributes:
        conn: The object that owns the caller's transaction.
        checker: Checks before the first statement that the connection leads to its database.

    Raises:
        EnqueueError: The connection does not fit `blocking`.
    """

    is_callers = True

    def __init__(self, conn: Any, *, schema: str, blocking: bool) -> None:
        if blocking and adapters.is_async(conn):
            raise EnqueueError("This connection is asynchronous. Await the method of `app`, not that of `app.sync`.")
        if not blocking and adapters.is_sync(conn):
            raise EnqueueError("This connection is synchronous. Call the method of `app.sync` with it, without await.")
        super().__init__(Target("", schema=schema))
        _, self.conn = unwrapped(conn)
        self._blocking = blocking
        self.checker: NamedBackend | None = None
        self._is_in_block = False

    async def fetch(self, text: str, *args: Any, conn: Connection | None = None) -> list[Any]:
        """Runs one statement, and returns its rows with the types that Rota's own connections return."""
        checker, self.checker = self.checker, None
        if checker is not None:
            await checker.check(self.conn)
        values = [_parameter(value) for value in args]
        if self._blocking:
            rows = adapters.fetch_on_sync(self.conn, text, values, schema=self.target.schema, with_zones=True)
        else:
            rows = await adapters.fetch_on(self.conn, text, values, schema=self.target.schema)
        return [_Row({name: _column(name, value) for name, value in row.items()}) for row in rows]

    @asynccontextmanager
    async def transaction(self, *, lock_timeout_ms: int = LOCK_TIMEOUT_MS) -> AsyncIterator[Connection]:
        """Joins the caller's transaction. On a connection in autocommit, the outermost block is a transaction."""
        async with AsyncExitStack() as stack:
            if not self._is_in_block:
                if self._blocking:
                    stack.enter_context(atomic_sync(self.conn))
                else:
                    await stack.enter_async_context(atomic(self.conn))
                await stack.enter_async_context(self._outermost_block())
            yield self.conn

    @asynccontextmanager
    async def _outermost_block(self) -> AsyncIterator[None]:
        """Plans statements as Rota's own connections do. Compiling a search would take far longer than running it."""
        (before,) = await self.fetch(_READ_PLANNER)
        await self.fetch(_SET_PLANNER, "-1", "off")
        self._is_in_block = True
        try:
            yield
        except BaseException:
            # This fails if the transaction is aborted, and then its rollback restores the settings.
            with suppress(Exception):
                await self.fetch(_SET_PLANNER, before["jit"], before["seqscan"])
            raise
        finally:
            self._is_in_block = False
        await self.fetch(_SET_PLANNER, before["jit"], before["seqscan"])

    async def run_whole[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Runs `work` in one transaction."""
        try:
            async with self.transaction():
                return await work
        finally:
            work.close()

    async def pause(self, seconds: float) -> None:
        """Waits between two attempts at a statement."""
        if self._blocking:
            time.sleep(seconds)  # noqa: ASYNC251 - no event loop runs this coroutine
        else:
            await super().pause(seconds)

    def backend(self) -> DatabaseBackend:
        """Returns a backend whose `asked`, `find` and `waits` use the caller's connection."""

        async def database() -> Database:
            return self

        return DatabaseBackend(database, target=lambda: self.target, schema=lambda: self.target.schema)


class _Row(dict[Any, Any]):
    """Like a record of asyncpg, it also takes a position or a slice."""

    def __missing__(self, key: str | int | slice) -> Any:
        if isinstance(key, str):
            raise KeyError(key)
        return list(self.values())[key]


def _parameter(value: Any) -> Any:
    """Converts a value to types that every driver can send."""
    if isinstance(value, list | tuple):
        return [_parameter(item) for item in value]
    return str(value) if isinstance(value, UUID | str) else value


def _column(name: str, value: Any) -> Any:
    if isinstance(value, datetime):
        return value.astimezone(UTC)
    if isinstance(value, memoryview):
        return bytes(value)
    if name in _ID_COLUMNS and value is not None:
        return UUID(str(value))
    if name == "ids":
        items = value.strip("{}").split(",") if isinstance(value, str) else value
        return [UUID(str(item)) for item in items if item]
    return value
