"""Runs stories on PostgreSQL, with a real worker."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import Context
from datetime import UTC, datetime, timedelta

import asyncpg

import rota
from rota.model.lease import Loss
from rota.queue.io.store import Store
from rota.settings import Settings
from rota.worker.claiming.events import IntakeChanged
from tests.conformance.reruns.bank import Bank
from tests.conformance.reruns.plain import is_plain
from tests.conformance.reruns.queues import KEEP_S, RETENTION, Queue, TooSlow, retry_options

WAIT_S = 60
"""Only a failing test waits this long for the worker."""
POLL_S = 0.001
TURN_S = 0.1
"""The time for a sender or a worker to act beside an open transaction. If it is too short, a test only checks less."""
JOB_TABLES = (
    "open_jobs",
    "ended_jobs",
    "steps",
    "step_generations",
    "messages",
    "mailboxes",
    "dependencies",
    "dependency_changes",
    "tries",
    "batches",
    "forever_keys",
    "key_holds",
    "key_outcomes",
    "recorded_calls",
    "cancelled_parents",
    "deleted_dependents",
)
CLOSABLE_SQL = """
    SELECT count(*) FROM rota.batches AS b
    WHERE b.ended_at IS NULL AND NOT EXISTS (SELECT FROM rota.open_jobs AS o WHERE o.batch_id = b.id)
"""
SHIFT_SQL = """
    SELECT 'WITH ' || string_agg(format('%1$s AS (UPDATE rota.%1$s SET %2$s)', table_name, columns), ', ') || ' SELECT'
    FROM (
        SELECT table_name, string_agg(format(
            '%1$I = CASE WHEN %1$I < ''9000-01-01'' THEN %1$I - $1::interval ELSE %1$I END', column_name
        ), ', ') AS columns
        FROM information_schema.columns
        WHERE table_schema = 'rota' AND table_name = ANY ($1) AND udt_name = 'timestamptz'
        GROUP BY table_name
    ) AS tables
