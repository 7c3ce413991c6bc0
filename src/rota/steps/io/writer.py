"""Writes the steps of all jobs of a worker in batches (group commit).

The writes that arrive during one statement go into the next, so an idle worker sends a write at once. No write is
dropped while the database is unavailable, and one that is blocked or invalid is separated from the others.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import nullcontext
from contextvars import Context
from random import Random
from typing import Any, Final, TypeVar

import asyncpg

from rota.errors import RotaError
from rota.io.backoff import Backoff
from rota.io.cancellation import cancel_and_wait
from rota.io.logs.log import get_logger
from rota.queue.steps import Rejected, Spawn, Step, StepWrite, Succeeded, Wait

T = TypeVar("T")
OnWritten = Callable[[Step | Rejected], None]
Write = Callable[[Sequence[StepWrite]], Awaitable[list[Step | Rejected]]]
_Entry = tuple[StepWrite, OnWritten]

BATCH_MAX: Final = 1000
"""The most writes in one statement."""
BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
"""A batch takes no further write once it has this much JSON."""
BLOCKED_AT_ONCE: Final = 1
"""The most connections for writes that have timed out waiting for another transaction."""
RETRY_S_MAX: Final = 1.0
"""The longest pause between attempts. The handlers are waiting, and their leases are running out."""

log = get_logger("rota.worker")


class _Lane:
    """Writes that share statements, one statement at a time."""

    __slots__ = ("busy", "pending")

    def __init__(self) -> None:
        self.pending: deque[_Entry] = deque()
        self.busy = False


class StepWriter:
    """The step writes of one worker. Call its methods on the worker's event loop.

    Args:
        write: `StepStore.write`.
        random: The source of backoff jitter.
    """

    def __init__(self, write: Write, *, random: Random) -> None:
        self._write = write
        self._random = random
        self._plain = _Lane()
        self._contended = _Lane()
        """Writes that an application's open transaction can block, with a signal or a key."""
        self._blocked = asyncio.Semaphore(BLOCKED_AT_ONCE)
        self._tasks: set[asyncio.Task[None]] = set()

    def add(self, write: StepWrite, on_written: OnWritten) -> None:
        """Queues a write. `on_written` gets the step as it is stored, or why it is not."""
        may_block = type(write) is Wait or (type(write) is Spawn and write.job.dedupe is not None)
        lane = self._contended if may_block else self._plain
        lane.pending.append((write, on_written))
        if not lane.busy:
            lane.busy = True
            self._spawn(self._run(lane))

    async def read(self, query: Callable[[], Awaitable[T]]) -> T:
        """Repeats a query until the database is available."""
        backoff = Backoff(self._random, cap_s=RETRY_S_MAX)
        while True:
            try:
                return await query()
            except (RotaError, OSError) as error:
                await self._pause(backoff, error, count=1)

    async def close(self) -> None:
        """Drops the writes that are left."""
        await cancel_and_wait(set(self._tasks))

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work, context=Context())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _run(self, lane: _Lane) -> None:
        try:
            while lane.pending:
                await self._write_all(_take_batch(lane.pending))
        finally:
            lane.busy = False

    async def _write_all(self, batch: list[_Entry], *, blocked: bool = False) -> None:
        """Returns when each write has its outcome, or has moved to a task of its own."""
        backoff = Backoff(self._random, cap_s=RETRY_S_MAX)
        while True:
            try:
                async with self._blocked if blocked else nullcontext():
                    stored = await self._write([write for write, _ in batch])
                break
            except (RotaError, OSError) as error:
                is_locked = isinstance(error.__cause__, asyncpg.exceptions.LockNotAvailableError)
                if is_locked and len(batch) > 1:
                    self._split(batch)
                    return
                if is_locked and not blocked:
                    self._spawn(self._write_all(batch, blocked=True))
                    return
                await self._pause(backoff, error, count=len(batch))
            except Exception as error:
                if len(batch) > 1:
                    self._split(batch)
                    return
                write = batch[0][0]
                log.exception("a step cannot be written", job_id=str(write.lease.job_id), step=write.name)
                stored = [Rejected(str(error) or type(error).__name__)]
                break
        for (_, on_written), step in zip(batch, stored, strict=True):
            on_written(step)

    def _split(self, batch: list[_Entry]) -> None:
        half = len(batch) // 2
        self._spawn(self._write_all(batch[:half]))
        self._spawn(self._write_all(batch[half:]))

    async def _pause(self, backoff: Backoff, error: Exception, *, count: int) -> None:
        if backoff.failures % 30 == 0:
            log.warning("steps wait for the database", count=count, error=str(error))
        await asyncio.sleep(backoff.next_s())


def _take_batch(pending: deque[_Entry]) -> list[_Entry]:
    batch: list[_Entry] = []
    size = 0
    while pending and len(batch) < BATCH_MAX and size < BATCH_BYTES_MAX:
        batch.append(entry := pending.popleft())
        write = entry[0]
        if type(write) is Succeeded:
            size += len(write.result)
        elif type(write) is Spawn:
            size += len(write.job.payload)
    return batch
