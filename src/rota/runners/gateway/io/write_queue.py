"""Orders and batches the gateway's database writes.

`WriteQueue` runs the writes for one key, such as a job, in order, and different keys concurrently. `Batcher` combines
similar requests from many connections: all that arrive while one statement runs go into the next.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Awaitable, Callable, Hashable
from typing import Final

from rota.io.cancellation import cancel_and_wait
from rota.io.logs.log import get_logger

STOP_S: Final = 5.0
"""How long a stopping gateway waits for its pending writes."""


log = get_logger("rota.gateway")


class WriteQueue:
    """Runs work sequentially per key, and concurrently across keys."""

    def __init__(self) -> None:
        self._pending: dict[Hashable, deque[Callable[[], Awaitable[None]]]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def put(self, key: Hashable, work: Callable[[], Awaitable[None]]) -> None:
        """Queues work behind earlier work with the same key. An exception is logged, and the queue continues."""
        pending = self._pending.get(key)
        if pending is not None:
            pending.append(work)
            return
        self._pending[key] = deque((work,))
        task = asyncio.create_task(self._run(key))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def wait_for(self, key: Hashable, timeout_s: float) -> None:
        """Waits up to `timeout_s` for the work that is queued under this key."""
        if key not in self._pending:
            return
        reached = asyncio.Event()

        async def mark() -> None:
            reached.set()

        self.put(key, mark)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(reached.wait(), timeout_s)

    async def _run(self, key: Hashable) -> None:
        pending = self._pending[key]
        while pending:
            try:
                await pending.popleft()()
            except Exception:
                log.exception("a write of the gateway failed")
        del self._pending[key]

    async def stop(self) -> None:
        """Waits up to `STOP_S` for the pending work, then cancels the rest."""
        if self._tasks:
            _, late = await asyncio.wait(set(self._tasks), timeout=STOP_S)
            await cancel_and_wait(late)


class Batcher[Item]:
    """Collects items and processes them in batches, one batch at a time.

    Args:
        queue: The write queue to run in.
        work: Processes one batch. Items keep their order.
        most: The most items per batch.
        gather_s: How long the first item waits for others.
    """

    def __init__(
        self, queue: WriteQueue, work: Callable[[list[Item]], Awaitable[None]], *, most: int, gather_s: float
    ) -> None:
        self._queue = queue
        self._work = work
        self._most = most
        self._gather_s = gather_s
        self._items: list[Item] = []

    def put(self, item: Item) -> None:
        """Adds an item to the next batch."""
        self._items.append(item)
        if len(self._items) == 1:
            self._queue.put(self, self._run)

    async def _run(self) -> None:
        if len(self._items) < self._most:
            await asyncio.sleep(self._gather_s)
        batch, self._items = self._items[: self._most], self._items[self._most :]
        if self._items:
            self._queue.put(self, self._run)
        await self._work(batch)
