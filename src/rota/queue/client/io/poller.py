"""Runs one polling query for all callers of an event loop that wait for jobs.

The query is polled, with backoff while it has no answer. A NOTIFY for each change would slow down every job, including
those that nobody waits for.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from contextvars import Context
from itertools import batched
from typing import Final

from rota.errors import DatabaseAway
from rota.io import timeouts

PAUSE_GROWTH: Final = 1.5
QUERY_KEYS_MAX: Final = 1000
"""The most keys in one query."""


class Poller[Key: Hashable, Value]:
    """Polls for the values that callers wait for. It queries only while there is a caller.

    Args:
        fetch: Returns the values of those keys whose wait is over.
        pause_min_s: The first polling interval, and the shortest.
        pause_max_s: The interval up to which it grows.
    """

    def __init__(
        self,
        fetch: Callable[[Sequence[Key]], Awaitable[Mapping[Key, Value]]],
        *,
        pause_min_s: float,
        pause_max_s: float,
    ) -> None:
        self._fetch = fetch
        self._pause_min_s = pause_min_s
        self._pause_max_s = pause_max_s
        self._waiters: dict[Key, set[asyncio.Future[Value]]] = {}
        self._task: asyncio.Task[None] | None = None
        self._new_waiter = asyncio.Event()

    async def wait(self, key: Key) -> Value:
        """Returns the key's value from a query that starts after this call.

        Errors from `fetch` propagate, except that `DatabaseAway` is retried.
        """
        future: asyncio.Future[Value] = asyncio.get_running_loop().create_future()
        self._waiters.setdefault(key, set()).add(future)
        self._new_waiter.set()
        if self._task is None or self._task.done():
            # The task serves all callers, so it must not run as a part of this one's job or request.
            self._task = asyncio.create_task(self._poll(), context=Context())
        try:
            return await future
        finally:
            self._waiters[key].remove(future)
            if not self._waiters[key]:
                del self._waiters[key]

    async def stop(self) -> None:
        """Stops polling, and fails the pending waits with `DatabaseAway`."""
        task, self._task = self._task, None
        if task is not None:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
        self._fail(DatabaseAway("The program is stopping."))

    def _pending(self) -> dict[Key, list[asyncio.Future[Value]]]:
        pending = {key: [one for one in futures if not one.done()] for key, futures in self._waiters.items()}
        return {key: futures for key, futures in pending.items() if futures}

    async def _poll(self) -> None:
        pause_s = self._pause_min_s
        try:
            while pending := self._pending():
                if self._new_waiter.is_set():
                    # A new waiter's job may change soon, so reset the backoff.
                    self._new_waiter.clear()
                    pause_s = self._pause_min_s
                await self._poll_once(pending)
                if self._pending():
                    await self._pause(pause_s)
                    pause_s = min(self._pause_max_s, pause_s * PAUSE_GROWTH)
        except Exception as error:
            self._fail(error)

    async def _pause(self, pause_s: float) -> None:
        """Sleeps until the next poll. A new waiter cuts it short, but not below the minimum, so a burst shares one."""
        await asyncio.sleep(self._pause_min_s)
        await timeouts.is_set_within(self._new_waiter, pause_s - self._pause_min_s)

    async def _poll_once(self, pending: Mapping[Key, Sequence[asyncio.Future[Value]]]) -> None:
        for part in batched(pending, QUERY_KEYS_MAX, strict=False):
            try:
                found = await self._fetch(part)
            except DatabaseAway:
                # The database may be back before the callers give up.
                continue
            for key, value in found.items():
                for future in pending[key]:
                    if not future.done():
                        future.set_result(value)

    def _fail(self, error: Exception) -> None:
        for futures in self._pending().values():
            for future in futures:
                future.set_exception(error)
                # Mark the exception as retrieved, so that asyncio does not log it if the waiter leaves first.
                future.exception()
