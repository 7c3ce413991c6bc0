"""Implements `ctx.finish_with(conn)`, which writes a job's success in the handler's own transaction.

The success and the handler's data commit together or not at all. Like every completion, the write is fenced by the
lease epoch. It is also rejected if the job was cancelled. In both cases LeaseLost is raised, which rolls back the
handler's transaction.

The lease is not renewed after the write, because the handler's transaction then holds the lock on the job's row.

At REPEATABLE READ and above, a transaction cannot end a job whose row a heartbeat has changed since its snapshot. It
stores a pending success instead, which is never reported as committed, so that the worker looks for it and applies it.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from types import TracebackType
from typing import Any, Protocol, Self
from uuid import UUID

from rota.errors import LeaseLost, StepError
from rota.model.ids import BatchId, Holder
from rota.model.lease import Lease
from rota.queue.arguments.key_order import has_keys, split_follow_ups
from rota.queue.client.io.adapters import Row, fetch_on, fetch_on_sync
from rota.queue.client.io.early_commits import without_retry_if_ended
from rota.queue.client.io.transactions import atomic, atomic_sync
from rota.queue.history.tries import TryEnd
from rota.queue.io.rows import has_outcome_already, many_jobs, one_finish
from rota.queue.io.statements import queue_sql
from rota.queue.job import Finish, NewJob, Outcome
from rota.queue.payloads.codec import encode
from rota.queue.payloads.noted import with_its_notes
from rota.queue.payloads.writer import write_result
from rota.worker.io.hooks.calls import run_without_loop
lazy from rota.steps.io.run import StepRun

_Run = Callable[[str, Sequence[Any]], Awaitable[list[Row]]]


class FinishHost(Protocol):
    """The part of `host.Host` that `FinishWith` uses."""

    @property
    def schema(self) -> str:
        """The PostgreSQL schema of Rota's tables."""
        ...

    @property
    def holder(self) -> Holder | None:
        """The holder of the job's lease, or None if it is not checked."""
        ...

    @property
    def follow_ups(self) -> Sequence[NewJob]:
        """The jobs to enqueue together with the success."""
        ...

    @property
    def last_progress(self) -> dict[str, Any] | None:
        """The last value of `ctx.progress`, if any."""
        ...

    @property
    def written(self) -> object:
        """None until `record_success` is called."""
        ...

    async def flush_stream(self, *, blocking: bool) -> None:
        """Waits until the items that the handler has emitted are stored."""
        ...

    @property
    def steps(self) -> StepRun | None:
        """The steps of the run, if it has called any."""
        ...

    def begin_finish(self) -> bool:
        """Stops renewing the lease. Returns False if the lease is lost or the job must stop."""
        ...

    def received_cancellation(self) -> str | None:
        """Returns the reason of the job's cancellation, if a step call has raised it."""
        ...

    def intercept_success(self, finish: Finish) -> bool:
        """Returns True if the host stores this success itself, so that no SQL must be run."""
        ...

    def record_success(self, *, batch_id: BatchId | None, known_committed: bool) -> None:
        """Records that the success was written, and whether it is known to have committed."""
        ...


