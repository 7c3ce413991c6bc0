"""Runs coroutines for synchronous callers, on an event loop in a background thread.

All threads of a process share that loop and its connections. The loop shuts down after a short idle time and closes
everything that it opened, so the caller has nothing to close and never gets a stale connection. A forked child starts
without a loop.
"""

import asyncio
import contextlib
import os
import threading
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future, wait
from typing import Any, Final

from rota.io import at_exit, eventlet_support, gevent_support
from rota.io.at_fork import after_fork_in_child, is_uwsgi_master
from rota.io.loop_local import in_event_loop
from rota.io.timeouts import is_set_within

IDLE_S: Final = 1.0
"""The loop shuts down between one and two of these intervals after the last call. That is within the five seconds for
which DROP DATABASE waits for other sessions, for example at the end of a test run.
"""
EXIT_S: Final = 2.0
"""How long an exiting process waits for the connections to close."""
BLOCKED_S: Final = 0.5
WHILE_BLOCKED: Final[list[Callable[[], None]]] = []
"""Called every `BLOCKED_S` in a thread that waits for a coroutine, to free what the coroutine may be waiting for."""


class _LoopThread(threading.Thread):
    """A new event loop in a thread. `serve` runs the loop there, and closes it."""

    def __init__(self, serve: Callable[[asyncio.AbstractEventLoop], None]) -> None:
        self.loop = eventlet_support.EventLoop() if eventlet_support.is_patched() else asyncio.new_event_loop()
        super().__init__(target=serve, args=(self.loop,), name="rota-sync", daemon=True)
        self.start()


class _Loop:
    """The loop and its thread, from the first call until it has been idle."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        """Reveals a fork from C code, which runs none of Python's fork hooks."""
        self.ends_with_call = is_uwsgi_master()
        self.calls = 0
        self.recently_used = False
        self.kept_open = False
        self.open = True
        self._exit_requested = asyncio.Event()
        self._thread = (gevent_support.LoopThread if gevent_support.is_patched() else _LoopThread)(self._serve)
        self.loop = self._thread.loop

    def exit(self) -> None:
        """Shuts the loop down at once, unless a call is in progress."""
        with contextlib.suppress(RuntimeError):  # The loop has closed.
            self.loop.call_soon_threadsafe(self._exit_requested.set)
        self._thread.join(EXIT_S)

    def _serve(self, loop: asyncio.AbstractEventLoop) -> None:
        # Not `asyncio.run`: its shutdown starts a thread, which is forbidden while the interpreter exits.
        with contextlib.closing(loop):
            loop.run_until_complete(self._until_idle())
            loop.run_until_complete(loop.shutdown_asyncgens())
            # An app that has just been garbage-collected is still closing its connections.
            if tasks := asyncio.all_tasks(loop):
                loop.run_until_complete(asyncio.wait(tasks, timeout=EXIT_S))
            if self.ends_with_call:
                with contextlib.suppress(RuntimeError):  # The interpreter is exiting.
                    loop.run_until_complete(loop.shutdown_default_executor())

    async def _until_idle(self) -> None:
        while self.open:
            await is_set_within(self._exit_requested, IDLE_S)
            with _Process.lock:
                wanted = self.recently_used or self.kept_open
                self.open = self.calls > 0 or (wanted and not self._exit_requested.is_set())
                self.recently_used = self.calls > 0
            self._exit_requested.clear()


class _Process:
    """The state of this process. `lock` guards it, and the loop's count of calls."""

    lock = gevent_support.native_lock()
    serving: _Loop | None = None

    @classmethod
    def after_fork(cls) -> None:
        """Resets the state in a forked child, where the thread does not exist but may have held the lock."""
        cls.lock, cls.serving = gevent_support.native_lock(), None

    @classmethod
    def at_exit(cls) -> None:
        """Closes the connections cleanly, so that the server does not log them as broken."""
        if cls.serving is not None and cls.serving.pid == os.getpid():
            cls.serving.exit()


after_fork_in_child(_Process.after_fork)
at_exit.HOOKS.callback(_Process.at_exit)


@contextlib.contextmanager
def running_loop(*, keep_open: bool = False) -> Iterator[asyncio.AbstractEventLoop]:
    """Provides the shared event loop, and keeps it running during the block, or with `keep_open` until exit."""
    with _Process.lock:
        serving = _Process.serving
        if serving is None or not serving.open or serving.pid != os.getpid():
            serving = _Process.serving = _Loop()
        serving.calls, serving.recently_used = serving.calls + 1, True
        serving.kept_open |= keep_open
    try:
        yield serving.loop
    finally:
        with _Process.lock:
            serving.calls -= 1
        if serving.ends_with_call and not serving.calls:
            serving.exit()


def runs_here() -> bool:
    """Returns whether the caller runs on the shared event loop."""
    serving = _Process.serving
    return serving is not None and in_event_loop() and asyncio.get_running_loop() is serving.loop


def wait_for[T](work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine with the caller's context variables, and returns its result.

    An exception that interrupts the caller, such as `KeyboardInterrupt`, cancels the coroutine.
    """
    with running_loop() as loop:
        if gevent_support.is_patched():
            return gevent_support.wait_for(work, loop)
        return result_of(asyncio.run_coroutine_threadsafe(work, loop))


def result_of[T](future: Future[T]) -> T:
    """Waits for the result of a coroutine in another thread, and cancels it if the wait is interrupted."""
    try:
        while WHILE_BLOCKED and not wait([future], BLOCKED_S).done and not future.cancelled():
            for callback in WHILE_BLOCKED:
                callback()
        return future.result()
    finally:
        future.cancel()
