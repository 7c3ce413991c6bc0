"""Coroutines for programs without asyncio: they run on an event loop in a thread, and their caller waits.

All threads of a process share that loop, and so its connections. It ends when nobody has called for a moment, with all
that it opened: nothing has to be closed, and nothing is old when it is used. A forked process begins without one.
"""

import asyncio
import atexit
import contextlib
import os
import threading
from collections.abc import Coroutine
from typing import Any, Final, TypeVar

IDLE_S: Final = 1.0
"""The loop ends between one and two of these after the last call: within the five seconds that DROP DATABASE waits for
other sessions, at the end of a program's tests."""
EXIT_S: Final = 2.0
"""How long a process that ends waits for the connections to close."""

T = TypeVar("T")


class _Loop:
    """The loop and its thread, from the first call until nobody calls."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self.calls = 0
        self.called = False
        self.open = True
        self._exits = asyncio.Event()
        self._thread = threading.Thread(target=self._serve, name="rota-sync", daemon=True)
        self._thread.start()

    def exit(self) -> None:
        """Ends it now, unless somebody is in a call."""
        with contextlib.suppress(RuntimeError):  # it has closed
            self.loop.call_soon_threadsafe(self._exits.set)
        self._thread.join(EXIT_S)

    def _serve(self) -> None:
        # Not asyncio.run: its end starts a thread, which a process that exits may not.
        with contextlib.closing(self.loop):
            self.loop.run_until_complete(self._until_idle())
            self.loop.run_until_complete(self.loop.shutdown_asyncgens())

    async def _until_idle(self) -> None:
        while self.open:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(IDLE_S):
                    await self._exits.wait()
            with _Process.lock:
                self.open = self.calls > 0 or (self.called and not self._exits.is_set())
                self.called = self.calls > 0
            self._exits.clear()


class _Process:
    """What this process has; `lock` guards it and the loop's count of calls."""

    lock = threading.Lock()
    serving: _Loop | None = None

    @classmethod
    def forked(cls) -> None:
        """The thread is not here, and may have held the lock."""
        cls.lock, cls.serving = threading.Lock(), None

    @classmethod
    def exits(cls) -> None:
        """The server hears a goodbye, and logs no broken connection."""
        if cls.serving is not None:
            cls.serving.exit()


os.register_at_fork(after_in_child=_Process.forked)
atexit.register(_Process.exits)


def wait_for(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine to its end, with the caller's context variables; what interrupts the caller cancels it.

    Returns: what it returns. Raises: what it raises.
    """
    with _Process.lock:
        serving = _Process.serving
        if serving is None or not serving.open:
            serving = _Process.serving = _Loop()
        serving.calls, serving.called = serving.calls + 1, True
    future = asyncio.run_coroutine_threadsafe(work, serving.loop)
    try:
        return future.result()
    finally:
        future.cancel()
        with _Process.lock:
            serving.calls -= 1
