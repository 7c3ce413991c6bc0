"""Writes the stream items of all jobs of a worker in batches (group commit).

The items that arrive during one statement go into the next, so an idle worker sends an item at once. None is dropped
while the database is unavailable and the run lasts.
"""

import asyncio
import contextlib
import math
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextvars import Context
from random import Random
from typing import Final

from rota.errors import RotaError, StepError
from rota.io.backoff import Backoff
from rota.io.cancellation import cancel_and_wait
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.error_classes import is_data_error, is_outage
from rota.model.lease import HeldLease, Lease, Loss
from rota.queue.failures import from_message
from rota.queue.job import Finish, Outcome
from rota.queue.steps import Rejected
from rota.queue.streams import Append, Appended, Emitted, why_full
from rota.worker.completions import transitions
from rota.worker.completions.transitions import Write

BATCH_MAX: Final = 5000
"""The most items in one statement."""
BATCH_CHARS_MAX: Final = 4 * 1024 * 1024
"""A batch takes no further item once it has this much JSON."""
LOCKED_S: Final = 0.05
"""How long the items of a job wait when another transaction has locked it."""
RETRY_S_MAX: Final = 1.0
LAST_WRITES_S: Final = 2.0
"""How long the completion of a stopped run waits for its items."""

OnFlushed = Callable[[Rejected | None], None]

log = get_logger("rota.worker")


class StreamBuffer:
    """The items of one run that are not stored yet. `add` is thread-safe; the rest runs on the worker's event loop.

    Attributes:
        append: The items that have been sent. They are sent again unchanged until the store has answered.
        refusals: How often the database has refused this run's items with an error that is not a data error.
    """

    def __init__(self, lease: Lease, writer: StreamWriter, loop: asyncio.AbstractEventLoop) -> None:
        self.append: Append | None = None
        self.refusals = 0
        self._lease = lease
        self._writer = writer
        self._loop = loop
        self._lock = threading.Lock()
        self._items: deque[Emitted] = deque()
        self._added = 0
        self._written = 0
        self._sequence = 0
        self._flushes: deque[tuple[int, OnFlushed]] = deque()
        self._rejected: Rejected | None = None
        self._is_reported = False

    def add(self, item: Emitted, *, raises: bool = True) -> None:
        """Buffers an item. With `raises`, it raises `StepError` if the store has refused an earlier one."""
        with self._lock:
            if self._rejected is not None:
                if self._rejected.reason is not None and item.value is not None:
                    self._is_reported = raises
                    if raises:
                        raise StepError(self._rejected.reason)
                return
            is_first = self._added == self._written
            self._items.append(item)
            self._added += 1
        if is_first and asyncio._get_running_loop() is self._loop:
            self._writer.schedule(self)
        elif is_first:
            with contextlib.suppress(RuntimeError):  # A thread that outlives the worker finds the loop closed.
                self._loop.call_soon_threadsafe(self._writer.schedule, self)

    def flush(self, on_flushed: OnFlushed) -> None:
        """Calls back once the items so far are stored, or with a refusal that the handler has not received."""
        if self._rejected is None and self._added > self._written:
            self._flushes.append((self._added, on_flushed))
            return
        unreported = None if self._is_reported else self._rejected
        if unreported is not None and unreported.reason is not None:
            self._is_reported = True
        on_flushed(unreported)

    def flushed(self) -> asyncio.Future[Rejected | None]:
        """Returns a future for the outcome of `flush`."""
        future: asyncio.Future[Rejected | None] = self._loop.create_future()
        self.flush(lambda rejected: None if future.done() else future.set_result(rejected))
        return future

    def close(self, rejected: Rejected) -> None:
        """Drops the remaining items and all later ones."""
        with self._lock:
            self._rejected = self._rejected or rejected
            self._items.clear()
            self.append = None
        while self._flushes:
            self.flush(self._flushes.popleft()[1])

    def take(self, items_max: int, chars_max: int) -> Append | None:
        """Returns the items to send next, if there are any."""
        with self._lock:
            if self.append is None and self._items:
                items: list[Emitted] = []
                while self._items and len(items) < items_max and chars_max > 0:
                    items.append(self._items.popleft())
                    chars_max -= len(items[-1].value or "")
                self._sequence += 1
                self.append = Append(self._lease, self._sequence, items)
            return self.append

    def stored(self, append: Append) -> None:
        """Records that the items that were sent are stored."""
        with self._lock:
            self._written += len(append.items)
            self.append = None
        if self._items:
            self._writer.schedule(self)
        while self._flushes and self._flushes[0][0] <= self._written:
            self._flushes.popleft()[1](None)


