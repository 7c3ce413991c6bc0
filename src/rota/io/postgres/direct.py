"""A connection that synchronous code uses in its own thread, without the two thread switches of `rota.io.sync_bridge`.

asyncpg needs an event loop, so the connection has a private one, which runs only during a call. A statement is resumed
by hand instead of in a task: `run_until_complete` would double the CPU time of the call.
"""

import asyncio
import contextlib
import selectors
from collections.abc import Coroutine, Sequence
from typing import Any, Final

import asyncpg

from rota.io import private_api, timeouts
from rota.io.postgres import database
from rota.io.postgres.database import Target

CANCEL_TIMEOUT_S: Final = 2.0
"""How long an interrupted caller waits for the server to cancel its statement."""

_READ_ONLY_ERRORS: Final = (asyncpg.ReadOnlySQLTransactionError, asyncpg.FeatureNotSupportedError)
"""The errors of a write on a standby. The statement has changed nothing, and the pool knows how to explain them."""


class _SteppedLoop(asyncio.SelectorEventLoop):
    """An event loop that can run one iteration at a time. An iteration waits for at most `timeouts.STEP_S`."""

    def __init__(self) -> None:
        self._watched = selectors.DefaultSelector()
        self._caught: BaseException | None = None
        super().__init__(self._watched)
        self._tick()

    def has_input(self) -> bool:
        """Whether a socket has data, or has been closed."""
        return bool(self._watched.select(0))

    def step(self) -> None:
        """Runs one iteration. An exception in a callback, such as one from a signal handler, is raised here."""
        self._run_once()  # type: ignore[attr-defined]
        if self._caught is not None:
            raise self._caught

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Keeps the exception for `step`, instead of logging it."""
        self._caught = context.get("exception")

    def _tick(self) -> None:
        self.call_later(timeouts.STEP_S, self._tick)


class DirectConnection:
    """Opens a connection with Rota's session settings, so the target's `pooler` must be "none".

    One thread may use it at a time. It closes itself after a driver error. Only `close` may be called in a thread that
    runs an event loop.

    Attributes:
        denied: Whether the user lacked a privilege for a statement, which another connection would not change.

    Raises:
        Exception: The connection cannot be opened, or cannot be used in this way.
    """

    def __init__(self, target: Target) -> None:
        private_api.require(asyncio.SelectorEventLoop, "_run_once")
        self._target = target
        self.denied = False
        self._loop = _SteppedLoop()
        try:
            self._conn = self._loop.run_until_complete(database.connect(target))
        except BaseException:
            self._loop.close()
            raise
        # If instrumentation of asyncpg needs a running task, that must fail here and not in a caller's statement.
        if self.fetch("SELECT 1", ()) is None:
            raise ConnectionError("The server closed the new connection.")

    @property
    def closed(self) -> bool:
        """Whether the connection is closed."""
        return self._loop.is_closed()

    def fetch(self, text: str, args: Sequence[Any]) -> list[Any] | None:
        """Runs one statement in its own transaction. It raises the same errors as `Database.fetch`.

        An exception that interrupts the caller, such as `KeyboardInterrupt`, cancels the statement.

        Returns:
            The rows, or None if the statement had no effect and belongs on another connection.
        """
        # A server writes to an idle connection when it ends the session.
        if self.closed or self._loop.has_input() or self._conn.is_closed():
            self.close()
            return None
        statement = self._conn.fetch(text, *args)
        try:
            outcome = self._finish(statement)
        except BaseException:
            self._cancel()
            statement.close()
            raise
        if not isinstance(outcome, Exception):
            self._conn.check_replicated()
            return outcome
        self.close()
        statement.close()
        self.denied = isinstance(outcome, asyncpg.InsufficientPrivilegeError)
        if self.denied or isinstance(outcome, _READ_ONLY_ERRORS):
            return None
        error = database.to_rota_error(outcome, self._target)
        raise error from (outcome.__cause__ if error is outcome else outcome)

    def close(self) -> None:
        """Closes the connection without waiting for the server. Idempotent."""
        if self.closed:
            return
        with contextlib.closing(self._loop), contextlib.suppress(Exception):
            self._conn.terminate()
            # The transport closes its socket in a callback.
            self._loop.call_soon(lambda: None)
            self._loop.step()

    def _finish(self, statement: Coroutine[Any, None, list[Any]]) -> list[Any] | Exception:
        """Returns the statement's rows or its error. Only an exception that interrupts the wait is raised."""
        # asyncpg has no public access to its transport.
        transport, waited_s = self._conn._transport, timeouts.RunningClock()
        while True:
            # asyncpg discards a KeyboardInterrupt or SystemExit that is raised while it writes, and can then crash on
            # the reply. So it writes to a list, which runs no Python code and therefore no signal handler.
            output: list[memoryview] = []
            transport.write = output.append
            try:
                awaited = statement.send(None)
            except StopIteration as end:
                rows: list[Any] = end.value
                return rows
            except Exception as error:
                return error
            finally:
                del transport.write
            transport.write(b"".join(output))
            while not awaited.done():
                if waited_s() > database.COMMAND_TIMEOUT_S and not self._loop.has_input():
                    return TimeoutError()
                self._loop.step()

    def _cancel(self) -> None:
        """Cancels the running statement, which could otherwise still commit, and closes the connection."""
        try:
            with contextlib.suppress(Exception):
                self._loop.run_until_complete(asyncio.wait_for(self._conn.close(), CANCEL_TIMEOUT_S))
        finally:
            self.close()
