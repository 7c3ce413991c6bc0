"""Reports to the host when a run is idle, and gets a slot before the run continues. See `rota.steps.idle`."""

import asyncio
import math
import threading
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from rota.queue.steps import Probe, Step, StepState, StepType
from rota.steps import idle
from rota.steps.idle import Evict, Idle, Resume, Work
from rota.steps.io.call import Call
from rota.steps.io.services import StepServices
from rota.steps.io.slot_timers import SlotTimers
from rota.steps.io.task_activity import Activity, Timer

POLL_S: Final = 0.05
"""How often a run with parked calls checks what nothing notifies it of."""
POLL_S_MAX: Final = 5.0
"""The same once it has been idle for long."""
POLL_S_MIN: Final = 0.001


@dataclass(slots=True)
class Idler:
    """One run's side of that exchange. `Scheduler` documents the arguments. Hold its lock to call the methods.

    Attributes:
        on_reply: Called in any thread when a step may be able to continue, or the run must be suspended.
        since: Since when the run has only waited, or infinity.
        replays: How many runs in a row, up to this one, have stored no step.
        report: The last report, until the run has a slot again.
        eviction: Set when the run must be suspended.
        timers: The handler's `asyncio` timeouts.
        is_timing_out: Whether one of them is due, and waits for a slot. No call may continue before it.
    """

    services: StepServices
    lock: threading.RLock
    parked: Mapping[str, Call]
    threads: Collection[object]
    is_in_transaction: Callable[[], bool]
    on_reply: Callable[[], None]
    since: float = math.inf
    replays: int = 0
    report: Idle | None = None
    _lingers_until: float = math.inf
    eviction: Evict | None = None
    timers: SlotTimers = field(default_factory=SlotTimers)
    is_timing_out: bool = False
    _watch: Future[Evict | None] | None = None
    _slot: Future[Evict | None] | None = None
    _probing: asyncio.Task[None] | None = None

    @property
    def is_watched(self) -> bool:
        """Whether the worker looks out for the run's events."""
        return self._watch is not None

    def poll_s(self, now: float) -> float:
        """Returns when to check the run again."""
        if self._watch is None:
            return POLL_S
        due_in_s = min([call.due_at - now for call in self.parked.values()], default=POLL_S)
        return min(max(POLL_S, (now - self.since) / 4), POLL_S_MAX, max(due_in_s, POLL_S_MIN))

    def stay(self, activity: Activity, now: float, *, must_stay: bool = False) -> Evict | None:
        """Keeps a run that may be working in memory. Returns its eviction if it must be suspended."""
        if self.threads or activity.runs_command:
            self.resume(after_event=False)
            return None
        if self.report is None and all(call.is_timeout for call in self.parked.values()):
            # The handler itself waits for nothing.
            return None
        if self.report is None and now - self.since < idle.IDLE_AFTER_S < self.services.time_left_s() / 4:
            return None
        has_short_timer = any(timer.left_s <= idle.HOLD_S for timer in activity.timers)
        patience_s = max(idle.patience_s(self.replays), idle.HOLD_S if has_short_timer else 0.0)
        return self._report(activity, now, patience_s, must_stay=must_stay or self.is_in_transaction())

    def linger(self, activity: Activity, now: float) -> bool:
        """Returns whether a long run waits in memory, for a short sleep or the next turn of a conversation."""
        until = self._lingers_until = min(self._lingers_until, now + idle.LINGER_S)
        types, due_at = {call.type for call in self.parked.values()}, min(call.due_at for call in self.parked.values())
        may_end_soon = due_at < until or StepType.WAIT in types or StepType.RECEIVE in types
        if now >= until or not may_end_soon or StepType.STEP in types or activity.timers or self.threads:
            return False
        return self.services.may_linger() and not self.is_in_transaction() and not self._report(activity, now, 0.0)

    def _report(self, activity: Activity, now: float, patience_s: float, *, must_stay: bool = False) -> Evict | None:
        services, calls = self.services, self.parked.values()
        report = Idle(
            names=tuple(sorted(call.name for call in calls if call.recheck_at < math.inf)),
            replays=self.replays,
            patience_s=patience_s,
            has_timers=bool(activity.timers),
            has_threads=any(call.blocking for call in calls),
            must_stay=must_stay,
        )
        if report == self.report and (self._watch is not None or self.eviction is not None):
            return self.eviction
        services.pause_timeout()
        self.report, self.eviction, self._slot = report, None, None
        self._watch = services.ask_worker(report)
        if self._watch is not None:
            self._watch.add_done_callback(self._watch_ended)
            if activity.work is not Work.BUSY:
                self.timers.set_alarms(calls, self._before_timeout)
            return None
        services.progressed()
        patience_s = idle.patience_in_test_s(report) if services.runs_alone else patience_s
        return self.evict(now) if now - self.since >= patience_s and not must_stay else None

    def evict(self, now: float) -> Evict:
        """Returns the eviction of a run that may be working."""
        if self.services.runs_alone:
            return Evict(None)
        return Evict(idle.replay_in_s(self.replays, idle_s=now - self.since, random=self.services.random))

    def resume(self, *, after_event: bool) -> Future[Evict | None] | None:
        """Asks for a slot. Returns the pending reply, or None if the run has one."""
        self.since = math.inf
        if self.report is not None and self._slot is None:
            self._watch = self.eviction = None
            self._slot = self.services.ask_worker(Resume(after_event))
            if self._slot is None:
                self._resumed(None, after_event=after_event)
            else:
                if self.is_timing_out and not self.report.must_stay:
                    self._slot = self._unless_signalled(self._slot)
                self.timers.pause_until(self._slot)
                self._slot.add_done_callback(partial(self._resumed, after_event=after_event))
        return self._slot

    def _unless_signalled(self, slot: Future[Evict | None]) -> Future[Evict | None]:
        """Turns the slot for a timeout into an eviction if a wait has a signal, even in an open transaction.

        The suspension stores the timeout as a sleep, which takes its turn after that signal: see `signal_races`.
        """
        services = self.services
        waits = [call for call in self.parked.values() if call.type is StepType.WAIT and call.waiting]
        may_suspend = services.hold_s(at_join=True) < idle.HOLD_S
        if not waits or not may_suspend:
            return slot
        reply: Future[Evict | None] = Future()
        reply.set_running_or_notify_cancel()

        async def probe() -> None:
            eviction = None
            try:
                eviction = await services.reply(slot, blocking=False)
                if eviction is None and any(await asyncio.gather(*map(self._has_signal, waits))):
                    eviction = Evict(0.0)
            finally:
                reply.set_result(eviction)

        self._probing = asyncio.create_task(probe())
        return reply

    async def _has_signal(self, wait: Call) -> bool:
        probe = Probe(self.services.job.lease, wait.name, wait.number, wait.type, (wait.name,))
        step = await self.services.write(probe, blocking=False)
        return isinstance(step, Step) and (step.is_being_signalled or step.state is StepState.DONE)

    def _before_timeout(self, timer: Timer) -> None:
        with self.lock:
            if timer.is_active() and self.report is not None and self.eviction is None and self._slot is None:
                self.is_timing_out = True
                self.resume(after_event=True)

    def _watch_ended(self, reply: Future[Evict | None]) -> None:
        with self.lock:
            if reply is self._watch:
                self._watch, self.eviction = None, reply.result()
                self.on_reply()

    def _resumed(self, reply: Future[Evict | None] | None, *, after_event: bool) -> None:
        with self.lock:
            if reply is self._slot:
                self.services.resume_timeout(restart=after_event)
                if reply is None or reply.result() is None:
                    self.report = self._slot = None
                    self.is_timing_out = False
                elif self.is_timing_out:
                    self.eviction = reply.result()
                    self.on_reply()
