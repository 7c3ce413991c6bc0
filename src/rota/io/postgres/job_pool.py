"""The pool behind `ctx.connection()`.

It is separate from the pool on which a worker claims and completes jobs, so handlers cannot starve the worker. Its
connections have Rota's timeouts, but not its planner settings, which suit only Rota's own statements.
"""

import asyncio
import contextlib
from dataclasses import replace
from typing import Final

import asyncpg

from rota.errors import DatabaseAway, PoolTimeout, RotaError
from rota.io.postgres.database import (
    CONNECT_TIMEOUT_S,
    SESSION_TIMEOUTS,
    Connection,
    Target,
    open_connection,
    to_rota_error,
)
from rota.io.postgres.hosts import skipping_timeout_s
from rota.io.postgres.job_connection import JobConnection
from rota.io.postgres.parameters import resolve
from rota.io.postgres.pool import AllInUse, Lender
from rota.io.postgres.shortage import StartWait

WAIT_S: Final = 5.0
"""How long a handler waits if the pool is full, and for a new connection, without the time to skip dead hosts."""
RELEASE_S: Final = 2.0
"""How long it may take to cancel a connection's statement and reset or close it. After that, its socket is closed."""

_RESET: Final = (
    "SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; CLOSE ALL; UNLISTEN *; "
    "SELECT pg_advisory_unlock_all(); DISCARD TEMP; DISCARD SEQUENCES"
)
"""`DISCARD ALL`, except that it keeps the prepared statements, which asyncpg caches."""


def _skipping_timeout_s(target: Target) -> float:
    try:
        parameters = resolve(target.dsn, pooled=target.pooler == "transaction")
        return skipping_timeout_s(parameters, default_s=CONNECT_TIMEOUT_S)
    except ValueError:
        return 0.0  # Connecting reports the invalid address.


class JobPool:
    """The handlers' connections in one event loop. They are opened on demand, and lent first come, first served.

    Args:
        target: The database.
        size: The maximum number of connections.
        reuse: Whether to keep a returned connection open for the next caller.
        start_wait: Lets a job wait while the server is at its limit.
    """

    def __init__(self, target: Target, *, size: int, reuse: bool = True, start_wait: StartWait = lambda: None) -> None:
        self._target = target
        self._size = size
        self._reuse = reuse
        self._connect_s = WAIT_S + _skipping_timeout_s(target)
        named = replace(target, application="rota job")
        self._lender = Lender(
            size=size,
            timeout_s=self._connect_s,
            keeps_one=lambda: False,
            start_wait=start_wait,
            # Startup parameters are the values that RESET ALL restores.
            connect=lambda *_, **options: open_connection(named, SESSION_TIMEOUTS, **options),
            connection_class=JobConnection,
            reset=self._reset,
        )

    async def acquire(self) -> Connection:
        """Returns a connection, which the caller must pass to `release`.

        Raises:
            PoolTimeout: All connections stayed in use for `WAIT_S`.
            DatabaseError: A new connection could not be opened.
        """
        # A handler whose lease expires is interrupted by an exception that asyncio and asyncpg do not clean up after.
        # In a task of its own, the wait is cancelled in the ordinary way.
        task = asyncio.get_running_loop().create_task(self._acquire())
        try:
            return await task
        except BaseException:
            task.cancel()
            task.add_done_callback(self._release_unwanted)
            raise

    def _release_unwanted(self, task: asyncio.Task[Connection]) -> None:
        if not task.cancelled() and task.exception() is None:
            self.release(task.result())

    async def _acquire(self) -> Connection:
        try:
            return await self._lender.lend(WAIT_S)
        except AllInUse:
            raise PoolTimeout(
                f"No database connection became free within {WAIT_S:g} s: jobs are using all {self._size} of the "
                "job pool. Hold connections for less time, lower the tasks' limits, or raise job_pool_size."
            ) from None
        except TimeoutError:
            raise DatabaseAway(
                f"The database at {self._target.shown} did not provide a connection within {self._connect_s:g} s."
            ) from None
        except RotaError:
            raise
        except Exception as error:
            raise to_rota_error(error, self._target) from error

    def release(self, conn: Connection, *, discard: bool = False) -> asyncio.Task[None]:
        """Resets a connection for the next caller, or closes it if it is not safe to reuse.

        This runs in a task of its own, because a handler that is being stopped may never be resumed.

        Args:
            conn: The result of `acquire`. It cannot be used afterwards.
            discard: Closes the connection in any case, which cancels its statement and rolls back its transaction.
        """
        reusable = False
        with contextlib.suppress(asyncpg.exceptions.InterfaceError):  # The connection has closed.
            reusable = self._reuse and not (discard or conn.is_in_transaction() or conn.customized)
        return self._lender.release(conn, discard=not reusable, timeout_s=RELEASE_S)

    async def stop(self) -> None:
        """Closes all connections."""
        await self._lender.close(RELEASE_S)

    async def _reset(self, conn: Connection) -> None:
        # Behind a pooler, the reset would reach another session than the handler's statements did.
        if self._target.pooler == "none":
            await conn.execute(_RESET)
