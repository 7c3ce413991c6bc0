"""Runs async handlers in a child process, on the event loop of its main thread."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from contextvars import Context as Variables
from typing import Any

from rota.io.postgres.pool import close_idle_connections
from rota.worker.io.execution.steps.handler_tasks import track_tasks, using_loop
from rota.worker.io.execution.timeouts.try_timeout import Ended, TryTimeout


class ChildCoroutines:
    """Runs one handler at a time, and cancels it when the worker asks.

    Args:
        runner: The child's event loop.
        stopping: Is set when the running job must stop.
    """

    def __init__(self, runner: asyncio.Runner, stopping: threading.Event) -> None:
        self._runner = runner
        self._stopping = stopping
        self._task: asyncio.Task[Any] | None = None

    def run(self, start: Callable[[], Awaitable[Any]], variables: Variables, *, timeout: TryTimeout | None) -> Any:
        """Runs the coroutine that `start` returns, and returns its value or raises its exception."""
        returned, error = self._runner.run(self._run(start, timeout), context=variables)
        if error is not None:
            raise error
        return returned

    def cancel(self) -> None:
        """Cancels the running handler, if there is one. Call it from any thread, after setting `stopping`."""
        if (task := self._task) is not None:
            task.get_loop().call_soon_threadsafe(task.cancel)

    async def _run(self, start: Callable[[], Awaitable[Any]], timeout: TryTimeout | None) -> Ended:
        self._task = asyncio.current_task()
        try:
            if self._stopping.is_set():
                return None, asyncio.CancelledError()
            with using_loop():
                track_tasks()
                return await (start() if timeout is None else timeout.wait(start, owns_thread=True)), None
        except BaseException as error:
            # A task would drop the traceback of a cancellation.
            return None, error
        finally:
            self._task = None
            # The loop does not run between jobs, so no timer would close them.
            close_idle_connections()
