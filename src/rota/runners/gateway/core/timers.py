"""A heap of deadlines, each under a key.

A deadline can be set repeatedly. Moving it later is free: the earlier one fires, and its owner checks and sets it
again.
"""

import heapq
from collections.abc import Hashable
from dataclasses import dataclass, field


@dataclass(slots=True)
class Timers[K: Hashable]:
    """Holds at most one deadline per key."""

    _at: dict[K, float] = field(default_factory=dict)
    _heap: list[tuple[float, int, K]] = field(default_factory=list)
    _count: int = 0

    def set(self, key: K, at: float) -> None:
        """Makes the key fire no later than `at`. An existing earlier deadline is kept."""
        current = self._at.get(key)
        if current is not None and current <= at:
            return
        self._at[key] = at
        self._count += 1
        heapq.heappush(self._heap, (at, self._count, key))

    def drop(self, key: K) -> None:
        """Cancels the key's deadline."""
        self._at.pop(key, None)

    def next_at(self) -> float | None:
        """Returns the earliest deadline, or None if there is none."""
        while self._heap and self._at.get(self._heap[0][2]) != self._heap[0][0]:
            heapq.heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def due(self, now: float) -> list[K]:
        """Removes and returns the keys that are due, earliest first."""
        keys: list[K] = []
        while (at := self.next_at()) is not None and at <= now:
            key = heapq.heappop(self._heap)[2]
            del self._at[key]
            keys.append(key)
        return keys
