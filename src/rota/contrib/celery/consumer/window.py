"""Celery's prefetch window. The sidecar's worker counts its jobs as running, so their starts are stored later."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from rota.contrib.celery.broker import SQL
from rota.contrib.celery.consumer.forwarder import CeleryWorker, Forwarded, Forwarder
from rota.io.clock import lease_clock
from rota.io.logs.log import get_logger
from rota.io.postgres.statements import Statements
from rota.queue.io.store.claims import success_columns
from rota.queue.job import Finish, SharedClaim

WINDOW_MAX: Final = 10_000
"""The prefetch window of a worker that sets no limit."""
MARK_AFTER_S: Final = 0.1
"""A job that waits this long is marked as prefetched. Marking all would cost a further write for each short task."""
FRESH_S: Final = 0.05
"""For this long, a claim for an idle slot counts as the start. It must end before the mark, which withdraws that."""

log = get_logger("rota.worker")


class Window:
    """Sizes the budget, stores starts, and marks the jobs that wait as prefetched."""

    def __init__(self, celery: CeleryWorker, forwarder: Forwarder) -> None:
        self._celery, self._forwarder, self._worker = celery, forwarder, forwarder.worker
        self._slots, self._holder = self._worker.slots, self._worker.claim_loop.claimer.holder
        self._sql = Statements(forwarder.database, SQL)
        self._starting: list[tuple[Forwarded, bool, Callable[[bool], None]]] = []
        self._has_starts = asyncio.Event()
        self._marks_at = 0.0

    def resize(self, window: int, concurrency: int, start_once: frozenset[str]) -> None:
        """Applies the size of Celery's prefetch window and of its pool."""
        size = max(concurrency, min(window or WINDOW_MAX, WINDOW_MAX))
        self._worker.policy.resize(concurrency=concurrency, spare=size - concurrency, start_once=start_once)
        self._forwarder.concurrency = concurrency
        self._worker.claim_loop.notify_due()

    def start(self, job: Forwarded, reply: Callable[[bool], None], *, once: bool) -> None:
        """Stores the start of a job, unless its claim has, and replies whether it may run."""
        claimed = job.run.job
        is_fresh = job.had_slot and lease_clock() - job.claimed_at < FRESH_S
        if is_fresh and claimed.lease.epoch == 1 and once == bool(claimed._start_recorded):
            reply(True)
            return
        self._starting.append((job, once, reply))
        self._has_starts.set()

    def tick(self) -> None:
        """Looks for jobs to mark as prefetched."""
        self._has_starts.set()

    async def run(self) -> None:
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
                        await self._worker.completer.write_with(partial(self._send_starts, wanted, started))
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
        (row,) = await self._sql.fetch("start.sql", *zip(*rows, strict=True), self._holder, *success_columns(successes))
        started.update(row["started"])
        return SharedClaim([], {}, {}, {}, row["ended"])

    async def _mark_prefetched(self) -> None:
        if (now := lease_clock()) < self._marks_at:
            return
        self._marks_at = now + MARK_AFTER_S / 2
        waiting = [one for one in self._celery.jobs.values() if not (one.is_marked or one.run.started)]
        if jobs := {one.run.job.id: one for one in waiting if now - one.claimed_at >= MARK_AFTER_S}:
            for row in await self._sql.fetch("mark_prefetched.sql", list(jobs), self._holder):
                jobs[row["id"]].is_marked = True
