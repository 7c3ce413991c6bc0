"""Lets one claim query stand in for many equivalent runners.

When thousands of runners connect at once, one claim that finds nothing answers for all equivalent runners. They wait
for its result, and an empty result is cached briefly. Any event that may have made work available clears the cache.
"""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from rota.runners.messages import Capabilities

EMPTY_CACHE_S: Final = 1.0
"""How long an empty result is cached: until the next poll for queued jobs."""
EMPTY_CACHE_MAX: Final = 4096
"""The most groups in the cache."""

RunnerGroup = tuple[str, str | None, Capabilities]
"""Identifies runners whose claims are equivalent: their kind, organisation and capabilities."""


@dataclass(slots=True)
class ClaimCoalescer:
    """Tracks each group's claim in flight, the connections that wait for it, and recent empty results.

    Attributes:
        generation: Counts the events that may have made work available.
        demands: Counts the `Demand` events.
    """

    generation: int = 0
    demands: int = 0
    _empty_until: dict[RunnerGroup, float] = field(default_factory=dict)
    _followers: dict[RunnerGroup, dict[int, None]] = field(default_factory=dict)
    _leaders: dict[int, RunnerGroup] = field(default_factory=dict)

    def invalidate(self) -> None:
        """Clears the cached empty results, because work may have become available."""
        self.generation += 1
        self._empty_until.clear()

    def is_empty(self, group: RunnerGroup, now: float) -> bool:
        """Returns whether a claim for this group recently found nothing."""
        return now < self._empty_until.get(group, 0.0)

    def note_empty(self, group: RunnerGroup, now: float) -> None:
        """Caches that no job is queued for this group."""
        if len(self._empty_until) >= EMPTY_CACHE_MAX:
            self._empty_until.clear()
        self._empty_until[group] = now + EMPTY_CACHE_S

    def join(self, group: RunnerGroup, numbers: Iterable[int]) -> bool:
        """Makes these connections wait for the group's claim in flight. Returns False if there is none."""
        followers = self._followers.get(group)
        if followers is None:
            return False
        followers.update(dict.fromkeys(numbers))
        return True

    def lead(self, group: RunnerGroup, number: int) -> None:
        """Records that this connection claims on behalf of its group."""
        self._followers[group] = {}
        self._leaders[number] = group

    def finish(self, number: int) -> tuple[RunnerGroup, deque[int]] | None:
        """Ends a claim. Returns its group and the waiting connections, or None if it was not on behalf of a group."""
        group = self._leaders.pop(number, None)
        return None if group is None else (group, deque(self._followers.pop(group)))
