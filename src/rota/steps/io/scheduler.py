"""Decides when the parked step calls of a run continue, and when the run is suspended.

Outcomes are released one at a time, in the order of `rota.steps.turns`, and the handler gets time to react to each. The
run is suspended when every call waits for an event and the handler has nothing else to do. If that is not certain, the
run stays in memory, as `rota.steps.idle` describes. Beside a running step, a waiting call asks the store every second.
"""

import asyncio
import math
import threading
import time
from collections.abc import Callable, Collection, Container
from typing import Any, Final

from rota.errors import StepError
from rota.queue.steps import StepType
from rota.steps import idle
from rota.steps.idle import Evict, Work
from rota.steps.io.asyncio_check import check_asyncio
from rota.steps.io.call import Call
from rota.steps.io.event_order import EventOrder
from rota.steps.io.idler import POLL_S, Idler
from rota.steps.io.services import StepServices
from rota.steps.io.task_activity import Activity, Task, Timer, task_activity
from rota.steps.io.thread_activity import started_threads, thread_work
from rota.steps.io.timeouts import SleepFor, Timeouts
from rota.steps.replay import Replay, run_again
from rota.steps.turns import Turns

QUIET_ITERATIONS: Final = 6
"""The handler has reacted after this many iterations of the event loop in which no call began and no task ended.
`gather`, `wait` and `TaskGroup` need up to three to pass an outcome on."""
THREAD_PAUSE_S: Final = 0.002
"""The same for threads, in seconds."""
THREADS_IDLE_S: Final = 0.05
"""How long threads must look idle. One that has been woken looks idle until it gets the interpreter's lock."""
_NO_TURNS: Final = Turns(())
"""Stands in until the stored steps are loaded. No call takes a turn before that."""


