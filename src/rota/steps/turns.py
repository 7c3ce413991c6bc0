"""The order in which a handler receives the outcomes of its step calls.

With concurrent calls, that order decides what the handler does: which call wins a race, or what `as_completed` yields
next. Each outcome therefore has a number, its *turn*, which is stored with it. So has the cancellation of a call.
Every run receives them one at a time, by turn, and each only after it has made the calls that preceded it.
"""

import heapq
from collections.abc import Iterable

from rota.queue.steps import Step, StepState
from rota.steps.events import Event, event_of


def has_turn(step: Step | None) -> bool:
    """Returns whether the outcome or the abandonment of a step is stored with its turn."""
    # A manual retry leaves the old turn on the step that it reopens.
    return step is not None and step.turn is not None and (step.abandoned or step.state is not StepState.WAITING)


class Turns:
    """The turns of one run, given the stored steps. A call *holds* its turn until the handler has received it.

    Attributes:
        received: The last turn that the handler has received.
    """

    def __init__(self, steps: Iterable[Step]) -> None:
        self.received = 0
        self._stored: dict[str, int] = {}
        self._expected: dict[str, int] = {}
        """The stored calls that this run has yet to make, each with the turn that preceded it."""
        ready: list[tuple[Event, str]] = []
        for step in steps:
            if has_turn(step):
                self._stored[step.name] = step.turn or 0
            elif (event := event_of(step)) is not None:
                ready.append((event, step.name))
            if step.after_turn is not None:
                self._expected[step.name] = step.after_turn
        self._acted_on = max(self._expected.values(), default=0)
        self._replayed = self._last = max(self._stored.values(), default=0)
        # What happened while the job was suspended follows by time, and so do the unordered steps.
        for _, name in sorted(ready):
            self._expected.setdefault(name, self._last)
            self._stored[name] = self._last = self._last + 1
        self._held: dict[str, int] = {}
        self._held_heap: list[tuple[int, str]] = []
        self._expected_heap = sorted((turn, name) for name, turn in self._expected.items())

    @property
    def is_replaying(self) -> bool:
        """Whether the run has yet to make a call, or to receive an outcome, that an earlier run has stored."""
        return bool(self._expected) or self.received < self._replayed

    def may_have_lost(self, step: Step) -> bool:
        """Returns whether a step with a turn may have lost a race in a run that ended before it could store that.

        That is so if another outcome has come first, and no stored call has followed this one.
        """
        return self.received > (step.after_turn or 0) and not self.is_acted_on(step)

    def is_acted_on(self, step: Step) -> bool:
        """Returns whether a stored call has followed the turn of a step."""
        return self._acted_on >= (step.turn or 0)

    def begin(self, name: str) -> None:
        """Records that the handler has made a call."""
        self._expected.pop(name, None)
        if (turn := self._stored.pop(name, None)) is not None:
            self._hold(name, turn)

    def take(self, name: str, *, at_once: bool = False) -> int:
        """Returns the turn that a call holds, or gives it the last one. With `at_once`, it precedes all others."""
        if name not in self._held:
            self._last += not at_once
            self._hold(name, self.received if at_once else self._last)
        return self._held[name]

    def take_again(self, name: str, turn: int) -> None:
        """Gives a call the turn that it had before its record was rolled back."""
        self._hold(name, turn)

    def exchange(self, name: str, other: str) -> None:
        """Exchanges the turns of two calls, neither of which is stored."""
        turn, other_turn = self._held[name], self._held[other]
        self._hold(name, other_turn)
        self._hold(other, turn)

    def held(self, name: str) -> int | None:
        """Returns the turn that a call holds, if any."""
        return self._held.get(name)

    def drop(self, name: str) -> None:
        """Records that a call has no outcome yet."""
        self._held.pop(name, None)

    def receive(self, name: str) -> None:
        """Records that the handler has received the outcome of a call."""
        self.received = max(self.received, self._held.pop(name))
        if not self._held:
            self._held_heap.clear()

    def next(self) -> str | None:
        """Returns the call that holds the earliest turn."""
        return _first(self._held_heap, self._held)

    def is_early(self, name: str) -> bool:
        """Returns whether the handler has yet to make a call that preceded the turn of this one."""
        expected = _first(self._expected_heap, self._expected) if self._expected else None
        return expected is not None and self._expected[expected] < self._held[name]

    def stop_expecting(self, name: str) -> None:
        """Forgets the calls that preceded the turn of this one. Use it when changed code does not make them."""
        while self.is_early(name):
            del self._expected[self._expected_heap[0][1]]

    def _hold(self, name: str, turn: int) -> None:
        self._held[name] = turn
        heapq.heappush(self._held_heap, (turn, name))


def _first(heap: list[tuple[int, str]], current: dict[str, int]) -> str | None:
    """Returns the first name in a heap, after removing the entries that are not in `current`."""
    while heap and current.get(heap[0][1]) != heap[0][0]:
        heapq.heappop(heap)
    return heap[0][1] if heap else None
