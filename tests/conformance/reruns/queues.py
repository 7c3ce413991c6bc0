"""The two places where a program runs: the test queue, and PostgreSQL with a real worker.

Both let the test skip time, and interrupt the calling job. For that, they use private parts of Rota.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import UTC, datetime, timedelta

import asyncpg
from msgspec import structs

import rota
from rota.model.lease import Loss
from rota.queue.history.retry_plan import RetryPlan, StepChoice
from rota.queue.io.store import Store
from rota.queue.steps import Step
from rota.settings import Settings
from rota.testing import FakeClock, in_memory
from rota.testing.clock import START
from rota.worker.claiming.events import IntakeChanged
from tests.conformance.reruns.programs import TIMEOUT_S, Program, Tasks
from tests.conformance.reruns.world import World

WAIT_S = 60
"""Only a failing test waits this long for the worker."""
POLL_S = 0.001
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
)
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


class Queue(ABC):
    """An app and its queue. Time is counted in minutes, and jobs run only in `work_until`."""

    program: Program
    world: World

    def __init__(self, app: rota.App) -> None:
        self.app = app
        self.tasks = Tasks(app, self)

    @abstractmethod
    def emptied(self) -> AbstractAsyncContextManager[None]:
        """Starts a block without jobs, at minute 0."""

    @abstractmethod
    def minute(self) -> float: ...

    @abstractmethod
    def time_of(self, minute: float) -> datetime: ...

    @abstractmethod
    async def skip_to(self, minute: float) -> None:
        """Lets time pass without a worker."""

    @abstractmethod
    async def work_until(self, minute: float) -> None:
        """Lets time pass, and runs each job as soon as it is due."""

    @abstractmethod
    async def plan_retry(self, job_id: rota.JobId, choice: StepChoice) -> RetryPlan: ...

    @abstractmethod
    async def retry(self, job_id: rota.JobId, choice: StepChoice) -> None:
        """Unlike `app.jobs.retry`, this also applies to a queued job."""

    @abstractmethod
    async def lose_lease(self) -> None:
        """Takes the lease of the calling job. Does not return."""

    async def lose_record(self, name: str) -> bool:
        """Deletes a step of the calling job with its child, if it is the newest and this run wrote it."""
        job = rota.current().job
        newest = await self._newest_step(job.id)
        if newest is None or newest.name != name or newest.epoch != job.lease.epoch:
            return False
        await self._delete_step(job.id, name, newest.child_id)
        return True

    async def time_out(self) -> None:
        """Lets the timeout of the calling job end now. Does not return."""
        await asyncio.sleep(0)  # The timer starts when the task first waits.
        timeout = rota.current()._host.timeout
        timeout.extend(-TIMEOUT_S)
        timeout._timers._timer.cancel()
        timeout._timers._interrupt()
        await asyncio.Event().wait()

    @abstractmethod
    async def _newest_step(self, job_id: rota.JobId) -> Step | None: ...

    @abstractmethod
    async def _delete_step(self, job_id: rota.JobId, name: str, child_id: rota.JobId | None) -> None: ...


class MemoryQueue(Queue):
    """`rota.testing.in_memory`."""

    def __init__(self) -> None:
        super().__init__(rota.App(settings=Settings()))

    @asynccontextmanager
    async def emptied(self) -> AsyncIterator[None]:
        with in_memory(self.app, clock=FakeClock()) as self._memory:
            self._store = self._memory._store
            yield

    def minute(self):
        return (self._memory.clock() - START) / timedelta(minutes=1)

    def time_of(self, minute):
        return START + timedelta(minutes=minute)

    async def skip_to(self, minute):
        self._memory.clock.advance_to(self.time_of(minute))

    async def work_until(self, minute):
        await self._memory.drain(for_s=self.time_of(minute) - self._memory.clock())

    async def plan_retry(self, job_id, choice):
        return self._store._plan_retry(job_id, choice)

    async def retry(self, job_id, choice):
        self._store.retry(job_id, **structs.asdict(choice))

    async def lose_lease(self):
        # The test queue has no sweep, so the job stalls.
        ctx = rota.current()
        ctx._host.lease_until = self._memory.clock()
        ctx.progress()

    async def _newest_step(self, job_id):
        steps = self._store.steps.load(job_id, signals=False).steps
        return steps[-1] if steps else None

    async def _delete_step(self, job_id, name, child_id):
        del self._store.steps._steps[job_id][name]
        if child_id is not None:
            dependencies = self._store.steps._dependencies
            del self._store.rows.open[child_id]
            del dependencies._copies[job_id][child_id]
            del dependencies._dependents[child_id]


class PostgresQueue(Queue):
    """A database and a worker. To skip time, it moves all stored times into the past."""

    def __init__(self, dsn: str) -> None:
        super().__init__(rota.App(settings=Settings(dsn=dsn, poll_s=60.0)))
        self._dsn = dsn

    @asynccontextmanager
    async def started(self) -> AsyncIterator[None]:
        self._store: Store = await self.app._store()
        # The triggers must not take the test's changes for those of a job.
        settings = {"session_replication_role": "replica"}
        self._conn = await asyncpg.connect(self._dsn, server_settings=settings)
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

    async def plan_retry(self, job_id, choice):
        return await self._store._plan_retry(job_id, choice)

    async def retry(self, job_id, choice):
        await self._store.retry(job_id, **structs.asdict(choice))

    async def lose_lease(self):
        lease = rota.current().job.lease
        expire = "UPDATE rota.open_jobs SET lease_until = now() - interval '1 second' WHERE id = $1"
        await self._store.database.fetch(expire, lease.job_id)
        await self._store.sweep()
        # The next heartbeat would do this.
        self._worker._executor.lose(lease, Loss.TAKEN)
        await asyncio.Event().wait()

    async def _newest_step(self, job_id):
        steps = (await self._store.steps.load(job_id, signals=False)).steps
        return steps[-1] if steps else None

    async def _delete_step(self, job_id, name, child_id):
        async with self._store.database.transaction() as conn:
            await conn.execute("SET LOCAL session_replication_role = replica")
            await conn.execute("DELETE FROM rota.steps WHERE job_id = $1 AND name = $2", job_id, name)
            await conn.execute("DELETE FROM rota.dependencies WHERE awaited_id = $1", child_id)
            await conn.execute("DELETE FROM rota.open_jobs WHERE id = $1", child_id)

    async def _next_due(self) -> float:
        """Returns the minute at which the worker next has something to do."""
        poll = await self._store.poll(list(self.app._handlers), holder=self._worker.holder)
        waits_s = [wait_s for wait_s in (poll.next_due_s, poll.conditions_due_s) if wait_s is not None]
        return self.minute() + min(waits_s, default=float("inf")) / 60

    async def _work(self) -> None:
        """Lets the worker claim the due jobs, and waits until their runs have ended."""
        await self._store.admit()
        # The times of the jobs have moved behind the worker's cursors.
        self._worker._claimer.returned(self.app._handlers)
        async with asyncio.timeout(WAIT_S):
            await self._set_intake(is_open=True)
            await self._set_intake(is_open=False)
            await self._worker._executor.wait_idle()
            while await self._conn.fetchval("SELECT count(*) FROM rota.open_jobs WHERE state = 'leased'"):
                await asyncio.sleep(POLL_S)

    async def _set_intake(self, *, is_open: bool) -> None:
        """Starts or stops the worker's claims, and waits until none is under way."""
        claim_loop = self._worker._claim_loop
        claim_loop.handle(IntakeChanged(open=is_open))
        while claim_loop._woken.is_set():
            await asyncio.sleep(POLL_S)
