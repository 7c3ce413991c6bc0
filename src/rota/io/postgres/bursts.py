"""Gives synchronous callers a `DirectConnection` while they send statements in quick succession.

The connection takes one of the places in the pool of the shared event loop, so `pool_size` still bounds them all. It is
only a shortcut: a caller uses the pool whenever the connection is busy, broken or missing, and the pool always has room
for a connection of its own. A caller that is unlikely to need the pool can ask for this connection first.
"""

import asyncio
import contextlib
import threading
from collections.abc import Sequence
from typing import Any, Final

from rota.io import eventlet_support, gevent_support
from rota.io.postgres import framework, shortage
from rota.io.postgres.database import Database
from rota.io.postgres.direct import DirectConnection
from rota.io.timeouts import is_set_within

BURST_CALLS: Final = 20
WINDOW_S: Final = 1.0
"""A burst has at least `BURST_CALLS` calls in this time. Fewer would not save the time that connecting takes."""
BUSY_POLL_S: Final = 0.01
"""How often a connection that is due to close is checked for the end of its last statement."""


def may_run_directly() -> bool:
    """Whether the calling thread may use a direct connection.

    A thread cannot run two event loops, gevent must schedule other greenlets during the wait, and only the pool follows
    a switch to a test database.
    """
    return asyncio._get_running_loop() is None and not gevent_support.is_patched() and not framework.before_use()


def is_worth_keeping(calls: int, *, pool_is_open: bool) -> bool:
    """Whether a direct connection stays open after a window. Closing the only one would just make the pool open one."""
    return calls >= (BURST_CALLS if pool_is_open else 1)


class Bursts:
    """Opens and closes the direct connection of one pool. Only `fetch` is called outside the pool's event loop."""

    def __init__(self) -> None:
        self._conn: DirectConnection | None = None
        self._in_use = threading.Lock()
        self._calls = 0
        self._window_ends_at = 0.0
        self._task: asyncio.Task[None] | None = None
        self._stopping = asyncio.Event()
        self._tried = asyncio.Event()
        """Set after the first attempt to connect."""

    def fetch(self, text: str, args: Sequence[Any]) -> list[Any] | None:
        """Runs a statement in the calling thread and returns its rows, or None if the caller must use the pool."""
        if not self._in_use.acquire(blocking=False):
            return None
        try:
            if (conn := self._conn) is None:
                return None
            self._calls += 1
            return conn.fetch(text, args)
        finally:
            self._in_use.release()

    def count(self, database: Database) -> None:
        """Counts a call that went through the pool, and starts to open the connection if a burst has begun."""
        if not self._may_open(database):
            return
        now = asyncio.get_running_loop().time()
        if now >= self._window_ends_at:
            self._calls, self._window_ends_at = 0, now + WINDOW_S
        self._calls += 1
        if self._calls == BURST_CALLS:
            self._task = asyncio.create_task(self._keep(database))

    async def open_first(self, database: Database) -> None:
        """Opens the connection instead of the pool's first one, if it can."""
        # Only the pool takes turns with other processes while the server is at its limit.
        if database.is_open or shortage.is_acute() or not self._may_open(database):
            return
        self._task = asyncio.create_task(self._keep(database))
        await self._tried.wait()

    def _may_open(self, database: Database) -> bool:
        if self._task is not None and not self._task.done():
            return False
        # Under eventlet, the connection's loop would share a native thread with this one.
        return not (database.proxied or eventlet_support.is_patched())

    async def stop(self) -> None:
        """Closes the connection. No call may be in progress."""
        self._stopping.set()
        if self._task is not None:
            await self._task

    async def _keep(self, database: Database) -> None:
        with database.reserve() as reserved:
            try:
                if not reserved:
                    return
                conn = await asyncio.to_thread(DirectConnection, database.target)
            except Exception:
                # For example, the server is at its connection limit. Any fault that matters shows in the pool too.
                return
            finally:
                self._tried.set()
            with contextlib.closing(conn):
                self._conn = conn
                await self._until_quiet(conn, database)
                self._conn = None
                while self._in_use.locked() and not await is_set_within(self._stopping, BUSY_POLL_S):
                    pass
        if conn.denied:
            # The pool's statement may need fewer privileges. While this task lives, no other connection is opened.
            await self._stopping.wait()

    async def _until_quiet(self, conn: DirectConnection, database: Database) -> None:
        while True:
            self._calls = 0
            if await is_set_within(self._stopping, WINDOW_S) or conn.closed:
                return
            if not is_worth_keeping(self._calls, pool_is_open=database.is_open):
                return
