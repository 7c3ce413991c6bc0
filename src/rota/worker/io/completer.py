"""Writes completions to the database in batches. Runs that end during one statement go into the next.

No completion is dropped while the database is unavailable. It is written when the database is back, or rejected then if
the lease was lost in the meantime. A completion that is blocked, invalid or refused does not delay the others.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from random import Random
from typing import Any, Final, TypeGuard

import asyncpg

from rota.errors import RotaError
from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.error_classes import is_data_error, is_outage
from rota.queue.arguments.key_order import has_keys
from rota.queue.failures import from_message
from rota.queue.io.rows import has_outcome_already
from rota.queue.io.store import Store
from rota.queue.io.store.claims import fits_claim
from rota.queue.io.store.completions import REQUEUE_OUTCOMES
from rota.queue.job import Finish, Release, SharedClaim, State
from rota.worker.completions.transitions import INVALID_RESULT, Write, failed

BATCH_MAX: Final = 1000
"""The most completions in one statement; equal to the largest claim."""
PENDING_MAX: Final = 10_000
"""The worker stops claiming while this many completions are unwritten."""

LINGER_S: Final = 0.005
"""How long completions wait for others, or for a claim. A statement costs far more than one of its rows."""

WITH_CLAIM_MAX: Final = 50
"""The most completions that a claim writes. More are worth a statement that runs beside it."""

KEYED_AT_ONCE: Final = 2
"""The most connections used for writes that may block on a key held by another transaction."""

KEY_PAUSE_S: Final = 0.05
"""The longest pause between two attempts to get a key. With a longer backoff, a completion would keep missing the
moments at which a busy producer commits.
"""

OUTAGE_PAUSE_S: Final = 1.0
"""The longest pause during an outage. Afterwards, a completion must arrive before its lease is swept."""

SINGLES_MAX: Final = 64
"""The most individually committed completions in one call. None is confirmed before the whole call returns."""

REFUSED_MAX: Final = 100
"""The worker stops claiming while the database refuses this many completions, because the cause is then general."""

LATE_S: Final = 3.0
"""A statement that takes this long indicates that the database is in trouble."""

log = get_logger("rota.worker")


def is_single(write: Write) -> TypeGuard[Finish]:
    """Returns whether finish_each.sql can write this completion."""
    return (
        isinstance(write, Finish)
        and write.outcome not in REQUEUE_OUTCOMES
        and not write.follow_ups
        and write.follows is None
    )


def may_block(write: Write) -> bool:
    """Returns whether this write may block on a key that another transaction holds."""
    return write.keyed or (isinstance(write, Finish) and bool(write.follow_ups) and has_keys(write.follow_ups))


def _is_lock_timeout(error: BaseException) -> bool:
    """Returns whether a statement timed out waiting for a row or key that another transaction holds."""
    return isinstance(error.__cause__, asyncpg.exceptions.LockNotAvailableError)


class Completer:
    """The background task that writes all completions of one worker.

    Args:
        store: The queue.
        random: The source of backoff jitter.
        singles_writers: How many connections write the completions that need a commit of their own. Their commits
            wait for the disk together, so more connections give more throughput.

    Attributes:
        on_written: Receives written completions, each with the job's new state. The state is None if the database
            rejected the completion because the lease was lost. Set it before calling `run`.
    """

    on_written: Callable[[list[tuple[Write, State | None]]], None]

    def __init__(self, store: Store, *, random: Random, singles_writers: int = 1) -> None:
        self._store = store
        self._random = random
        self._pending: list[Write] = []
        self._writing = 0
        self._write_started_at: float | None = None
        self._has_work = asyncio.Event()
        self._linger: asyncio.TimerHandle | None = None
        self._idle = asyncio.Event()
        self._idle.set()
        self._tasks: set[asyncio.Task[None]] = set()
        self._singles: deque[Finish] = deque()
        """Completions that each get their own commit."""
        self._singles_writers = 0
        self._singles_writers_max = singles_writers
        self._locked: list[Write] = []
        """Completions whose rows are locked by another transaction."""
        self._retrying_locked = False
        self._keyed = asyncio.Semaphore(KEYED_AT_ONCE)
        self._refused = 0
        """How many completions are retried singly, after an error that is neither an outage nor a data error."""
        self._refused_turn = asyncio.Semaphore(1)

    @property
    def waiting(self) -> int:
        """The number of completions that are not written yet."""
        return len(self._pending) + self._writing

    @property
    def late(self) -> bool:
        """Whether writes fail or take so long that the leases of newly claimed jobs could expire behind them."""
        if self._refused >= REFUSED_MAX:
            return True
        return self._write_started_at is not None and lease_clock() - self._write_started_at > LATE_S

    def add(self, writes: Sequence[Write], *, more_soon: bool = False) -> None:
        """Queues completions for writing, and returns immediately. With `more_soon`, they wait briefly for others."""
        if not writes:
            return
        self._pending += writes
        self._idle.clear()
        if not more_soon:
            self._has_work.set()
        elif self._linger is None:
            self._linger = asyncio.get_running_loop().call_later(LINGER_S, self._has_work.set)

    def add_after(self, ready: Awaitable[None], write: Write) -> None:
        """Queues a completion once `ready` has returned. Until then, it counts as not written and delays no other."""

        async def add_when_ready() -> None:
            try:
                await ready
            finally:
                self._writing -= 1
                self.add([write])

        self._writing += 1
        self._idle.clear()
        self._spawn(add_when_ready())

    async def write_with[T](self, claim: Callable[[Sequence[Finish]], Awaitable[T]]) -> T:
        """Runs a claim with the pending successes that it can write. Those that it leaves take the usual path."""
        taken = list(filter(fits_claim, self._pending[:WITH_CLAIM_MAX]))
        if len(taken) < len(self._pending):
            self._has_work.set()
            return await claim(())
        self._stop_lingering()
        self._pending, self._writing = [], self._writing + len(taken)
        try:
            reply = await claim(taken)
        except BaseException:
            self._spawn(self._write_all([*taken], maybe_written=True))
            raise
        ended = set(reply.ended if isinstance(reply, SharedClaim) else ())
        self._writing -= len(taken)
        self.add([one for one in taken if one.lease.job_id not in ended])
        if ended:
            self.on_written([(one, State.DONE) for one in taken if one.lease.job_id in ended])
        if not self.waiting:
            self._idle.set()
        return reply

    async def run(self) -> None:
        """Writes completions until cancelled."""
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            self._stop_lingering()
            if self._pending:
                batch, self._pending = self._pending[:BATCH_MAX], self._pending[BATCH_MAX:]
                if self._pending:
                    self._has_work.set()
                self._writing += len(batch)
                plain: list[Write] = []
                with_follow_ups: list[Write] = []
                for write in batch:
                    if not (write.alone or write.keyed or (isinstance(write, Finish) and write.follow_ups)):
                        plain.append(write)
                    elif write.alone and is_single(write):
                        self._singles.append(write)
                    elif write.alone or may_block(write):
                        # A write that may block on another transaction runs in its own task.
                        self._spawn(self._write_all([write]))
                    else:
                        with_follow_ups.append(write)
                while self._singles_writers < min(self._singles_writers_max, len(self._singles)):
                    self._singles_writers += 1
                    self._spawn(self._write_singles())
                for part in (plain, with_follow_ups):
                    if part:
                        self._write_started_at = lease_clock()
                        await self._write_all(part)
                        self._write_started_at = None

    async def flush(self, *, timeout_s: float) -> bool:
        """Waits until everything is written. Returns False if the timeout expired first."""
        try:
            async with asyncio.timeout(timeout_s):
                await self._idle.wait()
        except TimeoutError:
            return False
        return True

    def _stop_lingering(self) -> None:
        if self._linger is not None:
            self._linger.cancel()
            self._linger = None

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _write_singles(self) -> None:
        """Writes completions that each get their own commit, until none are left."""
        taken: list[Finish] = []
        try:
            async with self._store.database.acquire() as conn:
                while self._singles:
                    # Spread the work over all writers, so that their commits share the wait for the disk.
                    count = min(SINGLES_MAX, -(-len(self._singles) // self._singles_writers_max))
                    taken = [self._singles.popleft() for _ in range(count)]
                    states = await self._store.finish_each(taken, conn=conn)
                    self.on_written([(finish, states.get(finish.lease.job_id)) for finish in taken])
                    self._writing -= len(taken)
                    taken = []
                    if not self.waiting:
                        self._idle.set()
        except Exception:
            # Fall back to the batch path, which handles every kind of error.
            if taken:
                self._spawn(self._write_all([*taken], maybe_written=True))
            if self._singles:
                rest: list[Write] = [*self._singles]
                self._singles.clear()
                self._spawn(self._write_all(rest))
        finally:
            self._singles_writers -= 1

    async def _write_all(self, batch: list[Write], *, maybe_written: bool = False, refused: bool = False) -> None:
        """Returns when each completion is written or has moved to another task. A `refused` one stays in this task."""
        backoff, count = Backoff(self._random), len(batch)
        try:
            while batch:
                try:
                    turn: AbstractAsyncContextManager[object] = self._refused_turn
                    if not refused:
                        # A write that may block is always alone in its batch.
                        turn = self._keyed if may_block(batch[0]) else nullcontext()
                    async with turn:
                        await self._write_once(batch, maybe_written=maybe_written)
                    return
                except Exception as error:
                    # The statement may have committed although its reply was lost.
                    maybe_written = maybe_written or not is_data_error(error)
                    if is_outage(error):
                        batch = await self._wait_out(error, batch, backoff)
                    elif len(batch) > 1:
                        half = len(batch) // 2
                        await self._write_parts(batch[:half], batch[half:], maybe_written=maybe_written)
                        return
                    elif has_outcome_already(error):
                        self.on_written([(batch[0], None)])
                        return
                    elif is_data_error(error):
                        batch = self._replace_rejected(batch[0], error)
                    elif not refused:
                        self._writing += 1
                        self._spawn(self._write_refused(batch[0]))
                        return
                    else:
                        # The job's work is done, and must not be lost to a fault of the database or a bug.
                        if backoff.failures % 10 == 0:
                            log.error(
                                "ends of jobs could not be written; trying again",
                                count=self._refused,
                                job_id=str(batch[0].lease.job_id),
                                error=str(error),
                                exc_info=not isinstance(error, RotaError),
                            )
                        await asyncio.sleep(backoff.next_s())
        finally:
            self._writing -= count
            if not self.waiting:
                self._idle.set()

    async def _wait_out(self, error: Exception, batch: list[Write], backoff: Backoff) -> list[Write]:
        """Defers the locked writes of a batch, or else pauses. Returns the writes to try again."""
        free = await self._defer_locked(batch) if _is_lock_timeout(error) else batch
        if len(free) == len(batch):
            for_key = _is_lock_timeout(error) and may_block(batch[0])
            if backoff.failures % (100 if for_key else 10) == 0:
                log.warning("ends of jobs wait for the database", count=len(batch), error=str(error))
            await asyncio.sleep(min(backoff.next_s(), KEY_PAUSE_S if for_key else OUTAGE_PAUSE_S))
        return free

    async def _write_refused(self, write: Write) -> None:
        self._refused += 1
        try:
            await self._write_all([write], maybe_written=True, refused=True)
        finally:
            self._refused -= 1

    async def _write_parts(self, *parts: list[Write], maybe_written: bool) -> None:
        for part in parts:
            # The whole batch is still counted in `_writing`, and is subtracted when its own call returns.
            self._writing += len(part)
            await self._write_all(part, maybe_written=maybe_written)

    async def _defer_locked(self, batch: list[Write]) -> list[Write]:
        """Defers the writes whose rows are locked until the locking transaction ends, and returns the others."""
        free, locked = await self._split_by_lock(batch)
        if locked:
            log.warning("ends of jobs wait for a transaction that holds their rows", count=len(locked))
            # The original batch is still counted in `_writing`, and is subtracted when its own call returns.
            self._writing += len(locked)
            self._locked += locked
            if not self._retrying_locked:
                self._retrying_locked = True
                self._spawn(self._write_locked())
        return free

    async def _write_locked(self) -> None:
        backoff = Backoff(self._random)
        while self._locked:
            await asyncio.sleep(backoff.next_s())
            waiting, self._locked = self._locked, []
            free, locked = await self._split_by_lock(waiting, free_on_error=False)
            self._locked += locked
            if free:
                backoff.reset()
            for write in filter(may_block, free):
                self._spawn(self._write_all([write]))
            if plain := [write for write in free if not may_block(write)]:
                await self._write_all(plain)
        self._retrying_locked = False

    async def _split_by_lock(
        self, batch: list[Write], *, free_on_error: bool = True
    ) -> tuple[list[Write], list[Write]]:
        """Splits writes into those with unlocked and with locked rows. If the query fails, `free_on_error` decides."""
        try:
            locked = await self._store.held_rows([write.lease.job_id for write in batch])
        except Exception as error:
            # No completion may be lost, whatever the error.
            if not isinstance(error, (RotaError, OSError)):
                log.exception("rows of jobs could not be looked at", count=len(batch))
            return (batch, []) if free_on_error else ([], batch)
        return (
            [write for write in batch if write.lease.job_id not in locked],
            [write for write in batch if write.lease.job_id in locked],
        )

    async def _write_once(self, batch: list[Write], *, maybe_written: bool) -> None:
        finishes = [write for write in batch if isinstance(write, Finish)]
        states = await self._store.finish(finishes) if finishes else {}
        if len(finishes) < len(batch):
            states |= await self._store.release([write for write in batch if isinstance(write, Release)])
        written = [(write, states.get(write.lease.job_id)) for write in batch]
        if maybe_written:
            # A write that is rejected now may have been applied by the earlier statement whose reply was lost.
            written = [(write, state or State.DONE) for write, state in written]
        self.on_written(written)

    def _replace_rejected(self, write: Write, error: Exception) -> list[Write]:
        """Returns a completion that fails the job with the database's error. If that fails too, the lease expires."""
        log.error("the end of a job cannot be written", job_id=str(write.lease.job_id), error=str(error))
        if isinstance(write, Finish) and write.result is not None and not write.follow_ups:
            reason = f"The result cannot be stored: {error}"
            return [failed(write.lease, reason, from_message(INVALID_RESULT, reason))]
        if isinstance(write, Finish) and write.payload is not None and not write.follow_ups:
            reason = f"The new payload cannot be stored: {error}"
            return [failed(write.lease, reason, from_message(INVALID_RESULT, reason))]
        if isinstance(write, Finish) and write.follow_ups:
            reason = f"The jobs that follow cannot be added: {error}"
            return [failed(write.lease, reason, from_message(INVALID_RESULT, reason))]
        self.on_written([(write, None)])
        return []
