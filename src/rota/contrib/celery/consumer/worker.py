"""The Rota worker in the sidecar. Its slots are Celery's prefetch window, so it stores each start separately."""

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from rota.contrib.celery import bus
from rota.contrib.celery.broker import OUTAGE_S, SQL
from rota.contrib.celery.consumer.forwarder import CeleryWorker, Forwarded, Forwarder
from rota.errors import RotaError
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.statements import Statements
from rota.queue.capacity_report import ServerFacts
from rota.queue.io.store.claims import success_columns
from rota.queue.job import Finish, SharedClaim
from rota.worker.io.leases.watchdog_release import expire
from rota.worker.io.wait_reporter import WaitReporter
from rota.worker.io.worker import Worker

WINDOW_MAX: Final = 10_000
"""The prefetch window of a worker that sets no limit."""
MARK_AFTER_S: Final = 0.1
"""A job that waits this long is marked as prefetched. Marking all would cost a further write for each short task."""

log = get_logger("rota.worker")


class SidecarWorker(Worker):
    """Serves one set of queues and tasks. When that changes, another takes over, and this one finishes its jobs."""

    _executor: Forwarder

    def __init__(self, celery: CeleryWorker, on_command: Callable[[], None], *args: Any, **options: Any) -> None:
        self._executor_class = partial(Forwarder, celery)
        super().__init__(*args, **options)
        self._celery, self._on_command, self._concurrency = celery, on_command, 0
        self._sql = Statements(self._database, SQL)
        self._starting: list[tuple[Forwarded, bool, Callable[[bool], None]]] = []
        self._has_starts = asyncio.Event()
        self._marks_at = 0.0
        self._registration.started = lambda _: Counter(one.run.job.kind for one in self._jobs() if one.run.started)

    def resize(self, window: int, concurrency: int) -> None:
        """Applies the size of Celery's prefetch window and of its pool."""
        size = max(concurrency, min(window or WINDOW_MAX, WINDOW_MAX))
        self._slots.budget = replace(self._slots.budget, size=size, batch=(size - concurrency) * 2 // 3)
        self._concurrency = concurrency
        self.look_again()

    def drain(self) -> None:
        """Stops claiming. `run` returns when all jobs have ended."""
        if self._executor.is_open:
            self._executor.is_open = False
            self._stop_claiming()
            self._background.start(self._stop_when_written())

    async def _stop_when_written(self) -> None:
        await self._executor.wait_idle()
        self._pending.flush()
        # A finished task must not run again only because the database was restarting.
        await self._completer.flush(timeout_s=OUTAGE_S)
        gives_up_at = lease_clock() + OUTAGE_S
        while self._executor.has_lost_jobs and lease_clock() < gives_up_at:
            try:
                await expire(self._target, self.holder)
                await self._store.sweep(grace_s=OUTAGE_S, takes=list(self._handlers))
                break
            except (RotaError, OSError):
                await asyncio.sleep(1)
        self.stop()

    def holds(self, job: Forwarded) -> bool:
        """Returns whether this worker has claimed a job."""
        return job.forwarder is self._executor

    def start(self, job: Forwarded, reply: Callable[[bool], None], *, once: bool) -> None:
        """Stores the start of a job, and replies whether that has succeeded."""
        self._starting.append((job, once, reply))
        self._has_starts.set()

    def tick(self) -> None:
        """Looks for jobs to mark as prefetched."""
        self._has_starts.set()

    def _jobs(self) -> list[Forwarded]:
        return list(filter(self.holds, self._celery.jobs.values()))

    async def _work(self, waits: WaitReporter) -> None:
        self._background.start(self._store_starts())
        await super()._work(waits)

    async def _store_starts(self) -> None:
        """Runs one statement at a time, so that no mark can follow the job's start."""
        while True:
            await self._has_starts.wait()
            self._has_starts.clear()
            batch, self._starting, paused = self._starting, [], self._slots.paused
            wanted = {job: once for job, once, _ in batch if not (paused and paused.holds(job.run.job.kind))}
            started: set[object] = set()
            try:
                try:
                    if wanted:
                        await self._completer.write_with(partial(self._send_starts, wanted, started))
                finally:
                    for job, _, reply in batch:
                        reply(job.run.job.id in started)
                await self._mark_prefetched()
            except Exception as error:
                if wanted:
                    log.warning("jobs go back: their start could not be stored", error=str(error))

    async def _send_starts(
        self, wanted: dict[Forwarded, bool], started: set[object], successes: Sequence[Finish]
    ) -> SharedClaim:
        rows = [(one.run.job.id, one.run.job.lease.epoch, once, one.run.job.trace) for one, once in wanted.items()]
        (row,) = await self._sql.fetch("start.sql", *zip(*rows, strict=True), self.holder, *success_columns(successes))
        started.update(row["started"])
        return SharedClaim([], {}, {}, {}, row["ended"])

    async def _mark_prefetched(self) -> None:
        if (now := lease_clock()) < self._marks_at:
            return
        self._marks_at = now + MARK_AFTER_S / 2
        waiting = [one for one in self._jobs() if not (one.is_marked or one.run.started)]
        if jobs := {one.run.job.id: one for one in waiting if now - one.claimed_at >= MARK_AFTER_S}:
            for row in await self._sql.fetch("mark_prefetched.sql", list(jobs), self.holder):
                jobs[row["id"]].is_marked = True

    def _facts(self) -> ServerFacts:
        return replace(super()._facts(), concurrency=self._concurrency)

    def _on_notification(self, message: str) -> None:
        if message == bus.NOTIFICATION:
            self._on_command()
        else:
            super()._on_notification(message)
