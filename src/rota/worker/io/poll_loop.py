"""The loop that polls the database about once a second, and acts on the result.

One query returns the expired leases, the cancelled jobs, the pauses, the overridden limits and the next due time.
Further loops close the batches that a crashed worker left open, and set paused backlogs aside.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Mapping, Sequence
from random import Random
from typing import Final

from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.io.health.database import DatabaseHealth
from rota.io.logs.log import get_logger
from rota.model.ids import JobId
from rota.queue.crashes import is_strict
from rota.queue.failures import Failure
from rota.queue.fleet.capacity_report import ServerFacts
from rota.queue.fleet.liveness import REPORT_GAP_S_MAX
from rota.queue.io.enqueue import BATCHES_MAX
from rota.queue.job import State
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.queue.pause import paused_of
from rota.settings import WEBHOOK_KIND
from rota.worker.claiming.events import Polled
from rota.worker.claiming.io.driver import ClaimLoop
from rota.worker.completions import transitions
from rota.worker.handlers.handler import Handler
from rota.worker.io.execution.executor import Executor
from rota.worker.io.failure_reports import report_without_run
from rota.worker.io.overrides import LimitOverrides
from rota.worker.io.registration import Registration
from rota.worker.io.schedule_loop import ScheduleLoop
from rota.worker.recovery.outage_grace import OutageGrace

BATCHES_EVERY_S: Final = 15.0
"""How often each worker checks for finished batches that are still open."""
SET_ASIDE_EVERY_S: Final = 10.0
"""How often a worker checks for a paused backlog, while a tenant or a queue is paused."""
SET_ASIDE_REST: Final = 9
"""It rests this many times as long as each batch took, which leaves most of the database's time to the jobs."""
CANCEL_MARGIN_S: Final = 5.0
"""The time after the cancellation grace period in which a holder must kill the job and write its completion. After
that, any worker's sweep ends the job.
"""
PLACED_MAX: Final = 2000
"""The most delayed tasks that one poll places. Claims skip them while that statement runs."""
LOST: Final = "The job's worker died, or lost its lease, during the last try"

log = get_logger("rota.worker")


