"""Gives the ops of one client of a session their turns: one at a time, in the order of the calls.

A turn covers an op with its retries, but not the verification of its output. A runner cannot stop a single op, so one
whose caller is cancelled runs to its end, and the next op waits for that.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, TypeVar

from rota.errors import OpInFlight, RotaError, SessionLost
from rota.runners.client.responses import JobView

T = TypeVar("T")


class OpTurns:
    """The order of one session's ops.

    Args:
        fetch_job: Reads the runner job, or returns `None` if the gateway is unavailable.
        on_progress: Keeps the calling job's lease. It is called while an op waits and the running one makes progress.
        poll_s: The interval between reads of the job, in seconds.
    """

    def __init__(
        self, fetch_job: Callable[[], Awaitable[JobView | None]], on_progress: Callable[[], None], *, poll_s: float
    ) -> None:
        self._fetch_job, self._on_progress, self._poll_s = fetch_job, on_progress, poll_s
        self._lock = asyncio.Lock()
        self._holder: asyncio.Task[Any] | None = None
        self._is_in_loop: Callable[[], bool] = bool
        self._request: asyncio.Future[Any] | None = None
        self._abandoned: asyncio.Future[Any] | None = None
        self._waiting_count = 0
        self._watcher: asyncio.Task[None] | None = None
        self._deliveries: set[asyncio.Future[None]] = set()
        self._closed = False

    @property
    def is_busy(self) -> bool:
        """Whether an op is running. At the start of a turn, that is one whose caller has been cancelled."""
        return self._request is not None and not self._request.done()

    @contextlib.asynccontextmanager
    async def take(self, *, after_abandoned: bool = True) -> AsyncIterator[None]:
        """Holds the turn during a block. A task that already holds it keeps it.

        Without `after_abandoned`, the turn may begin while the op of a cancelled caller is running.
        """
        if self._holder is asyncio.current_task():
            yield
            return
        await self._acquire(after_abandoned=after_abandoned)
        self._holder = asyncio.current_task()
        try:
            yield
        finally:
            self._release()

    async def start(self, op: Callable[[], Awaitable[T]], *, is_in_loop: Callable[[], bool]) -> "asyncio.Future[T]":
        """Waits for the turn, and starts a task that holds it.

        Args:
            op: What the task runs.
            is_in_loop: Returns whether the current task is iterating over this op's progress.
        """
        await self._acquire(after_abandoned=True)
        task = asyncio.ensure_future(op())
        self._is_in_loop = is_in_loop
        task.add_done_callback(lambda _: self._release())
        return task

    async def answer(self, request: Awaitable[T]) -> T:
        """Awaits the request of an op. If the caller is cancelled, the request goes on until `close`."""
        task = asyncio.ensure_future(request)
        self._request = task
        try:
            await asyncio.wait({task})
        except BaseException:
            task.add_done_callback(lambda done: done.cancelled() or done.exception())
            self._abandoned = task
            if self._closed:
                task.cancel()
            raise
        return task.result()

    @contextlib.contextmanager
    def delivery(self) -> Iterator[None]:
        """Encloses a call that still needs the session after its turn, to verify and store an output."""
        ended = asyncio.get_running_loop().create_future()
        self._deliveries.add(ended)
        try:
            yield
        finally:
            self._deliveries.remove(ended)
            ended.set_result(None)

    async def delivered(self) -> None:
        """Waits for the deliveries that have begun."""
        if self._deliveries:
            await asyncio.wait(set(self._deliveries))

    def close(self) -> None:
        """Refuses further turns, and stops waiting for an abandoned op."""
        self._closed = True
        if self._abandoned is not None:
            self._abandoned.cancel()

    async def _acquire(self, *, after_abandoned: bool) -> None:
        if self._is_in_loop():
            # The loop could not go on, so it could never stop a run that does not end by itself.
            raise OpInFlight(
                "This call is inside the loop over a running ffmpeg. Make it after the loop, or in another task."
            )
        with self._watching():
            await self._lock.acquire()
            try:
                if after_abandoned and self._request is not None and not self._request.done():
                    await asyncio.wait({self._request})
                if after_abandoned and self._closed:
                    raise SessionLost("This session is closed. Open a new one.", reason="closed")
            except BaseException:
                self._lock.release()
                raise

    def _release(self) -> None:
        self._holder, self._is_in_loop = None, bool
        self._lock.release()

    @contextlib.contextmanager
    def _watching(self) -> Iterator[None]:
        self._waiting_count += 1
        if self._watcher is None and (self._lock.locked() or self.is_busy):
            self._watcher = asyncio.create_task(self._watch())
        try:
            yield
        finally:
            self._waiting_count -= 1
            if self._waiting_count == 0 and self._watcher is not None:
                self._watcher.cancel()
                self._watcher = None

    async def _watch(self) -> None:
        """Renews the lease only on progress, so that a waiting op does not hide an ffmpeg that has stalled."""
        last = None
        while True:
            await asyncio.sleep(self._poll_s)
            with contextlib.suppress(RotaError):
                if (job := await self._fetch_job()) is not None and job.progress != last:
                    last = job.progress
                    self._on_progress()
