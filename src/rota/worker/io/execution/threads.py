"""Runs synchronous handlers in threads, with less overhead per call than `loop.run_in_executor`.

Threads take calls from one queue, and all calls that end while the event loop is busy share one wake-up of the loop.
The most recently used thread is woken first, so spare threads end, and with them their thread-local connections.
"""

import asyncio
import contextlib
import itertools
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Final

from rota.io.postgres import shortage

IDLE_S: Final = 5.0
"""How long a thread waits for a call before it ends."""
CHECK_S: Final = 0.5
"""How often an idle thread checks whether it should end. This is the longest that it can delay an exit."""

_Call = tuple[asyncio.Future[Any], Callable[..., Any], tuple[Any, ...]]


class HandlerThreads:
    """Up to `size` threads, created on demand. Call the methods from one event loop's thread."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._numbers = itertools.count()
        self._calls: deque[_Call] = deque()
        self._ended: deque[tuple[Callable[[Any], None], Any]] = deque()
        self._delivery_scheduled = False
        self._undelivered = 0
        self._lock = threading.Lock()
        """Keeps a thread from leaving while a call that counts on it is being queued."""
        self._serving = 0
        self._idle: list[threading.Lock] = []
        """The lock that each idle thread is waiting for."""
        self._waking = False
        """Whether a thread is waking up. It wakes the next one, so short calls do not wake more than they need."""
        self._closed = False

    def grow(self, count: int) -> None:
        """Allows this many more threads."""
        self._size += count

    def call(self, function: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        """Calls a function in a thread. Cancelling the returned future discards the result, but not the call.

        The function must not raise StopIteration, which a future cannot hold.
        """
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        with self._lock:
            if self._serving <= self._undelivered and self._serving < self._size:
                name = f"rota-job_{next(self._numbers)}"
                threading.Thread(target=self._serve, args=(loop,), name=name, daemon=False).start()
                self._serving += 1
            self._calls.append((future, function, args))
            if not self._waking:
                self._wake()
        self._undelivered += 1
        return future

    def close(self) -> None:
        """Drops the calls that have not started, and lets each thread end after its current call."""
        with self._lock, contextlib.suppress(IndexError):
            while True:
                self._calls.popleft()[0].cancel()
        self.end_when_idle()

    def end_when_idle(self) -> None:
        """Lets each thread end as soon as no call is waiting. Thread-safe."""
        with self._lock:
            self._closed = True
            while self._idle:
                self._wake()

    def _wake(self) -> None:
        if self._idle:
            self._waking = True
            self._idle.pop().release()

    def _serve(self, loop: asyncio.AbstractEventLoop) -> None:
        wake_up = threading.Lock()
        wake_up.acquire()
        while (call := self._take_call() or self._wait_for_call(wake_up)) is not None:
            self._run(*call)
            # Do not keep the job's payload alive while waiting.
            del call
            if not self._delivery_scheduled:
                self._delivery_scheduled = True
                with contextlib.suppress(RuntimeError):  # The loop has closed.
                    loop.call_soon_threadsafe(self._deliver)

    def _take_call(self) -> _Call | None:
        try:
            return self._calls.popleft() if self._calls else None
        except IndexError:
            # Another thread was faster.
            return None

    def _wait_for_call(self, wake_up: threading.Lock) -> _Call | None:
        """Returns the next call, or None if this thread must end."""
        idle_since, expired = time.monotonic(), False
        with self._lock:
            while (call := self._take_call()) is None:
                if expired or self._closed:
                    self._serving -= 1
                    return None
                self._idle.append(wake_up)
                self._lock.release()
                expired = not _is_woken(wake_up, idle_since)
                self._lock.acquire()
                if expired and not wake_up.acquire(blocking=False):
                    self._idle.remove(wake_up)
                else:
                    self._waking = False
            if self._calls and not self._waking:
                self._wake()
            return call

    def _run(self, future: asyncio.Future[Any], function: Callable[..., Any], args: tuple[Any, ...]) -> None:
        try:
            self._ended.append((future.set_result, function(*args)))
        except BaseException as error:
            self._ended.append((future.set_exception, error))

    def _deliver(self) -> None:
        # Cleared first, so that a call which ends after the last check below schedules another delivery.
        self._delivery_scheduled = False
        while self._ended:
            resolve, value = self._ended.popleft()
            self._undelivered -= 1
            try:  # noqa: SIM105 - contextlib.suppress is too slow to run for every job
                resolve(value)
            except asyncio.InvalidStateError:
                # The future was cancelled.
                pass


def has_idled_enough(*, since: float) -> bool:
    """Returns whether an idle thread should give up its connections. That is early if jobs are waiting for one."""
    return time.monotonic() - since >= IDLE_S or shortage.is_acute() or not threading.main_thread().is_alive()


def _is_woken(lock: threading.Lock, idle_since: float) -> bool:
    while not lock.acquire(timeout=min(IDLE_S, CHECK_S)):
        if has_idled_enough(since=idle_since):
            return False
    return True


class DefaultExecutor(ThreadPoolExecutor):
    """An event loop's executor for `asyncio.to_thread`. It has as many threads as asyncio's, but idle ones end."""

    def __init__(self) -> None:
        super().__init__()
        self._loop_thread = threading.get_ident()
        self._handler_threads = HandlerThreads(min(32, (os.process_cpu_count() or 1) + 4))

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Calls a function in a thread."""
        future: Future[Any] = Future()

        def run() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(function(*args, **kwargs))
                except BaseException as error:
                    future.set_exception(error)

        if threading.get_ident() != self._loop_thread:
            return super().submit(function, *args, **kwargs)
        self._handler_threads.call(run)
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Lets the threads end. The interpreter waits for them when it exits."""
        self._handler_threads.end_when_idle()
        super().shutdown(wait, cancel_futures=cancel_futures)
