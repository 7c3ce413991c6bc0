"""Writes the steps of all jobs of a worker in batches (group commit).

The writes that arrive during one statement go into the next, so an idle worker sends a write at once. No write is
dropped while the database is unavailable, and one that is blocked, invalid or refused is separated from the others.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import nullcontext, suppress
from contextvars import Context
from random import Random
from typing import Any, Final

from asyncpg.exceptions import LockNotAvailableError

from rota.errors import RotaError
from rota.io.backoff import Backoff
from rota.io.cancellation import cancel_and_wait
from rota.io.logs.log import get_logger
from rota.io.postgres.error_classes import is_data_error, is_outage
from rota.model.ids import JobId
from rota.queue.steps import (
    Begin,
    Close,
    Discard,
    Failed,
    Interrupt,
    Join,
    Order,
    Probe,
    Receive,
    Rejected,
    Restore,
    SetRivals,
    Sleep,
    Spawn,
    Step,
    StepWrite,
    Succeeded,
    Wait,
)

OnWritten = Callable[[Step | Rejected], None]
Write = Callable[[Sequence[StepWrite]], Awaitable[list[Step | Rejected]]]
_Entry = tuple[StepWrite, OnWritten]

BATCH_MAX: Final = 1000
"""The most writes in one statement."""
BATCH_BYTES_MAX: Final = 8 * 1024 * 1024
"""A batch takes no further write once it has this much JSON."""
BLOCKED_AT_ONCE: Final = 1
"""The most connections for writes that have timed out waiting for another transaction."""
SUSPECTS_AT_ONCE: Final = 2
"""The most connections for the parts of a batch that has a blocked or invalid write."""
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
        write: `SqlSteps.write`.
        held_rows: Returns those of the jobs whose rows another transaction has locked.
        random: The source of backoff jitter.
    """

    def __init__(
        self, write: Write, *, held_rows: Callable[[Sequence[JobId]], Awaitable[set[JobId]]], random: Random
    ) -> None:
        self._write = write
        self._random = random
        self._held_rows = held_rows
        tries, waits, children = _Lane(), _Lane(), _Lane()
        self._lanes = {Succeeded: tries, Failed: tries, Sleep: waits, Wait: waits, Spawn: children, Join: children}
        self._lanes |= dict.fromkeys((SetRivals, Close, Probe), waits)
        self._lanes |= dict.fromkeys((Order, Receive, Discard, Interrupt), waits) | {Begin: tries, Restore: waits}
        """An application's open transaction can block a wait with a signal, which must not delay the other types."""
        self._keyed = _Lane()
        """The same for children with a key."""
        self._suspects = asyncio.Semaphore(SUSPECTS_AT_ONCE)
        self._blocked = asyncio.Semaphore(BLOCKED_AT_ONCE)
        self._tasks: set[asyncio.Task[None]] = set()

    def add(self, write: StepWrite, on_written: OnWritten) -> None:
        """Queues a write. `on_written` gets the step as it is stored, or why it is not."""
        lane = self._keyed if type(write) is Spawn and write.job.dedupe is not None else self._lanes[type(write)]
        lane.pending.append((write, on_written))
        if not lane.busy:
            lane.busy = True
            self._spawn(self._run(lane))

    async def read[T](self, query: Callable[[], Awaitable[T]]) -> T:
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

    async def _write_all(self, batch: list[_Entry], turn: asyncio.Semaphore | None = None) -> None:
        """Returns when each write has its outcome or has moved to another task. Each attempt waits for `turn`."""
        backoff = Backoff(self._random, cap_s=RETRY_S_MAX)
        while True:
            try:
                async with turn or nullcontext():
                    stored = await self._write([write for write, _ in batch])
                break
            except Exception as error:
                write = batch[0][0]
                if isinstance(error.__cause__, LockNotAvailableError) and turn is not self._blocked:
                    self._spawn(self._separate_blocked(batch))
                    return
                if is_outage(error):
                    await self._pause(backoff, error, count=len(batch))
                elif len(batch) > 1:
                    self._halve(batch)
                    return
                elif is_data_error(error):
                    log.exception("a step cannot be written", job_id=str(write.lease.job_id), step=write.name)
                    stored = [Rejected(str(error) or type(error).__name__)]
                    break
                elif turn is None:
                    # Its lane continues without it.
                    self._spawn(self._write_all(batch, self._suspects))
                    return
                else:
                    if backoff.failures % 30 == 0:
                        log.error(
                            "a step could not be written; trying again",
                            job_id=str(write.lease.job_id),
                            step=write.name,
                            error=str(error),
                            exc_info=not isinstance(error, RotaError),
                        )
                    await asyncio.sleep(backoff.next_s())
        for (_, on_written), step in zip(batch, stored, strict=True):
            on_written(step)

    async def _separate_blocked(self, batch: list[_Entry]) -> None:
        """Divides a batch that has timed out waiting for a lock, so that only the blocked writes wait again."""
        locked = {batch[0][0].lease.job_id} if len(batch) == 1 else set()
        if not locked:
            with suppress(Exception):
                locked = await self._held_rows([write.lease.job_id for write, _ in batch])
        if not locked:
            self._halve(batch)
            return
        for entry in batch:
            if entry[0].lease.job_id in locked:
                self._spawn(self._write_all([entry], self._blocked))
        if free := [entry for entry in batch if entry[0].lease.job_id not in locked]:
            await self._write_all(free, self._suspects)

    def _halve(self, batch: list[_Entry]) -> None:
        half = len(batch) // 2
        self._spawn(self._write_all(batch[:half], self._suspects))
        self._spawn(self._write_all(batch[half:], self._suspects))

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
        if type(write) is Succeeded or type(write) is Failed:
            size += len(write.result or "")
        elif type(write) is Spawn:
            size += len(write.job.payload)
    return batch
