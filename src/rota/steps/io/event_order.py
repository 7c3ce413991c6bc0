"""Gives the earliest turn among concurrent sleeps, waits, receives and joins to the one whose event came first.

Such a call stores its outcome at once, but its turn only when that has come. Until then, the calls can exchange their
turns. The choice is made again for each turn, because the handler's next call may find an older event.
"""

import heapq
from collections.abc import Callable, Mapping

from rota.steps.events import EVENT_TYPES, Event, may_precede
from rota.steps.io.call import Call


class EventOrder:
    """The calls of one run that have an event and no stored turn. `Scheduler` documents the arguments."""

    def __init__(self, calls: Mapping[str, Call], parked: Mapping[str, Call]) -> None:
        self._calls = calls
        self._parked = parked
        self._heap: list[tuple[Event, str]] = []

    def add(self, call: Call, event: Event) -> None:
        """Records the event of a call that holds a turn."""
        call.event = event
        heapq.heappush(self._heap, (event, call.name))

    def earliest(self, release: Callable[[Call], None]) -> Call | None:
        """Returns the call with the earliest event, or None while another call may still find an earlier one.

        It releases the waiting calls that must query the store again to rule that out.
        """
        busy = (self._calls[name] for name in self._calls.keys() - self._parked.keys())
        if any(call.type in EVENT_TYPES and not call.is_abandoned for call in busy):
            return None
        while (first := self._calls.get(self._heap[0][1])) is None or first.event is None:
            heapq.heappop(self._heap)
        if first.is_waking:
            return None
        if not first.is_compared and (outdated := self._compare()):
            for call in outdated:
                release(call)
            return None
        return first

    def _compare(self) -> list[Call]:
        """Marks all events as compared, and returns the waiting calls that may have missed an earlier one."""
        events = []
        for call in self._parked.values():
            if call.event is not None and not call.is_compared:
                call.is_compared = True
                events.append(call.event)
        latest = max(events)
        return [call for call in self._parked.values() if call.waiting and may_precede(call.waiting, latest)]
