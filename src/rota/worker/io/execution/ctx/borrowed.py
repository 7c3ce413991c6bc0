"""Implements `ctx.connection()`, which lends a handler a connection from the job pool.

A synchronous handler uses the same asyncpg connections as an async one. Its calls run on an event loop in another
thread: the worker's own, or in a child process or a test, that of `rota.io.sync_bridge`.
"""

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, ExitStack
from types import TracebackType
from typing import Final, Protocol

import asyncpg

from rota.errors import DatabaseError, LeaseLost, SettingsError
from rota.io import sync_bridge
from rota.io.loop_local import in_event_loop
from rota.io.postgres.blocking import BlockingConnection
from rota.io.postgres.database import Connection
from rota.io.postgres.job_pool import RELEASE_S, JobPool
from rota.model.ids import JobId
from rota.worker.handlers.handler import Handler

STOP_CHECK_S: Final = 0.2
"""How often a blocking call checks whether its job must stop."""

LEFT_OPEN: Final = (
    "The block of ctx.connection() ended inside a transaction, which was rolled back. "
    "Commit it first, or use conn.transaction()."
)
WOULD_BLOCK: Final = "`with ctx.connection()` would block the event loop. Use `async with ctx.connection()`."
ENTERED_TWICE: Final = "The result of ctx.connection() is already in use. Call ctx.connection() for each block."


class ConnectionHost(Protocol):
    """The part of `host.Host` that `BorrowedConnection` uses."""

    handler: Handler
    stop_seen: bool
    borrowed: set[BorrowedConnection] | None

    def should_stop(self) -> bool:
        """Returns whether the job must stop, and records that the handler has seen that."""
        ...

    def job_pool(self) -> JobPool:
        """Returns the job pool of the running event loop."""
        ...

    def blocking_loop(self) -> AbstractContextManager[asyncio.AbstractEventLoop]:
        """Provides the event loop that runs the calls of a blocking connection."""
        ...


class BorrowedConnection:
    """The object that `ctx.connection()` returns: a context manager for `async with` or `with`.

    Attributes:
        lent: The connection as the handler has it, while it is held.
        owner: The task, or the identifier of the thread, that has entered the block.
    """

    __slots__ = ("_held", "_host", "_job_id", "_loop", "_loop_in_use", "lent", "owner")

    _loop: asyncio.AbstractEventLoop
    _loop_in_use: ExitStack

    def __init__(self, host: ConnectionHost, job_id: JobId) -> None:
        self._host = host
        self._job_id = job_id
        self.lent: Connection | BlockingConnection | None = None
        self.owner: object = None
        self._held: tuple[JobPool, Connection] | None = None

    @property
    def is_held(self) -> bool:
        """Whether the handler has the connection."""
        return self._held is not None

    async def __aenter__(self) -> Connection:
        if self._held is not None:
            raise SettingsError(ENTERED_TWICE)
        self._loop, pool = asyncio.get_running_loop(), self._host.job_pool()
        with self._listed():
            conn = await pool.acquire()
            self.lent, self.owner, self._held = conn, asyncio.current_task(), (pool, conn)
        return conn

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if isinstance(error, GeneratorExit):
            # The garbage collector is closing a stopped handler, perhaps in another thread.
            self.reclaim()
            return
        left_open = error is None and self._in_transaction()
        # After a failover, the server of this connection may have become a standby.
        released = self._release(discard=isinstance(error, asyncpg.ReadOnlySQLTransactionError))
        # A handler whose lease has expired is never resumed, so waiting here would skip its `finally` blocks.
        if released is not None and isinstance(error, Exception | asyncio.CancelledError | None):
            with self._listed():
                await asyncio.shield(released)
        if left_open:
            raise DatabaseError(LEFT_OPEN)

    def __enter__(self) -> BlockingConnection:
        if would_block(self._host):
            raise SettingsError(WOULD_BLOCK)
        if self._held is not None:
            raise SettingsError(ENTERED_TWICE)
        with ExitStack() as stack:
            self._loop = stack.enter_context(self._host.blocking_loop())
            conn = self._block_on(self.__aenter__)
            self._loop_in_use = stack.pop_all()
        self.lent = lent = BlockingConnection(conn, self._block_on)
        self.owner = threading.get_ident()
        return lent

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with self._loop_in_use:
            if self._held is not None:
                asyncio.run_coroutine_threadsafe(self.__aexit__(kind, error, trace), self._loop).result()

    def reclaim(self) -> None:
        """Closes the connection if the handler still has it. Thread-safe."""
        if self._held is not None:
            with contextlib.suppress(RuntimeError):  # The loop has closed.
                self._loop.call_soon_threadsafe(lambda: self._release(discard=True))

    @contextlib.contextmanager
    def _listed(self) -> Iterator[None]:
        """Keeps this in the host's `borrowed` during the block, and afterwards if it has a connection."""
        if self._host.borrowed is None:
            self._host.borrowed = set()
        borrowed = self._host.borrowed
        borrowed.add(self)
        try:
            yield
        finally:
            if self._held is None:
                borrowed.discard(self)

    def _release(self, *, discard: bool) -> asyncio.Task[None] | None:
        if self._held is None:
            return None
        (pool, conn), self._held = self._held, None
        if self._host.borrowed is not None:
            self._host.borrowed.discard(self)
        return pool.release(conn, discard=discard)

    def _in_transaction(self) -> bool:
        with contextlib.suppress(asyncpg.exceptions.InterfaceError):  # The connection has closed.
            return self._held is not None and self._held[1].is_in_transaction()
        return False

    def _block_on[T](self, work: Callable[[], Awaitable[T]]) -> T:
        return block_on(work, loop=self._loop, host=self._host, job_id=self._job_id)


def block_on[T](
    work: Callable[[], Awaitable[T]], *, loop: asyncio.AbstractEventLoop, host: ConnectionHost, job_id: JobId
) -> T:
    """Runs a synchronous handler's call on an event loop in another thread, and waits for it."""
    return sync_bridge.result_of(asyncio.run_coroutine_threadsafe(_until_stopped(work, host, job_id), loop))


async def _until_stopped[T](work: Callable[[], Awaitable[T]], host: ConnectionHost, job_id: JobId) -> T:
    """Awaits a blocking call, and cancels it if the job must stop.

    Like a coroutine's cancellation, this happens once. A handler that has seen the request can still clean up.
    """
    cleaning_up, task = host.stop_seen, asyncio.ensure_future(work())
    try:
        while not (await asyncio.wait({task}, timeout=STOP_CHECK_S))[0]:
            if not cleaning_up and host.should_stop():
                task.cancel()
                await asyncio.wait({task}, timeout=RELEASE_S)
                raise LeaseLost(f"Job {job_id} must stop: it has lost its lease or was cancelled.")
        return task.result()
    finally:
        task.cancel()


def would_block(host: ConnectionHost) -> bool:
    """Returns whether a blocking call would stall the event loop of an async handler."""
    return in_event_loop() and host.handler.is_async