class PollLoop:
    """The poll loop of one worker.

    Args:
        handlers: The handlers of the kinds that this worker runs.
        executor: The running jobs.
        registration: Maintains the worker's row in `rota.servers`.
        claim_loop: Notified when jobs are due.
        overrides: Applies the limits that operators have set.
        facts: Returns the capacity report for that row.
        poll_s: The seconds between polls.
        cancel_grace_s: How long a cancelled job may take to stop.
        stopping: Set when the worker is shutting down.
        ready: Set by this loop after the first reply.
        health: Records whether the polls succeed.
        random: The source of jitter.
        recorder: Records metrics, if given.

    Attributes:
        polled_at: When the last poll started, on the lease clock. The heartbeat thread reads it.
        registered: Set once the worker has polled, and has stored its row and its schedules.
        found_webhooks: Set once a poll has found a webhook delivery.
        schedules: The loop that a poll wakes when a stored schedule is due.
    """

    def __init__(
        self,
        handlers: Mapping[str, Handler],
        *,
        executor: Executor,
        registration: Registration,
        claim_loop: ClaimLoop,
        overrides: LimitOverrides,
        facts: Callable[[], ServerFacts],
        poll_s: float,
        cancel_grace_s: float,
        stopping: asyncio.Event,
        ready: asyncio.Event,
        health: DatabaseHealth,
        random: Random,
        recorder: StatsRecorder | None,
    ) -> None:
        self._kinds = handlers.keys()
        self._handlers = handlers
        self._store = store = claim_loop.claimer.store
        self._claimer = claim_loop.claimer
        self._slots = claim_loop.planner.slots
        self._executor = executor
        self._registration = registration
        self._claim_loop = claim_loop
        self._overrides = overrides
        self._facts = facts
        self._poll_s = poll_s
        self._cancel_grace_s = cancel_grace_s
        self._stopping = stopping
        self._ready = ready
        self._health = health
        self._grace = OutageGrace(now=lease_clock())
        self._random = random
        self._recorder = recorder
        self.polled_at = lease_clock()
        self.registered = asyncio.Event()
        self.found_webhooks = asyncio.Event()
        self.schedules = ScheduleLoop(store, enqueued=claim_loop.notify_due)

    async def run(self, backoff: Backoff) -> None:
        """Polls and refreshes the worker's registration until the worker stops."""
        while not self._stopping.is_set():
            with self._health.watching():
                await self.poll()
                await self._registration.refresh(self._slots.running, facts=self._facts())
            self.registered.set()
            backoff.reset()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(self._poll_s, REPORT_GAP_S_MAX) * (0.9 + 0.2 * self._random.random())):
                    await self._stopping.wait()

    async def poll(self) -> None:
        """Runs the poll, which is the only frequent query of an idle worker, and acts on the result."""
        self.polled_at = lease_clock()
        free = self._slots.free_kinds()
        full = self._slots.full_kinds(free)
        no_place = self._slots.short_of_places()
        poll = await self._claimer.poll(
            free, full=[*full, *no_place], grace_s=self._cancel_timeout_s, takes=self._kinds
        )
        self._ready.set()
        outage_grace_s = self._grace.replied(failures=self._health.failures, now=lease_clock())
        self._executor.request_yields(self._yielding(poll.urgent, needing_places={one.kind for one in no_place}))
        if (paused := paused_of(poll.paused)) != self._slots.paused:
            if paused.queues and self._slots.paused is None:
                # Claims learn the roles of this worker's kinds from its registration.
                await self._registration.refresh(self._slots.running, facts=self._facts())
            # The jobs of a resumed tenant or queue are behind the claim cursors.
            self._claimer.returned(self._kinds)
        self._claim_loop.handle(Polled(paused, poll.cancels))
        for job_id in poll.cancels:
            self._executor.cancel(job_id)
        self._overrides.apply(poll.overrides)
        if poll.conditions_due_s is not None and poll.conditions_due_s < self._poll_s:
            self._claim_loop.conditions.wake()
        if poll.expired:
            await self._sweep(outage_grace_s)
        if poll._delayed:
            self._claimer.returned(await self._store._place_delayed(limit=PLACED_MAX))
        if poll.schedule_due_s is not None and poll.schedule_due_s < 2 * self._poll_s:
            self.schedules.expect(poll.schedule_due_s)
        if poll.webhooks:
            self.found_webhooks.set()
        if poll.next_due_s is None:
            return
        if poll.next_due_s <= 0:
            self._claim_loop.notify_due()
        elif poll.next_due_s < self._poll_s:
            asyncio.get_running_loop().call_later(poll.next_due_s, self._claim_loop.notify_due)

    def _yielding(self, urgent: Mapping[str, Sequence[int]], *, needing_places: Collection[str]) -> set[JobId]:
        """Returns the jobs that should yield: to their own kind if its slots are full, or to any kind of the budget."""
        running, asked = self._slots.held.jobs("task") if urgent else [], set[JobId]()
        for kind in urgent.keys() - needing_places:
            asked |= transitions.yielding(urgent[kind], [job for job in running if job.kind == kind])
        waiting = sorted((priority for kind in needing_places for priority in urgent.get(kind, ())), reverse=True)
        others = [job for job in running if job.kind in self._slots.sharing and job.id not in asked]
        return asked | transitions.yielding(waiting, others)

    @property
    def _cancel_timeout_s(self) -> float:
        """How long after a cancellation the sweep ends a job. Its holder should have killed it by then."""
        return self._cancel_grace_s + CANCEL_MARGIN_S

    async def _sweep(self, outage_grace_s: float) -> None:
        strict = [name for name, handler in self._handlers.items() if is_strict(handler.kind) and name != WEBHOOK_KIND]
        ended = await self._store.sweep(
            grace_s=self._cancel_timeout_s, takes=self._kinds, strict=strict, outage_grace_s=outage_grace_s
        )
        self._claimer.returned(swept.kind for swept in ended)
        for swept in ended:
            facts = {
                "job_id": str(swept.lease.job_id),
                "kind": swept.kind,
                "epoch": swept.lease.epoch,
                "holder": swept.holder,
            }
            if swept.state is State.FAILED:
                if self._recorder is not None:
                    self._recorder.stats.failed(swept.kind)
                log.warning("job failed: its lease ran out on its last try", **facts)
                report_without_run(swept.lease.job_id, swept.kind, LOST, Failure("LeaseExpired"), tries=swept.tries)
            else:
                log.warning("lease ran out", state=swept.state.value, **facts)
        self._claim_loop.notify_due()

    async def close_batches(self, backoff: Backoff) -> None:
        """Periodically closes batches whose worker died between completing the last job and closing the batch."""
        while True:
            await asyncio.sleep(BATCHES_EVERY_S * (0.5 + self._random.random()))
            while len(await self._store.close_batches()) >= BATCHES_MAX:
                pass
            backoff.reset()

    async def set_aside_paused(self, backoff: Backoff) -> None:
        """Keeps long backlogs of paused tenants and queues out of the way of claims."""
        while True:
            await asyncio.sleep(SET_ASIDE_EVERY_S)
            while (paused := self._slots.paused) and (paused.tenants or paused.queues):
                began = lease_clock()
                if not await self._store.set_aside_paused(self._slots.kinds):
                    break
                await asyncio.sleep(SET_ASIDE_REST * (lease_clock() - began))
            backoff.reset()