class FinishWith:
    """The object that `ctx.finish_with` returns.

    With `async with` (or `with`, in a synchronous handler), the success is written at the end of the block. A
    transaction is opened around the block if the connection is not in one. With `await` (or `write()`), the success is
    written immediately.

    Attributes:
        result: The job's result. It may be set inside the block.
    """

    __slots__ = ("_block", "_conn", "_host", "_is_pending", "_lease", "result")

    def __init__(self, conn: Any, *, lease: Lease, host: FinishHost, result: Any) -> None:
        self.result = result
        self._conn = conn
        self._lease = lease
        self._host = host
        self._block: Any = None
        self._is_pending = False

    # Async handlers

    def __await__(self) -> Generator[Any, Any]:
        return self._write().__await__()

    async def __aenter__(self) -> Self:
        self._block = self._written_after()
        await self._block.__aenter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._block.__aexit__(kind, error, trace)

    @asynccontextmanager
    async def _written_after(self) -> AsyncIterator[None]:
        committed = False
        async with atomic(self._conn, block=True) as owns_transaction:
            yield
            with without_retry_if_ended():
                await self._write()
            # Set this inside the block, because psycopg's transaction swallows its Rollback exception.
            committed = owns_transaction
        if committed and not self._is_pending:
            self._host.record_success(batch_id=None, known_committed=True)

    async def _write(self) -> None:
        await self._host.flush_stream(blocking=False)
        if (steps := self._host.steps) is not None:
            await steps.branches.before_finish(self._conn, blocking=False)
        schema, finish = self._begin(), self._finish()
        if self._host.intercept_success(finish):
            return

        async def run(name: str, args: Sequence[Any]) -> list[Row]:
            return await fetch_on(self._conn, queue_sql(name, schema), args, schema=schema)

        async with atomic(self._conn) as committed:
            batch_id = await self._store(finish, run)
        self._host.record_success(batch_id=batch_id, known_committed=committed and not self._is_pending)

    # Synchronous handlers

    def write(self) -> None:
        """Writes the success immediately, on a synchronous connection. The driver's own errors propagate.

        Raises:
            LeaseLost: The lease is lost or the job was cancelled.
            EnqueueError: The connection is not supported.
            SchemaError: The database does not have Rota's schema.
        """
        run_without_loop(self._host.flush_stream(blocking=True))
        if (steps := self._host.steps) is not None:
            run_without_loop(steps.branches.before_finish(self._conn, blocking=True))
        schema, finish = self._begin(), self._finish()
        if self._host.intercept_success(finish):
            return

        async def run(name: str, args: Sequence[Any]) -> list[Row]:
            return fetch_on_sync(self._conn, queue_sql(name, schema), args, schema=schema)

        with atomic_sync(self._conn) as committed:
            batch_id = run_without_loop(self._store(finish, run))
        self._host.record_success(batch_id=batch_id, known_committed=committed and not self._is_pending)

    def __enter__(self) -> Self:
        self._block = self._written_after_sync()
        self._block.__enter__()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._block.__exit__(kind, error, trace)

    @contextmanager
    def _written_after_sync(self) -> Iterator[None]:
        committed = False
        with atomic_sync(self._conn, block=True) as owns_transaction:
            yield
            with without_retry_if_ended():
                self.write()
            committed = owns_transaction
        if committed and not self._is_pending:
            self._host.record_success(batch_id=None, known_committed=True)

    # Shared helpers

    def _begin(self) -> str:
        if self._host.received_cancellation() is not None:
            raise StepError("A job that has compensated cannot succeed with ctx.finish_with. Use ctx.step with conn=.")
        if not self._host.begin_finish():
            raise self._lease_lost()
        return self._host.schema

    def _finish(self) -> Finish:
        result = None if self.result is None else write_result(self.result)
        # An earlier write may have committed as a pending success. Storing the try then fails.
        how = None if self._host.written is None else TryEnd.DONE
        progress = None if self._host.last_progress is None else encode(self._host.last_progress, what="progress")
        return Finish(self._lease, Outcome.DONE, result=result, progress=progress, how=how)

    async def _store(self, finish: Finish, run: _Run) -> BatchId | None:
        """Writes the success and the follow-ups, and returns the job's batch."""
        fence = str(self._lease.job_id), self._lease.epoch, self._host.holder
        try:
            rows = await self._end_job(finish, fence, run)
            self._is_pending = not rows
            if self._is_pending:
                jobs, payloads, _ = many_jobs(self._host.follow_ups)
                rows = await run("defer_success.sql", (*fence, *with_its_notes(finish.result), jobs, payloads))
        except Exception as error:
            if has_outcome_already(error):
                raise self._lease_lost() from error
            raise
        if not rows:
            raise self._lease_lost()
        batch_id = None if rows[0]["batch_id"] is None else BatchId(UUID(str(rows[0]["batch_id"])))
        if self._is_pending:
            # Before the commit, whose reply may be lost.
            self._host.record_success(batch_id=batch_id, known_committed=False)
        return batch_id

    async def _end_job(self, finish: Finish, fence: Sequence[Any], run: _Run) -> list[Row]:
        """Ends the job and adds its follow-ups, with the keys locked in order. Returns no row if it wrote nothing."""
        after = self._host.follow_ups
        if has_keys(after):
            if not (held := await run("hold_one.sql", fence)):
                return []
            key, scope = held[0]["dedupe_key"], held[0]["dedupe_scope"]
            before, after = split_follow_ups(after, key=key, scope=scope, requeued=False)
            if before:
                await run("enqueue_many.sql", many_jobs(before))
        rows = await run("finish_one.sql", one_finish(finish, unless_cancelled=True, holder=self._host.holder))
        if rows and after:
            await run("enqueue_many.sql", many_jobs(after))
        return rows

    def _lease_lost(self) -> LeaseLost:
        return LeaseLost(
            f"Job {self._lease.job_id} cannot end in this transaction: it has lost its lease or was cancelled. "
            "Roll the transaction back."
        )
