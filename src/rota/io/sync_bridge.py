"""Coroutines for programs without asyncio: they run on an event loop in a thread, and their caller waits.

All threads of a process share that loop, and so its connections. It ends when nobody has called for a moment, with all
that it opened: nothing has to be closed, and nothing is old when it is used. A forked process begins without one.
"""

import asyncio
import atexit
import contextlib
import os
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar

from rota.io import gevent_support

IDLE_S: Final = 1.0
"""The loop ends between one and two of these after the last call: within the five seconds that DROP DATABASE waits for
other sessions, at the end of a program's tests."""
EXIT_S: Final = 2.0
"""How long a process that ends waits for the connections to close."""

T = TypeVar("T")


class _LoopThread(threading.Thread):
    """A new event loop in a thread; `serve` runs it there, and closes it."""

    def __init__(self, serve: Callable[[asyncio.AbstractEventLoop], None]) -> None:
        self.loop = asyncio.new_event_loop()
        super().__init__(target=serve, args=(self.loop,), name="rota-sync", daemon=True)
        self.start()


class _Loop:
    """The loop and its thread, from the first call until nobody calls."""

    def __init__(self) -> None:
        self.calls = 0
        self.called = False
        self.open = True
        self._exits = asyncio.Event()
        self._thread = (gevent_support.LoopThread if gevent_support.is_patched() else _LoopThread)(self._serve)
        self.loop = self._thread.loop

    def exit(self) -> None:
        """Ends it now, unless somebody is in a call."""
        with contextlib.suppress(RuntimeError):  # it has closed
            self.loop.call_soon_threadsafe(self._exits.set)
        self._thread.join(EXIT_S)

    def _serve(self, loop: asyncio.AbstractEventLoop) -> None:
        # Not asyncio.run: its end starts a thread, which a process that exits may not.
        with contextlib.closing(loop):
            loop.run_until_complete(self._until_idle())
            loop.run_until_complete(loop.shutdown_asyncgens())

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

    lock = gevent_support.native_lock()
    serving: _Loop | None = None

    @classmethod
    def forked(cls) -> None:
        """The thread is not here, and may have held the lock."""
        cls.lock, cls.serving = gevent_support.native_lock(), None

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
    try:
        if gevent_support.is_patched():
            return gevent_support.wait_for(work, serving.loop)
        future = asyncio.run_coroutine_threadsafe(work, serving.loop)
        try:
            return future.result()
        finally:
            future.cancel()
    finally:
        with _Process.lock:
            serving.calls -= 1