class StreamWriter:
    """The appends of one worker. Call its methods on the worker's event loop.

    Args:
        append: `SqlStreams.append`.
        lose: Stops a run whose lease is lost.
        random: The source of backoff jitter.

    Attributes:
        buffers: The buffers of the runs that have emitted something.
    """

    def __init__(
        self,
        append: Callable[[Sequence[Append]], Awaitable[list[Appended]]],
        *,
        lose: Callable[[Lease, Loss], None],
        random: Random,
    ) -> None:
        self.buffers: dict[Lease, StreamBuffer] = {}
        self._append = append
        self._lose = lose
        self._random = random
        self._ready: dict[StreamBuffer, None] = {}
        """The buffers that have items, in the order of their turns."""
        self._task: asyncio.Task[None] | None = None

    def buffer(self, lease: Lease, loop: asyncio.AbstractEventLoop) -> StreamBuffer:
        """Returns the buffer of a run, and creates it on first use. Thread-safe."""
        return self.buffers.get(lease) or self.buffers.setdefault(lease, StreamBuffer(lease, self, loop))

    async def finish(self, write: Write | None, held: HeldLease, *, must_stop: Callable[[], bool]) -> Write | None:
        """Waits for the items of a run that has ended, and returns the completion that may follow them."""
        buffer, stopped_at = self.buffers[held.lease], math.inf
        flushed = buffer.flushed()
        try:
            while not flushed.done() and lease_clock() < min(held.deadline, stopped_at + LAST_WRITES_S):
                try:
                    await asyncio.wait([flushed], timeout=LOCKED_S)
                except asyncio.CancelledError:
                    # The request to stop the job is repeated until it has ended.
                    if not must_stop():
                        raise
                if must_stop():
                    stopped_at = min(stopped_at, lease_clock())
        finally:
            self.buffers.pop(held.lease).close(Rejected())
        rejected = flushed.result()
        if rejected is None or write is None:
            return write
        if rejected.reason is not None and not must_stop():
            return transitions.failed(held.lease, rejected.reason, from_message("rota.StepError", rejected.reason))
        # A success would hide the missing items. Without it, the lease expires and the job runs again.
        return None if isinstance(write, Finish) and write.outcome in (Outcome.DONE, Outcome.AGAIN) else write

    def schedule(self, buffer: StreamBuffer) -> None:
        """Includes a buffer in one of the next statements."""
        self._ready[buffer] = None
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._run(), context=Context())

    async def close(self) -> None:
        """Drops the items that are left."""
        await cancel_and_wait(set() if self._task is None else {self._task})

    async def _run(self) -> None:
        backoff = Backoff(self._random, cap_s=RETRY_S_MAX)
        while batch := self._take_batch():
            try:
                outcomes = await self._append(list(batch.values()))
            except Exception as error:
                if not is_outage(error):
                    await self._write_singly(batch)
                    continue
                if backoff.failures % 30 == 0:
                    log.warning("stream items wait for the database", jobs=len(batch), error=str(error))
                self._ready.update(dict.fromkeys(batch))
                await asyncio.sleep(backoff.next_s())
                continue
            backoff.reset()
            for (buffer, append), outcome in zip(batch.items(), outcomes, strict=True):
                self._settle(buffer, append, outcome)

    async def _write_singly(self, batch: dict[StreamBuffer, Append]) -> None:
        """Finds the runs whose items the database refuses, such as for its encoding."""
        for buffer, append in batch.items():
            try:
                self._settle(buffer, append, (await self._append([append]))[0])
            except Exception as error:
                job_id = str(append.lease.job_id)
                if is_outage(error):
                    self._ready[buffer] = None
                elif is_data_error(error):
                    log.exception("stream items cannot be written", job_id=job_id)
                    buffer.close(Rejected(f"ctx.emit got a value that the database cannot store: {error}"))
                else:
                    if buffer.refusals % 30 == 0:
                        log.error(
                            "stream items could not be written; trying again",
                            job_id=job_id,
                            error=str(error),
                            exc_info=not isinstance(error, RotaError),
                        )
                    buffer.refusals += 1
                    asyncio.get_running_loop().call_later(RETRY_S_MAX, self.schedule, buffer)

    def _settle(self, buffer: StreamBuffer, append: Append, outcome: Appended) -> None:
        match outcome:
            case Appended.STORED:
                buffer.stored(append)
            case Appended.BUSY:
                asyncio.get_running_loop().call_later(LOCKED_S, self.schedule, buffer)
            case Appended.FULL:
                buffer.close(Rejected(why_full()))
            case Appended.LOST:
                buffer.close(Rejected())
                self._lose(append.lease, Loss.TAKEN)

    def _take_batch(self) -> dict[StreamBuffer, Append]:
        batch: dict[StreamBuffer, Append] = {}
        items_left, chars_left = BATCH_MAX, BATCH_CHARS_MAX
        while self._ready and items_left > 0 and chars_left > 0:
            del self._ready[buffer := next(iter(self._ready))]
            if (append := buffer.take(items_left, chars_left)) is not None:
                batch[buffer] = append
                items_left -= len(append.items)
                chars_left -= sum(len(item.value or "") for item in append.items)
        return batch
