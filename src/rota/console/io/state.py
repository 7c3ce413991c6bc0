"""What a console keeps in one event loop: shared query results and background tasks."""

import asyncio
import contextvars
import time
from collections.abc import Awaitable, Callable, Coroutine, Hashable
from typing import Any, Final

from rota.formats import viewer_time
from rota.io import timeouts
from rota.io.cancellation import cancel_and_wait
from rota.io.logs.log import get_logger

CACHE_ENTRIES_MAX: Final = 1000

log = get_logger("rota.console")


class LoopState:
    """The cache and the tasks of one event loop."""

    def __init__(self) -> None:
        self._cache: dict[Hashable, tuple[float, asyncio.Task[Any]]] = {}
        self._tasks: set[asyncio.Task[Any]] = set()

    async def cached[T](self, key: Hashable, load: Callable[[], Awaitable[T]], *, for_s: float) -> T:
        """Returns a result that is at most `for_s` seconds old. Concurrent callers share one call of `load`.

        Viewers in all time zones share the result, so `load` runs in UTC.
        """
        now = time.monotonic()
        started_at, task = self._cache.get(key, (now, None))
        if task is None or (task.done() and (now - started_at > for_s or task.cancelled() or task.exception())):
            self._cache.pop(key, None)
            if len(self._cache) >= CACHE_ENTRIES_MAX:
                del self._cache[next(iter(self._cache))]
            task = self._start(_awaited(load))
            self._cache[key] = now, task
        # A client that disconnects must not cancel the query for the others.
        result: T = await asyncio.shield(task)
        return result

    def clear_cache(self) -> None:
        """Forgets all results, so that the next page shows the effect of an action."""
        self._cache.clear()

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        """Runs a coroutine until it ends or the console stops. An exception is logged."""
        self._start(work).add_done_callback(_log_failure)

    async def within[T](self, timeout_s: float, work: Coroutine[Any, Any, T]) -> T:
        """Returns the result of `work`, or raises `TimeoutError`.

        Unlike a timeout block, it does not wait for the cancellation, which takes long if the server hangs.
        """
        task = self._start(work, viewer_time.new_context())
        try:
            if not await timeouts.wait_any({task}, timeout_s):
                raise TimeoutError
            return task.result()
        finally:
            task.cancel()

    async def stop(self) -> None:
        """Cancels the tasks and waits for them."""
        while self._tasks:
            await cancel_and_wait(self._tasks)

    def _start[T](self, work: Coroutine[Any, Any, T], context: contextvars.Context | None = None) -> asyncio.Task[T]:
        # The task outlives its request, so it does not inherit the request's context variables.
        task = asyncio.create_task(work, context=context or contextvars.Context())
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()  # Marks it as retrieved, in case every caller has gone.


async def _awaited[T](load: Callable[[], Awaitable[T]]) -> T:
    return await load()


def _log_failure(task: asyncio.Task[None]) -> None:
    if not task.cancelled() and (error := task.exception()) is not None:
        log.error("console task failed", exc_info=error)
