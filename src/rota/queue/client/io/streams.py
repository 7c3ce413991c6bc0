"""Waits for the next items of streams. All readers of an event loop share one query and one LISTEN connection.

A notification is only a hint that a job has new items. Each reader is also polled with a backoff, as in `results`,
which finds the end of its job, and its items if notifications are unavailable.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from contextvars import Context
from dataclasses import dataclass
from itertools import batched
from random import SystemRandom
from typing import Any, Final
from uuid import UUID

from rota.errors import DatabaseAway
from rota.io import timeouts, waiting
from rota.io.cancellation import cancel_and_wait
from rota.io.postgres.database import Target
from rota.io.postgres.listener import Listener
from rota.model.ids import JobId
from rota.queue.client.io.poller import PAUSE_GROWTH
from rota.queue.client.io.results import PAUSE_MAX_S, PAUSE_MIN_S, not_found
from rota.queue.streams import StoredItem, StreamItem, StreamPage

QUERY_PAGES_MAX: Final = 100
"""The most pages in one query."""
IDLE_S: Final = 2.0
"""How long the LISTEN connection stays open without a waiting reader."""

Fetch = Callable[[Sequence[tuple[JobId, int]]], Awaitable[list[StreamPage | None]]]
NextItems = Callable[[int], Coroutine[Any, Any, list[StoredItem]]]
"""Waits for the items of one job from an offset on. It returns none if the job has ended and has no more."""


@dataclass(eq=False, slots=True)
class _Reader:
    job_id: JobId
    offset: int
    future: asyncio.Future[list[StoredItem]]
    due_at: float = 0.0
    pause_s: float = PAUSE_MIN_S


class StreamReaders:
    """The readers that wait for items of one database.

    Args:
        fetch: `SqlStreams.pages`.
        target: The database, for the LISTEN connection.
    """

    def __init__(self, fetch: Fetch, target: Target) -> None:
        self._fetch = fetch
        self._target = target
        self._readers: dict[JobId, set[_Reader]] = {}
        self._has_work = asyncio.Event()
        self._poller: asyncio.Task[None] | None = None
        self._listeners: set[asyncio.Task[None]] = set()
        """The running listener, and those that are closing their connections."""

    async def next_items(self, job_id: JobId, offset: int) -> list[StoredItem]:
        """Waits as `NextItems` does. Raises `JobNotFound`, and any error of the query except `DatabaseAway`."""
        reader = _Reader(job_id, offset, asyncio.get_running_loop().create_future())
        self._readers.setdefault(job_id, set()).add(reader)
        self._has_work.set()
        if self._poller is None or self._poller.done():
            self._poller = asyncio.create_task(self._poll(), context=Context())
        try:
            with waiting.blocked(job_id):
                return await reader.future
        finally:
            self._readers[job_id].remove(reader)
            if not self._readers[job_id]:
                del self._readers[job_id]

    async def stop(self) -> None:
        """Closes the connection, and fails the waiting readers with `DatabaseAway`."""
        poller, self._poller = self._poller, None
        await cancel_and_wait(set() if poller is None else {poller})
        if self._listeners:
            await asyncio.wait(self._listeners)
        self._fail(DatabaseAway("The program is stopping."))

    def _waiting(self) -> list[_Reader]:
        return [reader for readers in self._readers.values() for reader in readers if not reader.future.done()]

    async def _poll(self) -> None:
        clock, listener = asyncio.get_running_loop().time, None
        try:
            while True:
                self._has_work.clear()
                readers, now = self._waiting(), clock()
                if not readers:
                    await timeouts.is_set_within(self._has_work, IDLE_S)
                    if not self._waiting():
                        return
                elif (due_at := min(reader.due_at for reader in readers)) > now:
                    if listener is None and self._target.listens:
                        listener = self._listen()
                    await timeouts.is_set_within(self._has_work, due_at - now)
                else:
                    # Readers that are due soon share the query.
                    await self._read([reader for reader in readers if reader.due_at - reader.pause_s / 3 <= now], now)
        except Exception as error:
            self._fail(error)
        finally:
            if listener is not None:
                listener.cancel()

    async def _read(self, readers: list[_Reader], now: float) -> None:
        by_start: dict[tuple[JobId, int], list[_Reader]] = {}
        for reader in readers:
            # Before the query, so that a notification that arrives during it causes another.
            reader.due_at, reader.pause_s = now + reader.pause_s, min(PAUSE_MAX_S, reader.pause_s * PAUSE_GROWTH)
            by_start.setdefault((reader.job_id, reader.offset), []).append(reader)
        for part in batched(by_start, QUERY_PAGES_MAX, strict=False):
            with contextlib.suppress(DatabaseAway):
                for start, page in zip(part, await self._fetch(part), strict=True):
                    for reader in by_start[start]:
                        _answer(reader, page)

    def _listen(self) -> asyncio.Task[None]:
        listener = Listener(
            self._target,
            on_payload=self._notified,
            connected=lambda: self._wake(self._waiting()),
            random=SystemRandom(),
            on=f"{self._target.schema}_streams",
            announces=True,
        )
        task = asyncio.create_task(listener.run())
        self._listeners.add(task)
        task.add_done_callback(self._listeners.discard)
        return task

    def _notified(self, payload: str) -> None:
        with contextlib.suppress(ValueError):
            self._wake(list(self._readers.get(JobId(UUID(payload)), ())))

    def _wake(self, readers: list[_Reader]) -> None:
        for reader in readers:
            reader.due_at = 0.0
            self._has_work.set()

    def _fail(self, error: Exception) -> None:
        for reader in self._waiting():
            reader.future.set_exception(error)


def _answer(reader: _Reader, page: StreamPage | None) -> None:
    if reader.future.done():
        return
    if page is None:
        reader.future.set_exception(not_found(reader.job_id))
    elif page.items or page.ended:
        reader.future.set_result(page.items)


async def read_stream(opening: Callable[[], Awaitable[NextItems]], offset: int) -> AsyncIterator[StreamItem]:
    """Yields the items of a stream until it ends."""
    next_items = await opening()
    while items := await next_items(offset):
        for item in items:
            yield item.decoded()
        offset += len(items)


def read_stream_sync(next_items: Callable[[int], list[StoredItem]], offset: int) -> Iterator[StreamItem]:
    """The synchronous version of `read_stream`."""
    while items := next_items(offset):
        for item in items:
            yield item.decoded()
        offset += len(items)
