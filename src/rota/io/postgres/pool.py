"""Lends the connections of an asyncpg pool, and keeps those that come back.

There are two reasons not to return them to the pool. Its way of lending costs as much as a short statement. And when
the server refuses more connections, the pool tries to open one for every caller, also while its open ones are idle.
"""

import asyncio
from collections import deque
from typing import Any, Final

import asyncpg

from rota.io.clock import lease_clock

REFUSED_WAIT_S: Final = 1.0
"""After the server has refused a connection for its limit, callers share the open ones for so long."""

Connection = Any


class Lender:
    """The connections of one pool. Callers that have to wait are served in their order.

    Args:
        pool: an asyncpg pool.
        size: its most connections.
        timeout_s: how long a caller waits for a free connection, and how long for a new one.

    Attributes:
        idle: the connections that nobody uses.
    """

    def __init__(self, pool: Any, *, size: int, timeout_s: float) -> None:
        self._pool = pool
        self._size = size
        self._timeout_s = timeout_s
        self.idle: list[Connection] = []
        self._acquired = 0
        """Connections that are idle, in use or being opened."""
        self._waiters: deque[asyncio.Future[Connection | None]] = deque()
        self._refused_until = 0.0
        self._closing = False

    async def lend(self) -> Connection:
        """Returns a connection, for `take_back` or `release`.

        Raises: TimeoutError, and what asyncpg raises when it connects.
        """
        gives_up_at: float | None = None
        refusal: Exception | None = None
        while True:
            if self.idle:
                conn = self.idle.pop()
            elif self._may_acquire():
                try:
                    return await self._acquire()
                except asyncpg.TooManyConnectionsError as error:
                    if not self._pool.get_size():
                        raise
                    self._refused_until, refusal = lease_clock() + REFUSED_WAIT_S, error
                    continue
            else:
                gives_up_at = gives_up_at or lease_clock() + self._timeout_s
                if lease_clock() >= gives_up_at:
                    raise refusal or TimeoutError()
                tries_again_at = self._refused_until if self._acquired < self._size else gives_up_at
                conn = await self._wait(min(tries_again_at, gives_up_at) - lease_clock())
            if conn is not None:
                if not _closed(conn):
                    return conn
                await self.release(conn)

    async def take_back(self, conn: Connection) -> None:
        """Takes back a connection that has had no error. One that breaks later is noticed when it is lent again."""
        if self._closing:
            await self.release(conn)
        elif not self._wake(conn):
            self.idle.append(conn)

    async def release(self, conn: Connection) -> None:
        """Returns a connection to the pool, which resets or replaces it."""
        try:
            await self._pool.release(conn)
        finally:
            self._acquired -= 1
            self._wake(None)

    async def close(self) -> None:
        """Closes the pool, once the connections that are in use have come back."""
        self._closing = True
        while self._wake(None):
            pass
        while self.idle:
            await self.release(self.idle.pop())
        await self._pool.close()

    def _may_acquire(self) -> bool:
        if self._closing or not self._acquired:
            return True
        return self._acquired < self._size and lease_clock() >= self._refused_until

    async def _acquire(self) -> Connection:
        self._acquired += 1
        try:
            return await self._pool.acquire(timeout=self._timeout_s)
        except BaseException:
            self._acquired -= 1
            self._wake(None)
            raise

    async def _wait(self, timeout_s: float) -> Connection | None:
        """Waits for a connection that comes back. Returns: None if it may be possible to open one instead."""
        waiter: asyncio.Future[Connection | None] = asyncio.get_running_loop().create_future()
        self._waiters.append(waiter)
        try:
            await asyncio.wait({waiter}, timeout=timeout_s)
        except BaseException:
            # What was meant for this caller goes to the next.
            if waiter.done() and waiter.result() is not None:
                await self.take_back(waiter.result())
            elif waiter.done():
                self._wake(None)
            raise
        finally:
            if not waiter.done():
                self._waiters.remove(waiter)
        return waiter.result() if waiter.done() else None

    def _wake(self, conn: Connection | None) -> bool:
        if not self._waiters:
            return False
        self._waiters.popleft().set_result(conn)
        return True


def _closed(conn: Connection) -> bool:
    try:
        return bool(conn.is_closed())
    except asyncpg.exceptions.InterfaceError:
        # The server ended it, and the pool has taken it back by itself.
        return True
