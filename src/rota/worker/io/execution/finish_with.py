"""`ctx.finish_with(conn)`: the job's success, written in the handler's own transaction on its own data.

Both commit together or neither does. It is fenced by epoch as every end is (I3), and refused where somebody asked to
cancel the job: LeaseLost then ends the block, and with it the handler's transaction. From the moment it is written the
lease is not renewed, because the row belongs to the handler's transaction until that ends.
"""

from collections.abc import AsyncIterator, Generator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from types import TracebackType
from typing import Any, Protocol, Self
from uuid import UUID

from rota.errors import LeaseLost
from rota.ids import BatchId, Holder
from rota.lease import Lease
from rota.queue.client.io.adapters import Row, fetch_on, fetch_on_sync
from rota.queue.client.io.transactions import together, together_sync
from rota.queue.io.rows import many_jobs, one_end
from rota.queue.io.statements import queue_sql
from rota.queue.job import Finish, NewJob, Outcome
from rota.queue.key_order import has_keys, split_follow_ups
from rota.queue.payloads.codec import encode


class Ending(Protocol):
    """What runs the job, as its end by the handler's own hand needs it."""

    @property
    def schema(self) -> str:
        """Rota's schema in the handler's database."""
        ...

    @property
    def holder(self) -> Holder | None:
        """Whose lease it is; None: anybody's."""
        ...

    @property
    def follow_ups(self) -> Sequence[NewJob]:
        """The jobs that are added with the success."""
        ...

    def closing(self) -> bool:
        """Renews the lease no more; False if it is not held, or if the job has to stop."""
        ...

    def takes(self, finish: Finish) -> bool:
        """Whether it keeps this success itself, because its queue is in no database; False: write it with SQL."""
        ...

    def ended(self, *, batch_id: BatchId | None, sure: bool) -> None:
        """Notes that the success was written; `sure`: and committed."""
        ...


class FinishWith:
    """What `ctx.finish_with` returns.

    `async with` (in a plain handler `with`) writes the success at the end of the block, and opens a transaction for the
    block where the connection has none. `await` writes it now; in a plain handler `write()` does.

    Attributes:
        result: the job's result; it may be set within the block.
    """

    __slots__ = ("_block", "_conn", "_ending", "_lease", "result")

    def __init__(self, conn: Any, *, lease: Lease, ending: Ending, result: Any) -> None:
        self.result = result
        self._conn = conn
        self._lease = lease
        self._ending = ending
        self._block: Any = None

    # In a coroutine

    def __await__(self) -> Generator[Any, Any, None]:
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
        async with together(self._conn, block=True) as own:
            yield
            await self._write()
            # Only here: psycopg's transaction swallows its Rollback.
            committed = own
        if committed:
            self._ending.ended(batch_id=None, sure=True)

    async def _write(self) -> None:
        schema, finish = self._begin(), self._finish()
        if self._ending.takes(finish):
            return
        end = one_end(finish, unless_cancelled=True, holder=self._ending.holder)

        async def run(name: str, args: Sequence[Any]) -> list[Row]:
            return await fetch_on(self._conn, _sql(name, schema), args, schema=schema)

        async with together(self._conn) as committed:
            after = self._ending.follow_ups
            if has_keys(after):
                before, after = self._split(await run("hold_one.sql", self._hold()))
                if before:
                    await run("enqueue_many.sql", many_jobs(before))
            batch_id = self._taken(await run("finish_one.sql", end))
            if after:
                await run("enqueue_many.sql", many_jobs(after))
        self._ending.ended(batch_id=batch_id, sure=committed)

    # In a thread or a child process

    def write(self) -> None:
        """Writes the success now, on a synchronous connection.

        Raises: LeaseLost if the job may not end so; EnqueueError, SchemaError or the library's own errors.
        """
        schema, finish = self._begin(), self._finish()
        if self._ending.takes(finish):
            return
        end = one_end(finish, unless_cancelled=True, holder=self._ending.holder)

        def run(name: str, args: Sequence[Any]) -> list[Row]:
            return fetch_on_sync(self._conn, _sql(name, schema), args, schema=schema)

        with together_sync(self._conn) as committed:
            after = self._ending.follow_ups
            if has_keys(after):
                before, after = self._split(run("hold_one.sql", self._hold()))
                if before:
                    run("enqueue_many.sql", many_jobs(before))
            batch_id = self._taken(run("finish_one.sql", end))
            if after:
                run("enqueue_many.sql", many_jobs(after))
        self._ending.ended(batch_id=batch_id, sure=committed)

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
        with together_sync(self._conn, block=True) as own:
            yield
            self.write()
            committed = own
        if committed:
            self._ending.ended(batch_id=None, sure=True)

    # Parts

    def _begin(self) -> str:
        if not self._ending.closing():
            raise self._lost()
        return self._ending.schema

    def _finish(self) -> Finish:
        result = None if self.result is None else encode(self.result, what="result")
        return Finish(self._lease, Outcome.DONE, result=result)

    def _hold(self) -> tuple[str, int, Holder | None]:
        return str(self._lease.job_id), self._lease.epoch, self._ending.holder

    def _split(self, held: list[Row]) -> tuple[Sequence[NewJob], Sequence[NewJob]]:
        """The follow-ups to add before and after the success, so that all keys are taken in the lock order."""
        if not held:
            raise self._lost()
        key, scope = held[0]["dedupe_key"], held[0]["dedupe_scope"]
        return split_follow_ups(self._ending.follow_ups, key=key, scope=scope, requeued=False)

    def _taken(self, rows: list[Row]) -> BatchId | None:
        if not rows:
            raise self._lost()
        batch_id = rows[0]["batch_id"]
        return None if batch_id is None else BatchId(UUID(str(batch_id)))

    def _lost(self) -> LeaseLost:
        return LeaseLost(
            f"Job {self._lease.job_id} cannot end in this transaction: its lease is over, or somebody cancelled it. "
            "Nothing of the transaction should be committed."
        )


def _sql(name: str, schema: str) -> str:
    return queue_sql(name, schema)
