"""The connection pool behind `Database` and `JobPool`. It opens connections on demand and closes the spare ones.

asyncpg's pool does not fit. Acquiring from it costs as much as a short statement. And when the server refuses more
connections, it tries to open one for every caller, even while its open connections are idle. But only that pool can
wait for a cancelled statement and invalidate a borrower's reference, so each connection has an asyncpg pool of size 1.
"""

import asyncio
import bisect
import contextlib
import contextvars
from collections import deque
from collections.abc import Callable, Iterator
from math import inf
from typing import Any, Final
from weakref import ref

import asyncpg

from rota.io import timeouts
from rota.io.clock import lease_clock
from rota.io.postgres import shortage
from rota.io.postgres.shortage import StartWait
lazy from rota.io.postgres.error_classes import is_at_limit

IDLE_S: Final = 2.0
"""A spare connection is closed between one and two of these intervals after its last use."""
SHARE_S: Final = 0.05
"""A pool that has shrunk to one connection grows again when callers have waited this long in total within `IDLE_S`.
Waiting for a short statement is faster than connecting.
"""
_ALL_IN_USE: Final = "all connections of the pool are in use"

Connection = Any

_lenders: Final[set[ref[Lender]]] = set()


class AllInUse(TimeoutError):
    """The pool is full, and no connection was returned in time."""


def close_idle_connections() -> None:
    """Closes the idle connections of the running event loop. Call it before the loop pauses, which stops its timers."""
    for lender in _lenders_of(asyncio.get_running_loop()):
        lender.close_idle(len(lender.idle))


def _lenders_of(loop: asyncio.AbstractEventLoop) -> list[Lender]:
    return [lender for reference in _lenders.copy() if (lender := reference()) is not None and lender.loop is loop]