"""
"""Returns a statement that subtracts an interval from all times in some tables, except from the one for never."""


class PostgresQueue(Queue):
    """A database and a worker. To skip time, it moves all stored times into the past."""

    def __init__(self, bank: Bank) -> None:
        super().__init__(rota.App(settings=Settings(dsn=bank.dsn, poll_s=60.0)), bank)

    @asynccontextmanager
    async def started(self) -> AsyncIterator[None]:
        self._store: Store = await self.app._store()
        # The triggers must not take the test's changes for those of a job.
        settings = {"session_replication_role": "replica"}
        self._conn = await asyncpg.connect(self.bank.dsn, server_settings=settings)
        self._senders_conn = await asyncpg.connect(self.bank.dsn)
        self._loop = asyncio.get_running_loop()
        self._claiming = asyncio.Lock()
        self._shift_sql = await self._conn.fetchval(SHIFT_SQL, JOB_TABLES)
        self._worker = self.app.worker()
        self._worker._executor.idle_runs.in_test = True
        working = asyncio.create_task(self._worker.run())
        try:
            await asyncio.wait_for(self._worker._poll_loop.registered.wait(), WAIT_S)
            await self._set_intake(is_open=False)
            yield
        finally:
            self._worker.stop(now=True)
            await working
            await self._conn.close()
            await self._senders_conn.close()
            await self.app.stop()

    @asynccontextmanager
    async def emptied(self) -> AsyncIterator[None]:
        await self._conn.execute(";".join(f"DELETE FROM rota.{table}" for table in JOB_TABLES))
        self._start = datetime.now(UTC)
        yield

    def minute(self):
        return (datetime.now(UTC) - self._start) / timedelta(minutes=1)

    def time_of(self, minute):
        return self._start + timedelta(minutes=minute)

    async def skip_to(self, minute):
        skipped = self.time_of(minute) - datetime.now(UTC)
        if skipped > timedelta(0):
            await self._conn.execute(self._shift_sql, skipped)
            self._start -= skipped

    async def work_until(self, minute):
        while (due := await self._next_due()) <= minute:
            await self.skip_to(due)
            await self._work()
        await self.skip_to(minute)

    async def run_other_jobs(self):
        running = set(self._worker._executor._running)
        await self._claim()
        async with asyncio.timeout(WAIT_S):
            while self._worker._executor._running.keys() - running:
                await asyncio.sleep(POLL_S)

    async def slow_commit(self, write, *, deadline=None, on_commit=lambda: None):
        # The rows of an open transaction cannot be moved, so the deadline passes in real time.
        if deadline is not None:
            await self.skip_to(deadline - TURN_S / 60)
        async with self._senders_conn.transaction():
            try:
                result = await write(self._senders_conn)
            finally:
                if deadline is not None and self.minute() >= deadline:
                    raise TooSlow
            if deadline is not None:
                await asyncio.sleep((deadline - self.minute()) * 60 + POLL_S)
            # A run may be waiting for the commit.
            working = asyncio.create_task(self._work())
            await asyncio.wait([working], timeout=TURN_S)
            on_commit()
        await working
        return result

    async def prune(self):
        for rule in RETENTION:
            await self._store.prune(rule)
        await self._store.prune_batches(keep_s=KEEP_S)

    async def plan_retry(self, job_id, choice):
        return await self._store._plan_retry(job_id, choice)

    async def retry(self, job_id, choice):
        await self._store.retry(job_id, **retry_options(choice))

    async def lose_lease(self):
        lease = rota.current().job.lease
        expire = "UPDATE rota.open_jobs SET lease_until = now() - interval '1 second' WHERE id = $1"

        async def lose() -> None:
            await self._store.database.fetch(expire, lease.job_id)
            await self._store.sweep()
            # The next heartbeat would do this.
            self._worker._executor.lose(lease, Loss.TAKEN)

        if is_plain():
            self._block_on(lose())
            raise rota.LeaseLost(f"Job {lease.job_id} has lost its lease.")
        await lose()
        await asyncio.Event().wait()

    def _block_on(self, action):
        return Context().run(asyncio.run_coroutine_threadsafe, action, self._loop).result()

    async def _newest_step(self, job_id):
        steps = (await self._store.steps.load(job_id, signals=False)).steps
        return steps[-1] if steps else None

    async def _delete_step(self, job_id, name, child_id):
        async with self._store.database.transaction() as conn:
            await conn.execute("SET LOCAL session_replication_role = replica")
            await conn.execute("DELETE FROM rota.steps WHERE job_id = $1 AND name = $2", job_id, name)
            await conn.execute("DELETE FROM rota.dependencies WHERE awaited_id = $1", child_id)
            await conn.execute("DELETE FROM rota.open_jobs WHERE id = $1", child_id)
            await conn.execute("DELETE FROM rota.ended_jobs WHERE id = $1", child_id)

    async def _next_due(self) -> float:
        """Returns the minute at which the worker next has something to do."""
        # Time must not be skipped while the worker closes a batch, whose callback would keep the later time.
        while await self._conn.fetchval(CLOSABLE_SQL):
            await self._store.close_batches()
        poll = await self._store.poll(list(self.app._handlers), holder=self._worker.holder)
        waits_s = [wait_s for wait_s in (poll.next_due_s, poll.conditions_due_s) if wait_s is not None]
        return self.minute() + min(waits_s, default=float("inf")) / 60

    async def _work(self) -> None:
        """Lets the worker claim the due jobs, and waits until their runs have ended."""
        await self._claim()
        async with asyncio.timeout(WAIT_S):
            await self._worker._executor.wait_idle()
            while await self._conn.fetchval("SELECT count(*) FROM rota.open_jobs WHERE state = 'leased'"):
                await asyncio.sleep(POLL_S)

    async def _claim(self) -> None:
        async with asyncio.timeout(WAIT_S), self._claiming:
            await self._store.admit()
            # The times of the jobs have moved behind the worker's cursors.
            self._worker._claimer.returned(self.app._handlers)
            await self._set_intake(is_open=True)
            await self._set_intake(is_open=False)

    async def _set_intake(self, *, is_open: bool) -> None:
        """Starts or stops the worker's claims, and waits until none is under way."""
        claim_loop = self._worker._claim_loop
        claim_loop.handle(IntakeChanged(open=is_open))
        while claim_loop._woken.is_set():
            await asyncio.sleep(POLL_S)
