"""The base class for running a pure state machine on the event loop: an event queue and a timer."""

import asyncio
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from math import inf

from rota.io import timeouts


class Driver[EventT](ABC):
    """Feeds events to a state machine one at a time, and wakes it at its next deadline.

    Executing a command can cause another event at once, for example when a send fails. That event is queued until
    all commands of the current event have run. The state machine is therefore never re-entered, and the call stack
    does not grow with a chain of events.

    The timer also detects pauses of this process (see `rota.io.timeouts`). After one, a subclass should let no peer
    time out before `_caught_up_at`, because the peer's data may still be in a buffer.

    Args:
        clock: The monotonic clock, in seconds, to which the times given to `_set_timer` refer.
        catch_up_s: The time for reading buffered data after a pause.
    """

    def __init__(self, clock: Callable[[], float], *, catch_up_s: float = timeouts.CATCH_UP_S) -> None:
        self._catch_up_s = catch_up_s
        self._clock = clock
        self._events: deque[EventT] = deque()
        self._handling = False
        self._timer: asyncio.TimerHandle | None = None
        # Stored here because uvloop's handle for a time in the past has no `when()`.
        self._timer_at = inf
        self._fires_at = inf  # on the event loop's clock
        self._caught_up_at = -inf
        self._catch_ups = 0

    def post(self, event: EventT) -> None:
        """Handles an event and those that it causes. If another event is being handled, only queues it."""
        self._events.append(event)
        if self._handling:
            return
        self._handling = True
        try:
            while self._events:
                self._handle(self._events.popleft())
        finally:
            self._handling = False

    @abstractmethod
    def _handle(self, event: EventT) -> None:
        """Passes an event to the state machine, executes the resulting commands and sets the timer."""

    @abstractmethod
    def _on_timer(self) -> None:
        """Called when the timer fires. It may fire before anything is due."""

    def _set_timer(self, at: float) -> None:
        """Makes the timer fire no later than `at`.

        A timer that is set for an earlier time is kept. Letting it fire early is cheaper than replacing it after
        every event.
        """
        if at < self._timer_at:
            if self._timer is not None:
                self._timer.cancel()
            loop, now = asyncio.get_running_loop(), self._clock()
            delay_s = min(max(0.0, at - now), timeouts.STEP_S)
            self._timer = loop.call_later(delay_s, self._fire)
            self._timer_at, self._fires_at = min(at, now + delay_s), loop.time() + delay_s

    def _stop_timer(self) -> None:
        """Cancels the timer permanently: later calls of `_set_timer` have no effect."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._timer_at = None, -inf

    def _fire(self) -> None:
        self._timer, self._timer_at = None, inf
        paused = asyncio.get_running_loop().time() > self._fires_at + timeouts.LATE_S
        if paused and self._catch_ups < timeouts.CATCH_UPS_MAX:
            self._catch_ups += 1
            self._caught_up_at = self._clock() + self._catch_up_s
        elif not paused and self._clock() >= self._caught_up_at:
            self._catch_ups = 0
        self._on_timer()