class Lender:
    """Lends connections in one event loop: the most recently used first, and to the caller that has waited longest.

    Args:
        size: The maximum number of connections.
        timeout_s: How long it may take to open a connection, and by default to wait for one or to reset one.
        keeps_one: Returns whether the last connection stays open while it is idle.
        start_wait: Lets a job that calls `lend` wait while the server is at its limit. None if no job calls it.
        **options: The arguments of `asyncpg.create_pool` that open and reset a connection.

    Attributes:
        idle: The connections that are not in use.
        loop: The event loop.
    """

    def __init__(
        self,
        *,
        size: int,
        timeout_s: float,
        keeps_one: Callable[[], bool],
        start_wait: StartWait | None,
        **options: Any,
    ) -> None:
        self._size = size
        self._timeout_s = timeout_s
        self._keeps_one = keeps_one
        self._for_jobs = start_wait is not None
        self._start_wait = start_wait or (lambda: None)
        self._options = options
        self.loop = asyncio.get_running_loop()
        self.idle: list[Connection] = []
        self._pools: dict[Connection, Any] = {}
        """Each open connection, with its asyncpg pool."""
        self._opening = 0
        self._waiters: deque[tuple[float, asyncio.Future[Connection | None]]] = deque()
        """In the order of the times at which they began to wait."""
        self._handed_on_at = -inf
        self._refusal: Exception | None = None
        """Why the server refused the latest attempt to connect, if it was at its limit."""
        self._retry_at = self._scarce_until = -inf
        self._timer: asyncio.TimerHandle | None = None
        self._unused = 0
        """How many connections have been idle ever since the timer started."""
        self._share_s = 0.0
        self._closing = False
        self._releases: set[asyncio.Task[None]] = set()
        _lenders.add(ref(self, _lenders.discard))

    async def lend(self, wait_s: float | None = None) -> Connection:
        """Returns a connection, which the caller must pass to `take_back` or `release`.

        It raises `AllInUse` if none is returned within `wait_s`, and asyncpg's errors if a new one cannot be opened.
        A job keeps waiting for as long as connections are returned to the callers ahead of it.
        """
        left_s = wait_s = wait_s or self._timeout_s
        since = lease_clock()
        job: shortage.JobWait | None = None
        refusal: Exception | None = None
        while (conn := self._pop_idle()) is None:
            if self._closing:
                raise asyncpg.exceptions.InterfaceError("pool is closing")
            has_room, now = len(self._pools) + self._opening < self._size, lease_clock()
            if self._refusal is not None and now < self._scarce_until:
                refusal = self._refusal
                job = job or self._start_wait()
            # A caller that is not a job waits only for a connection that this pool has or is opening.
            delay_s = max(self._retry_at - now, self._share_s) if job or self._pools or self._opening else 0
            if has_room and delay_s <= 0:
                conn = await self._open()
            elif job is not None and refusal is not None:
                job.check(refusal)
                conn, _ = await self._wait(min(shortage.CHECK_S, delay_s if has_room else inf), since)
            elif left_s > 0:
                conn, waited_s = await self._wait(min(left_s, delay_s if has_room else inf), since)
                left_s -= waited_s
            elif (left_s := self._handed_on_at + wait_s - now) > 0 and (job := job or self._start_wait()):
                job.check(AllInUse(_ALL_IN_USE))
            else:
                raise refusal or AllInUse(_ALL_IN_USE)
            if conn is not None:
                break
        return conn

    def take_back(self, conn: Connection) -> None:
        """Takes back a connection that has had no error. One that breaks later is noticed when it is lent again."""
        if self._closing:
            self.release(conn)
        elif self._wake(conn):
            self._handed_on_at = lease_clock()
        else:
            self.idle.append(conn)
            if self._timer is None:
                self._start_timer()
            if lease_clock() < self._scarce_until:
                self._close_spare(len(self.idle))

    def release(self, conn: Connection, *, discard: bool = False, timeout_s: float | None = None) -> asyncio.Task[None]:
        """Starts to reset a connection for the next caller. It is closed with `discard`, or if the reset fails."""
        task = self.loop.create_task(self._release(conn, discard, timeout_s or self._timeout_s))
        self._releases.add(task)
        task.add_done_callback(self._releases.discard)
        return task

    @contextlib.contextmanager
    def reserve(self) -> Iterator[bool]:
        """Lowers the size by one during the block, and yields whether it did. It never takes the last place."""
        if max(1, len(self._pools) + self._opening) >= self._size:
            yield False
            return
        self._size -= 1
        try:
            yield True
        finally:
            self._size += 1
            self._wake(None)

    def close_idle(self, count: int) -> None:
        """Closes up to `count` connections, starting with the one that has been idle longest."""
        for _ in range(min(count, len(self.idle))):
            self._drop(self.idle.pop(0))
        self._unused = 0

    async def close(self, timeout_s: float) -> None:
        """Closes all connections. Those in use are terminated unless they come back in time."""
        self._closing = True
        if self._timer is not None:
            self._timer.cancel()
        self._wake_all()
        while self.idle:
            self.release(self.idle.pop())
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    while self._releases or self._opening or not all(map(_closed, self._pools)):
                        await (asyncio.wait(self._releases) if self._releases else self._wait(timeout_s, inf))
        finally:
            for conn in list(self._pools):
                self._drop(conn)
            for task in self._releases:
                task.cancel()

    def _pop_idle(self) -> Connection | None:
        while self.idle:
            conn = self.idle.pop()
            self._unused = min(self._unused, len(self.idle))
            if not _closed(conn):
                return conn
            self._drop(conn)
        return None

    async def _open(self) -> Connection | None:
        """Returns a new connection, or None if the server is at its limit and the caller should wait."""
        if is_retry := self._refusal is not None:
            # One caller tries for all.
            self._retry_at = lease_clock() + shortage.RETRY_S
        self._opening += 1
        try:
            async with timeouts.timeout(self._timeout_s):
                pool = await asyncpg.create_pool(min_size=0, max_size=1, **self._options)
                conn = await pool.acquire()
        except BaseException as error:
            if not (isinstance(error, asyncpg.exceptions.PostgresError) and is_at_limit(error)):
                self._wake(None)
                raise
            now, self._refusal = lease_clock(), error
            self._retry_at, self._scarce_until = now + shortage.record_refusal(), now + shortage.SCARCE_S
            self._wake_all()
            for lender in _lenders_of(self.loop):
                lender._close_spare(len(lender.idle))
            # The server may refuse all of several simultaneous attempts, although it has room for one.
            if not is_retry or self._pools or self._start_wait():
                return None
            raise
        finally:
            self._opening -= 1
        self._pools[conn] = pool
        if self._refusal is not None:
            self._refusal, self._retry_at = None, -inf
            self._wake_all()
        return conn

    async def _release(self, conn: Connection, discard: bool, timeout_s: float) -> None:
        try:
            # The borrower's work is over, so an error here only costs the connection.
            with contextlib.suppress(Exception):
                pool = self._pools[conn]
                if discard or self._closing:
                    await conn.close(timeout=timeout_s)
                await pool.release(conn, timeout=timeout_s)
                if pool.get_size():
                    reset = await pool.acquire()
                    self._pools[reset] = self._pools.pop(conn)
                    self.take_back(reset)
        finally:
            self._drop(conn)

    def _drop(self, conn: Connection) -> None:
        if (pool := self._pools.pop(conn, None)) is not None:
            pool.terminate()
            self._wake(None)

    def _close_spare(self, count: int) -> None:
        self.close_idle(min(count, len(self._pools) - self._keeps_one()))

    def _start_timer(self) -> None:
        self._unused = len(self.idle)
        self._timer = self.loop.call_later(IDLE_S, self._shrink, context=contextvars.Context())

    def _shrink(self) -> None:
        self._timer = None
        self._close_spare(self._unused)
        self._share_s = SHARE_S if len(self._pools) == 1 and not self._for_jobs else 0.0
        if len(self._pools) > self._keeps_one():
            self._start_timer()

    async def _wait(self, timeout_s: float, since: float) -> tuple[Connection | None, float]:
        """Returns a returned connection, or None if the caller should try again, and how long it has waited."""
        waiter: asyncio.Future[Connection | None] = self.loop.create_future()
        bisect.insort(self._waiters, (since, waiter), key=lambda entry: entry[0])
        try:
            with timeouts.running_clock() as clock:
                await timeouts.wait_any({waiter}, timeout_s)
        except BaseException:
            # Pass the connection or the wake-up on to the next waiter.
            if waiter.done() and waiter.result() is not None:
                self.take_back(waiter.result())
            elif waiter.done():
                self._wake(None)
            raise
        finally:
            if not waiter.done():
                self._waiters.remove((since, waiter))
        conn, waited_s = waiter.result() if waiter.done() else None, clock()
        self._share_s -= waited_s
        if conn is not None and _closed(conn):
            self._drop(conn)
            conn = None
        return conn, waited_s

    def _wake(self, conn: Connection | None) -> bool:
        if not self._waiters:
            return False
        self._waiters.popleft()[1].set_result(conn)
        return True

    def _wake_all(self) -> None:
        while self._wake(None):
            pass


def _closed(conn: Connection) -> bool:
    try:
        return bool(conn.is_closed())
    except asyncpg.exceptions.InterfaceError:
        # The server closed it, and asyncpg's pool has already reclaimed it.
        return True