class Scheduler:
    """The calls in progress of one run. Several threads may use it while they hold `lock`.

    Args:
        services: The host of the run.
        suspend: Ends the run. It is called when all calls are parked.
        threads: The steps whose functions are running in threads, even if their calls have ended.
        is_in_transaction: Returns whether a suspension may roll back what a step has written.
        sleep: Makes the call that stands for an `asyncio` timeout.

    Attributes:
        replay: The stored steps, once they are loaded.
        timeouts: The handler's timeouts, once it has waited inside one.
        turns: The order of the outcomes, once the stored steps are loaded.
        calls: The calls in progress, by name.
        parked: Those that wait for their turn or for an event.
        events: Those whose turns depend on the times of their events.
        ending: The parked calls that need the run to end, whatever else the handler is doing.
        idler: Set once all calls have been parked.
    """

    def __init__(
        self,
        services: StepServices,
        suspend: Callable[[Evict | None], None],
        sleep: SleepFor,
        *,
        threads: Collection[object],
        is_in_transaction: Callable[[], bool],
    ) -> None:
        check_asyncio()
        self.idler: Idler | None = None
        self._step_threads = threads
        self._is_in_transaction = is_in_transaction
        self._has_new_outcome = False
        self._poll_at = 0.0
        self.replay: Replay | None = None
        self.timeouts: Timeouts | None = None
        self._sleep = sleep
        self.lock = threading.RLock()
        self.turns = _NO_TURNS
        self.calls: dict[str, Call] = {}
        self.parked: dict[str, Call] = {}
        self.events = EventOrder(self.calls, self.parked)
        self.ending: set[str] = set()
        self._services = services
        self._suspend = suspend
        self._task = services.handler_task()
        self._thread = services.handler_thread()
        self._tasks: set[asyncio.Task[Any]] = set()
        """The unfinished tasks other than the handler's that have called a step."""
        self._threads: set[threading.Thread] = set()
        self._changes = 0
        self._seen = (-1, 0.0)
        """A value of `_changes`, and when it was first noticed."""
        self._ticks: dict[asyncio.AbstractEventLoop, asyncio.Handle] = {}
        self._recheck_at = math.inf
        self._threads_idle_since = math.inf
        self._new_waits: list[Call] = []
        """The parked waits whose timeouts have not been looked for."""

    def is_branch(self, call: Call) -> bool:
        """Returns whether a call was made in another task or thread than the handler's."""
        return call.thread != self._thread if call.blocking else call.task is not self._task

    def add(self, call: Call) -> None:
        """Records that a call has begun."""
        self.calls[call.name] = call
        if self.idler is not None:
            self.idler.since = math.inf
        self._changes += 1
        if call.task is None:
            if call.thread != self._thread:
                self._threads.add(threading.current_thread())
        elif call.task is not self._task and call.task not in self._tasks:
            self._tasks.add(call.task)
            call.task.add_done_callback(self.task_ended)

    def remove(self, call: Call) -> None:
        """Records that a call returns or raises."""
        del self.calls[call.name]
        if call.is_received:
            self.turns.receive(call.name)
            self._has_new_outcome |= call.stored is None or call.stored.turn is None
            if self.idler is not None:
                self.idler.resume(after_event=False)
        else:
            self.turns.drop(call.name)
        self._changed()

    def task_ended(self, task: asyncio.Task[Any]) -> None:
        """Records that a task of the handler has ended."""
        with self.lock:
            self._tasks.discard(task)
            self._changed()

    def _changed(self) -> None:
        self._changes += 1
        if self.parked and (loop := asyncio._get_running_loop()) in self._ticks:
            self._tick_soon(loop)

    def is_alone(self, call: Call) -> bool:
        """Returns whether the handler has no other branch, as far as the step calls and its tasks show."""
        return len(self.calls) == 1 and not (self._tasks or self._threads or self._services.has_tasks())

    def is_unrivalled(self, call: Call) -> bool:
        """Returns whether no other call can hold an earlier turn, or is expected before this one's."""
        with self.lock:
            return self.is_alone(call) and not self.turns.is_early(call.name)

    def precede_events(self, call: Call) -> None:
        """Gives a cancelled call a turn before the pending events, so that none overtakes a race that waits for it."""
        with self.lock:
            turn = self.turns.take(call.name)
            pending = [(self.turns.held(name) or turn, name) for name, other in self.parked.items() if other.event]
            if pending and min(pending)[0] < turn:
                self.turns.exchange(call.name, min(pending)[1])

    def deadline_in_s(self, callers: Container[Task], now: float) -> float:
        """Returns the time until an `asyncio` timeout or a branch of `ctx.first` cancels a wait for these tasks."""
        with self.lock:
            activity = self._activity(now)
            due = {call.task: call.due_at - now for call in self.calls.values() if call.type is not StepType.STEP}
            left = [math.inf]
            for timer in activity.timers:
                if timer.cancels and activity.waits_for(timer.task, callers, inside=timer.handle):
                    # After a suspension, its sleep has the original deadline.
                    sleep = self.timeouts.sleep_of(timer) if self.timeouts else None
                    left += [timer.left_s, due.get(sleep, math.inf) if sleep else math.inf]
            for race in activity.races():
                if activity.waits_for(race, callers):
                    left += [due[task] for task in activity.awaited_from(race) if task in due]
            return min(left)

    async def park(self, call: Call) -> None:
        """Waits until the call is released, and raises its interruption, if any."""
        released = call.released = threading.Event() if call.task is None else call.task.get_loop().create_future()
        try:
            with self.lock:
                self.parked[call.name], self._poll_at = call, 0.0
                self._recheck_at = min(self._recheck_at, call.recheck_at)
                if call.task is not None:
                    if call.type is StepType.WAIT and call.timeouts is None:
                        self._new_waits.append(call)
                    self._tick_soon(call.task.get_loop(), QUIET_ITERATIONS if self.is_alone(call) else 0)
                elif self.is_alone(call):
                    self._decide(call.now())
            if isinstance(released, threading.Event):
                while not released.wait(THREAD_PAUSE_S if call.is_ready else POLL_S / 5):
                    self._tick_in_thread(call)
            else:
                await released
        finally:
            with self.lock:
                self.parked.pop(call.name, None)
        if (interruption := call.interruption) is not None:
            call.interruption = None
            raise interruption

    def release(self, call: Call, interruption: BaseException | None = None) -> None:
        """Lets a parked call continue."""
        del self.parked[call.name]
        call.release(interruption)

    def _tick_soon(self, loop: asyncio.AbstractEventLoop, quiet: int = 0) -> None:
        handle = self._ticks.get(loop)
        if handle is None or hasattr(handle, "when"):
            if handle is not None:
                handle.cancel()
            self._ticks[loop] = loop.call_soon(self._tick, loop, self._changes, quiet)

    def _tick(self, loop: asyncio.AbstractEventLoop, seen: int, quiet: int) -> None:
        with self.lock:
            quiet = quiet + 1 if seen == self._changes else 1
            if self.parked and quiet < QUIET_ITERATIONS:
                self._ticks[loop] = loop.call_soon(self._tick, loop, self._changes, quiet)
                return
            del self._ticks[loop]
            if self.parked:
                self._decide(loop.time())
            if self.parked:
                self._ticks[loop] = loop.call_later(self._poll_s(loop.time()), self._tick, loop, self._changes, quiet)

    def _tick_in_thread(self, call: Call) -> None:
        with self.lock:
            if call.name in self.parked and self._services.must_stop():
                self.release(call)
            elif self.parked and self._quiet_s(now := time.monotonic()) >= THREAD_PAUSE_S and now >= self._poll_at:
                self._decide(now)
                self._poll_at = now + self._poll_s(now) if self._is_watched() else 0.0

    def _is_watched(self) -> bool:
        return self.idler is not None and self.idler.is_watched

    def _poll_s(self, now: float) -> float:
        return POLL_S if self.idler is None else self.idler.poll_s(now)

    def _on_reply(self) -> None:
        """Lets the waiting calls ask the store, because the worker has seen an event, or acts on an eviction."""
        if self.idler is not None and self.idler.eviction is not None:
            # The timeout is running again, so nothing may wait for the store.
            self._poll_at = 0.0
            for loop in [loop for loop in self._ticks if not loop.is_closed()]:
                loop.call_soon_threadsafe(self._tick_now, loop)
            return
        self._recheck_at = self._poll_at = 0.0
        for call in self.parked.values():
            if call.recheck_at < math.inf and call.type is not StepType.STEP:
                call.recheck_at = 0.0
        self._release_due(0.0)

    def _tick_now(self, loop: asyncio.AbstractEventLoop) -> None:
        with self.lock:
            self._tick_soon(loop)

    def _quiet_s(self, now: float) -> float:
        if self._seen[0] != self._changes:
            self._seen, self._threads_idle_since = (self._changes, now), math.inf
        return now - self._seen[1]

    def _find_timeouts(self, now: float) -> None:
        timers = [timer for timer in self._activity(now).timers if isinstance(timer.handle, asyncio.Timeout)]
        for call in self._new_waits:
            if call.name in self.parked and not call.is_waking:
                call.timeouts = [timer for timer in timers if timer.task is call.task]
        self._new_waits.clear()

    def _decide(self, now: float) -> None:
        if self._new_waits:
            self._find_timeouts(now)
        if self.idler is not None and self.idler.is_timing_out:
            if (
                self.idler.eviction is not None
                and not self.idler.timers.are_paused
                and len(self.parked) == len(self.calls)
            ):
                # Without its sleep, the timeout would start again, and might never fire in a busy worker.
                activity = Activity(timers=[timer for timer in self._activity(now).timers if timer.is_active()])
                if not self._update_timeouts(activity, suspends=True):
                    self._suspend(self.idler.eviction)
            return
        name = self.turns.next()
        first = None if name is None else self.parked.get(name)
        if first is not None and first.is_ready and not self.turns.is_early(first.name):
            self._give_turn(first)
        elif len(self.parked) < len(self.calls) or not self._continue_if_idle(first, now):
            self._release_due(now)

    def _give_turn(self, first: Call) -> None:
        """Releases the call that holds the earliest turn, or gives that turn to a call with an earlier event."""
        if first.event is not None:
            if (earliest := self.events.earliest(self.release)) is None:
                return
            self.turns.exchange(first.name, earliest.name)
            first = earliest
        # A call that was refused a slot is not ready, and ends the run instead.
        if first.is_ready:
            first.is_next, first.event = True, None
            self.release(first)

    def _continue_if_idle(self, first: Call | None, now: float) -> bool:
        """With all calls parked, acts if the handler cannot continue by itself. Returns whether it has acted."""
        if (self.idler and self.idler.timers.are_paused) or any(call.is_waking for call in self.parked.values()):
            return False
        quiet_s, activity = max(self._quiet_s(now), 0.0), self._activity(now)
        if activity.work is not Work.BUSY and self._update_timeouts(activity, suspends=False):
            return True
        idler = self.idler = self.idler or Idler(
            self._services, self.lock, self.parked, self._step_threads, self._is_in_transaction, self._on_reply
        )
        idler.timers.unstored = self.timeouts.without_sleep(activity.timers) if self.timeouts else activity.timers
        if self.ending:
            # A run that is still idle here was refused a slot.
            self._suspend(None if idler.report is None else Evict(0.0))
            return True
        idler.since, idler.replays = min(idler.since, now), self._replays()
        if first is not None:
            return self._check_replay(idler, first, activity, now, is_quiet=quiet_s >= idle.QUIET_S[activity.work])
        if quiet_s >= idle.quiet_needed_s(activity.work, idler.replays):
            return self._end_run(idler, activity, now)
        if (eviction := idler.stay(activity, now)) is not None:
            self._suspend(eviction)
        return eviction is not None

    def _replays(self) -> int:
        is_new = self._has_new_outcome or any(call.stored is None for call in self.parked.values())
        if is_new or self.replay is None or self._services.runs_alone:
            return 0
        return self._services.job.lease.epoch - self.replay.last_epoch

    def _end_run(self, idler: Idler, activity: Activity, now: float) -> bool:
        """Suspends a run that seems to have nothing to do, unless it is likely to continue soon."""
        calls = self.parked.values()
        if timers := idler.timers.unstored:
            timer_s = min(timer.left_s for timer in timers)
            hold_s = self._services.hold_s(at_join=any(call.type is StepType.JOIN for call in calls))
            if timer_s <= hold_s and timer_s < min(call.due_at for call in calls) - now:
                self._services.progressed()
                if (eviction := idler.stay(activity, now)) is None:
                    return False
                if now - idler.since >= idle.HOLD_S:
                    # The handler keeps renewing the timeout, as a ticker does. Each tick would become a step.
                    self._suspend(eviction)
                    return True
        elif self.turns.received >= idle.LINGER_CALLS and idler.linger(activity, now):
            return False
        if not self._update_timeouts(activity, suspends=True):
            self._suspend(None if activity.work is Work.NONE else idler.evict(now))
        return True

    def _check_replay(self, idler: Idler, first: Call, activity: Activity, now: float, *, is_quiet: bool) -> bool:
        """Gives a handler that may be working more time than any earlier run has taken, before the replay goes on."""
        assert self.replay is not None, "a parked call has begun"
        if now - idler.since < idle.replay_patience_s(self.replay.longest_run_s):
            if is_quiet and self._continue_replay(first, activity):
                return True
            idler.stay(activity, now, must_stay=True)
            return False
        if first.is_ready or is_quiet or activity.timers:
            return self._continue_replay(first, Activity() if first.is_ready else activity)
        # It may be cancelled by a timeout that Rota cannot see. If that never fires, the job stalls.
        idler.resume(after_event=False)
        idler.since = -math.inf
        return False

    def _update_timeouts(self, activity: Activity, *, suspends: bool) -> bool:
        if self.timeouts is None:
            if not activity.timers or self.replay is None:
                return False
            self.timeouts = Timeouts(self.replay, self._sleep)
        created = self._services.created_tasks({timer.task.get_loop() for timer in activity.timers})
        changes = self.timeouts.update(activity.timers, self.parked.values(), created, suspends=suspends)
        for timer in activity.timers:
            if (name := self.timeouts.name_of(timer)) is not None:
                changes |= self._add_rival(name, self._waits_under(timer, activity))
        return changes

    def _waits_under(self, timer: Timer, activity: Activity) -> list[Call]:
        """Returns the parked waits that a timeout would cancel."""
        waits = [call for call in self.parked.values() if call.type is StepType.WAIT and call.cancellation is None]
        tasks = activity.cancelled_by(timer, self._tasks) if waits else set()
        return [call for call in waits if call.task in tasks]

    def _add_rival(self, sleep: str, waits: list[Call]) -> bool:
        """Releases the waits that have yet to store that this sleep cancels them. Returns whether there are any."""
        unaware = [call for call in waits if call.waiting and sleep not in (call.waiting.rivals or ())]
        unaware = [call for call in unaware if sleep not in call.timeout_sleeps]
        for call in unaware:
            call.timeout_sleeps += (sleep,)
            self.release(call)
        return bool(unaware)

    def _continue_replay(self, first: Call, activity: Activity) -> bool:
        """Acts when an idle handler has not made or cancelled the call that the stored order has next."""
        if first.is_ready and not self.turns.is_early(first.name):
            # The expected call was a timeout's sleep, which has just been skipped.
            return False
        timers = [one for one in activity.timers if not first.is_ready or not one.cancels or activity.awaits_branch]
        if timers:
            # In the first run, a timeout fired here. Firing one of several early could change their order.
            if len(activity.timers) == 1 and (not first.is_ready or not timers[0].cancels):
                timers[0].fire()
            self._services.progressed()
            return False
        if first.is_ready:
            self.turns.stop_expecting(first.name)
            self._give_turn(first)
        else:
            self.release(first, _still_awaited(first))
        return True

    def _activity(self, now: float) -> Activity:
        services, calls = self._services, self.calls.values()
        loops = {call.task.get_loop() for call in calls if call.task is not None}
        activity = Activity()
        if loops or self._task is not None:
            activity = task_activity(
                self._task,
                services.handler_coroutine(),
                handler_awaits=services.handler_awaits(),
                created=services.created_tasks(loops),
                callers=self._tasks,
                parked={call.task for call in calls if call.task is not None},
                has_parked_threads=any(call.blocking for call in calls),
            )
        if self.idler is not None:
            activity.timers = [self.idler.timers.after_pauses(timer) for timer in activity.timers]
        threads = {} if self._thread is None else started_threads(self._thread) | {self._thread: Work.BUSY}
        threads |= {thread.ident or 0: Work.BUSY for thread in self._threads if thread.is_alive()}
        parked_threads = {call.thread for call in calls}
        if self._threads or threads.keys() - parked_threads:
            work = thread_work(threads, ignored=parked_threads)
            self._threads_idle_since = math.inf if work is Work.BUSY else min(self._threads_idle_since, now)
            is_settled = now - self._threads_idle_since >= THREADS_IDLE_S
            activity.work = max(activity.work, work if is_settled else Work.BUSY)
        return activity

    def _release_due(self, now: float) -> None:
        """Lets the waiting calls ask the store."""
        if now < self._recheck_at:
            return
        waiting = [call for call in self.parked.values() if call.recheck_at < math.inf]
        if self._is_watched() and all(now < call.due_at for call in waiting):
            return
        for call in sorted(waiting, key=lambda call: call.due_at):
            if call.recheck_at <= now:
                self.release(call)
        self._recheck_at = min((call.recheck_at for call in self.parked.values()), default=math.inf)


def _still_awaited(call: Call) -> StepError:
    return StepError(
        f"An earlier run cancelled step {call.name!r} and went on without it, but this run waits for it. Decide such "
        f"things with ctx.first, timeout_s or the result of a step. To run it after all, {run_again()}"
    )
