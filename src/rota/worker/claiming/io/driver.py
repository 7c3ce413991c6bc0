"""The driver of the claim planner: runs its statements, commands and timer, and decides nothing."""

import asyncio
from collections.abc import Callable, Collection
from functools import partial
from math import inf
from typing import assert_never

from rota.io.backoff import Backoff
from rota.io.clock import lease_clock
from rota.queue.job import ClaimedJob, SharedClaim
from rota.queue.monitor.io.recorder import StatsRecorder
from rota.worker.claiming import events
from rota.worker.claiming.io.claimer import Claimer
from rota.worker.claiming.io.condition_loop import ConditionLoop
from rota.worker.claiming.io.relay_loop import RelayLoop
from rota.worker.claiming.io.waiting_handlers import WaitingHandlers
from rota.worker.claiming.planner import COALESCE_S, Planner
from rota.worker.claiming.wake_ups import SUBSCRIPTION_S
from rota.worker.io.completer import PENDING_MAX, Completer
from rota.worker.io.execution.executor import Executor
from rota.worker.io.leases.table import LockedLeaseTable
from rota.worker.io.tasks import BackgroundTasks


class ClaimLoop:
    """The claim loop of one worker.

    Args:
        claimer: Runs the claim statements.
        executor: Runs the claimed jobs.
        completer: Nothing is claimed while it is too far behind.
        stopping: Set when the worker is shutting down.

    Attributes:
        conditions: Admits the jobs that have keys.
        relays: Passes on the offered jobs that this worker cannot take.
        waiting_handlers: Reports the handlers that wait for other jobs.
        on_give_back: Receives the prefetched jobs that will not start here. Set it before the first claim.
    """

    on_give_back: Callable[[list[ClaimedJob]], None]

    def __init__(
        self,
        planner: Planner,
        *,
        claimer: Claimer,
        executor: Executor,
        completer: Completer,
        leases: LockedLeaseTable,
        stopping: asyncio.Event,
        background: BackgroundTasks,
        recorder: StatsRecorder | None,
    ) -> None:
        self.planner = planner
        self.claimer = claimer
        self._executor = executor
        self._completer = completer
        self._leases = leases
        self._stopping = stopping
        self._background = background
        self._recorder = recorder
        self.conditions = ConditionLoop(claimer.store, on_admitted=self._admitted)
        self.relays = RelayLoop(claimer, on_due=self.notify_due)
        self.waiting_handlers = WaitingHandlers(planner.slots, job_of=executor.job_of, to_planner=self.handle)
        executor.idle_runs.slots, executor.idle_runs.to_planner = planner.slots, self.handle
        executor.runner_waits.planner, executor.runner_waits.to_planner = planner, self.handle
        claimer.on_due = self.notify_due
        claimer.on_chunk_due = self.handle
        self._woken = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = inf
        self._to_scan: set[str] = set()

    async def run(self, backoff: Backoff) -> None:
        """Runs the planner's statements until the worker stops."""
        while not self._stopping.is_set():
            is_behind = self._completer.waiting >= PENDING_MAX or self._completer.late
            statement = None if is_behind else self.planner.next(lease_clock())
            self._set_timer()
            if statement is None:
                backoff.reset()
                self._woken.clear()
                await self._woken.wait()
                continue
            try:
                result = await self._send(statement)
            except BaseException:
                self.handle(events.Failed())
                raise
            self.handle(events.Replied(result))
            if result.jobs if isinstance(result, SharedClaim) else result:
                backoff.reset()
        if self._timer is not None:
            self._timer.cancel()
        # The running jobs may take long, and no notification should name this worker meanwhile.
        self._background.start(self.claimer.store.awake(self.claimer.holder))

    def handle(self, event: events.Event, *, not_before: float = -inf) -> None:
        """Passes an event to the planner, and carries out its commands."""
        for command in self.planner.handle(event, max(lease_clock(), not_before)):
            match command:
                case events.Start():
                    self._start(command)
                case events.GiveBack():
                    self.on_give_back(command.jobs)
                case events.Relay():
                    self.relays.add(command.kinds)
                case events.Continue(wait) if wait.reason == "awaits_runner":
                    self._executor.runner_waits.resumed(wait.job.lease)
                case events.Continue(wait):
                    self._executor.idle_runs.resumed(wait.job.lease)
                case events.Admit():
                    self.conditions.wake(urgent=command.urgent)
                    if command.urgent:
                        self._scan_later()
                case _:
                    assert_never(command)
        self._set_timer()
        self._woken.set()

    def notify_due(self, kinds: Collection[str] | None = None) -> None:
        """Reports that jobs of these kinds, or of any, may be due."""
        own = self.planner.slots.kinds
        self.handle(events.BecameDue(own if kinds is None else [kind for kind in kinds if kind in own]))

    def _admitted(self, kinds: Collection[str], waited_s: float) -> None:
        self.claimer.rewind(self.planner.slots.kinds.keys() & kinds, waited_s)
        self.notify_due(kinds)

    def _scan_later(self) -> None:
        """Claims again when a full scan is due, because another worker may have admitted jobs behind the cursors."""

        def scan(kind: str) -> None:
            self._to_scan.remove(kind)
            if not self._stopping.is_set():
                self.notify_due([kind])

        for kind, delay_s in self.claimer.prefer_full_scans().items():
            if kind not in self._to_scan:
                self._to_scan.add(kind)
                asyncio.get_running_loop().call_later(delay_s + COALESCE_S, scan, kind)

    def written(self, kinds: Collection[str], *, requeued: Collection[str]) -> None:
        """Reports stored completions, and wakes the idle workers for the prefetched jobs that are back in the queue."""
        if requeued:
            self.claimer.returned(requeued)
            self._background.start(self.claimer.store.wake(requeued))
        self.handle(events.Written(kinds, requeued))

    async def _send(self, statement: events.Statement) -> SharedClaim | list[ClaimedJob] | bool | None:
        store, holder, sent_at = self.claimer.store, self.claimer.holder, lease_clock()
        match statement:
            case events.Claim():
                claim = partial(self.claimer.run, statement)
                result = await (self._completer.write_with(claim) if statement.completes else claim())
                if self._recorder is not None:
                    jobs = result.jobs if isinstance(result, SharedClaim) else result
                    self._recorder.claimed(jobs, took_s=lease_clock() - sent_at)
                return result
            case events.CheckPrefetch():
                return await store._may_prefetch(holder)
            case events.Subscribe(kinds, no_slot, has_jobs) if kinds:
                self.planner.muting.workers = await store.wait(
                    holder, kinds=sorted(kinds), seconds=SUBSCRIPTION_S, no_slot=sorted(no_slot), has_jobs=has_jobs
                )
            case events.Subscribe():
                await store.awake(holder)
            case events.Disown(prefetched):
                before = await store.clock()
                with self._leases.lock:
                    known = [lease.job_id for lease in self._leases.table]
                await self.claimer.disown([*known, *prefetched], before)
            case _:
                assert_never(statement)
        return None

    def _start(self, start: events.Start) -> None:
        duplicates = self._executor.start(start.jobs, sent_at=start.sent_at, prefetched=start.prefetched)
        if duplicates:
            self.handle(events.Ended(duplicates))
        if self._stopping.is_set():
            # Give back only the new jobs. Those that were already running may still finish.
            self._executor.give_back(job for job in start.jobs if job not in duplicates)

    def _set_timer(self) -> None:
        if (at := self.planner.wake_at) < self._timer_at and not self._stopping.is_set():
            if self._timer is not None:
                self._timer.cancel()
            self._timer_at = at
            self._timer = asyncio.get_running_loop().call_later(at - lease_clock(), self._on_timer)

    def _on_timer(self) -> None:
        # An event loop may round a delay down.
        at, self._timer_at, self._timer = self._timer_at, inf, None
        self.handle(events.TimerFired(), not_before=at)
