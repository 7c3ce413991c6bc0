"""Holds back the short `asyncio` timeouts of an idle run while it waits for a slot.

Otherwise an outcome that has come in time would lose against them, or the handler would continue without a slot.
"""

import asyncio
from collections.abc import Callable, Collection
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Final

from rota.steps.idle import HOLD_S, Evict
from rota.steps.io.call import Call
from rota.steps.io.task_activity import Timer

LEAD_S: Final = 0.005
"""How long before a timeout the run asks for a slot. uvloop rounds its timers to milliseconds."""
SUSPENSION_S: Final = 2.0
"""The extra time for the timeouts of a run that gets no slot, in which it is suspended."""


class SlotTimers:
    """The timeouts of one run. Only those of the caller's event loop are affected.

    Attributes:
        unstored: Those for which no sleep stands. A sleep waits for a slot like any call.
    """

    def __init__(self) -> None:
        self.unstored: list[Timer] = []
        self._paused: list[Timer] = []
        self._moved: dict[tuple[int, float], Timer] = {}
        """The timeouts after a pause, by the key with which they are found."""
        self._alarm_calls: set[Call] = set()

    @property
    def are_paused(self) -> bool:
        """Whether any is stopped. A suspension would not find it, so the job would wait without a timeout."""
        return any(not timer.task.done() for timer in self._paused)

    def after_pauses(self, found: Timer) -> Timer:
        """Returns a timeout with its first key and its current timer."""
        moved = self._moved.get(found.key, found)
        return moved._replace(left_s=found.left_s + moved.when - found.when)

    def set_alarms(self, calls: Collection[Call], callback: Callable[[Timer], None]) -> None:
        """Calls back just before a timeout wakes a task that is outside the calls, which cannot hold it back.

        That happens once for the same calls, or a loop that polls them would keep taking a slot.
        """
        if self._alarm_calls != set(calls):
            self._alarm_calls, callers = set(calls), {call.task for call in calls}
            for timer in self._pending():
                if timer.task in callers:
                    continue
                if timer.left_s <= LEAD_S:
                    # The event loop may already have taken the timeout, which would then precede any new timer.
                    callback(timer)
                else:
                    timer.task.get_loop().call_at(timer.when - LEAD_S, callback, timer)

    def pause_until(self, slot: Future[Evict | None]) -> None:
        """Stops the timeouts until the worker has replied to the request for a slot."""
        for timer in self._pending():
            if isinstance(timer.handle, asyncio.Timeout):
                timer.handle.reschedule(None)
            elif timer.waiter is not None:
                timer.handle.cancel()
            left_s = timer.when - timer.task.get_loop().time()
            self._paused.append(timer)
            asyncio.wrap_future(slot).add_done_callback(partial(self._continue, timer, left_s))

    def _pending(self) -> list[Timer]:
        timers = [timer for timer in self.unstored if timer.task.get_loop() is asyncio._get_running_loop()]
        return [timer for timer in timers if timer.left_s <= HOLD_S and timer.is_active()]

    def _continue(self, timer: Timer, left_s: float, slot: asyncio.Future[Evict | None]) -> None:
        self._paused.remove(timer)
        loop, waiter = slot.get_loop(), timer.waiter
        when = loop.time() + left_s + (0 if slot.result() is None else SUSPENSION_S)
        if isinstance(timer.handle, asyncio.Timeout):
            with suppress(RuntimeError):  # The task has left the block.
                timer.handle.reschedule(timer.handle.when() or when)
            self._moved[id(timer.handle), when] = timer._replace(when=when)
        elif waiter is not None:
            # The timer of `wait` or `wait_for` cannot be rescheduled.
            handle = loop.call_at(when, lambda: waiter.done() or waiter.set_result(None))
            waiter.add_done_callback(lambda _: handle.cancel())
            self._moved[timer.key] = timer._replace(handle=handle, when=when)
