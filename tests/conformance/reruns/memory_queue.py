"""Runs stories in `rota.testing.in_memory`."""

import asyncio
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from contextvars import Context
from datetime import timedelta
from unittest.mock import patch

import rota
from rota.settings import Settings
from rota.testing import FakeClock, in_memory, memory
from rota.testing.clock import START
from tests.conformance.reruns.bank import Bank
from tests.conformance.reruns.queues import KEEP_S, RETENTION, Queue, retry_options
from tests.reference.store import ReferenceStore


class MemoryQueue(Queue):
    """The test queue, on the store that also has retention."""

    def __init__(self, bank: Bank) -> None:
        super().__init__(rota.App(settings=Settings()), bank)

    @asynccontextmanager
    async def emptied(self) -> AsyncIterator[None]:
        with (
            patch.object(memory, "MemoryStore", ReferenceStore),
            in_memory(self.app, clock=FakeClock(), dsn=self.bank.dsn) as self._memory,
        ):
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

    async def run_other_jobs(self):
        with patch.object(self._memory, "_draining", False):
            await self._memory.drain()

    async def slow_commit(self, write, *, deadline=None, on_commit=lambda: None):
        # The test queue has no transactions, so no worker can get between a write and its commit.
        on_commit()
        return await write(None)

    async def prune(self):
        for rule in RETENTION:
            self._store.prune(rule)
        self._store.prune_batches(keep_s=KEEP_S)

    async def plan_retry(self, job_id, choice):
        return self._store._plan_retry(job_id, choice)

    async def retry(self, job_id, choice):
        self._store.retry(job_id, **retry_options(choice))

    async def lose_lease(self):
        # The test queue has no sweep, so the job stalls.
        ctx = rota.current()
        ctx._host.lease_until = self._memory.clock()
        ctx.progress()

    def _block_on(self, action):
        # The task blocks the test's event loop.
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(Context().run, asyncio.run, action).result()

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
