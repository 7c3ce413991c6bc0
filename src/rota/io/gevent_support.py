"""Runs an asyncio event loop beside gevent, for `app.sync` in a monkey-patched process such as `gunicorn -k gevent`.

There a `threading.Thread` is a greenlet, and an event loop in it would count as running for every request of the
process: Django would refuse their queries. So the loop gets a native thread with a gevent hub of its own. The two
threads share no patched lock, because those are not reliable between threads.

gevent is imported only in a process that has already patched itself with it.
"""

import _thread
import asyncio
import contextlib
import importlib
import sys
from collections.abc import Callable, Coroutine
from typing import Any


def is_patched() -> bool:
    """Whether gevent has monkey-patched this process."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_anything_patched())


def native_lock() -> _thread.LockType:
    """Returns a lock of the operating system. A greenlet must not yield while it holds one."""
    lock: _thread.LockType = _native("allocate_lock")()
    return lock


def _native(name: str) -> Any:
    return sys.modules["gevent.monkey"].get_original("_thread", name) if is_patched() else getattr(_thread, name)


class _EventLoop(asyncio.SelectorEventLoop):
    """An event loop that waits in its thread's gevent hub, so that greenlets in that thread can run."""

    def __init__(self) -> None:
        super().__init__(importlib.import_module("gevent.selectors").GeventSelector())

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        """Resolves host names in a greenlet. At exit, the main thread would try to join a pool's patched threads."""
        future: asyncio.Future[T] = self.create_future()

        def deliver(setter: Callable[[Any], None], outcome: object) -> None:
            if not future.done():
                setter(outcome)

        def run() -> None:
            try:
                delivery: tuple[Any, object] = future.set_result, func(*args)
            except Exception as error:
                delivery = future.set_exception, error
            with contextlib.suppress(RuntimeError):  # The loop has closed.
                self.call_soon_threadsafe(deliver, *delivery)

        sys.modules["gevent"].spawn(run)
        return future


class LoopThread:
    """A new event loop in a native thread.

    Args:
        serve: Runs the loop in that thread, and closes it.
    """

    def __init__(self, serve: Callable[[asyncio.AbstractEventLoop], None]) -> None:
        self._error: Exception | None = None
        self._starting, self._running = native_lock(), native_lock()
        self._starting.acquire()
        self._running.acquire()
        _native("start_new_thread")(self._run, (serve,))
        # The thread creates the loop, because a patched socket belongs to the hub of the thread that opens it.
        self._starting.acquire()
        if self._error is not None:
            raise self._error

    def join(self, timeout: float) -> None:
        """Waits for the thread to end, at most `timeout` seconds."""
        if self._running.acquire(timeout=timeout):
            self._running.release()

    def _run(self, serve: Callable[[asyncio.AbstractEventLoop], None]) -> None:
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(self._running.release)
            try:
                cleanup.callback(sys.modules["gevent"].get_hub().destroy, destroy_loop=True)
                self.loop: asyncio.AbstractEventLoop = _EventLoop()
            except Exception as error:
                self._error = error
                return
            finally:
                self._starting.release()
            serve(self.loop)


def wait_for[T](work: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> T:
    """Runs a coroutine on the loop of another thread and returns its result, while other greenlets continue.

    A `gevent.Timeout` or a kill of the caller cancels the coroutine.
    """
    hub = sys.modules["gevent"].get_hub()
    done = importlib.import_module("gevent.event").Event()
    tasks: list[asyncio.Task[T]] = []

    def start() -> None:
        tasks.append(loop.create_task(work))
        tasks[0].add_done_callback(lambda _: hub.loop.run_callback_threadsafe(done.set))

    def cancel() -> None:
        tasks[0].cancel()

    # A hub without an active watcher raises LoopExit instead of waiting.
    with hub.loop.async_() as keep_alive:
        keep_alive.start(lambda: None)
        loop.call_soon_threadsafe(start)
        try:
            done.wait()
        except BaseException:
            loop.call_soon_threadsafe(cancel)
            raise
        finally:
            keep_alive.stop()
    return tasks[0].result()
