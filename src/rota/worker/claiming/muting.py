"""Decides when a worker mutes the notifications of frequent kinds, and polls for these kinds instead. Pure.

PostgreSQL serialises the commits that send a notification, and wakes every listening connection for each of them. So
in a stream of jobs, one worker polls and no enqueue notifies. See docs/adr/0002-claims-and-wake-ups.md.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from math import inf
from typing import Final

WINDOW_S: Final = 1.0
"""The time over which notifications and jobs are counted."""
NOTIFICATIONS_MAX: Final = 100
"""This many notifications in a window start the muting. At 10 ms per commit, they would always hold their lock."""
DELIVERIES_MAX: Final = 1000
"""So does this product of notifications and idle workers."""
NOTIFICATIONS_MIN: Final = 10
"""Fewer notifications in a window never start it, however large the fleet is."""
KIND_MIN: Final = 3
"""A kind with fewer notifications in the window is not muted, because each muted kind adds to the cost of a claim."""
BYSTANDER_FACTOR: Final = 1.5
"""A worker that gets none of the jobs needs this many times the notifications, so that one with free slots is first."""
KEEP_SHARE: Final = 0.6
"""The muting ends when the rate of jobs falls below this share of the rate that starts it."""
MUTE_S: Final = 3.0
"""How long a muting lasts, and so how long the other workers depend on their regular polls if this one is killed."""
PAUSE_MIN_S: Final = 0.002
PAUSE_MAX_S: Final = 0.01
"""The bounds of the pause between polls, which is half of the mean interval between jobs."""
LINGER_PAUSE_S: Final = 0.1
"""The pause between polls for kinds that were muted, while a transaction that skipped its notification may be open."""


@dataclass(slots=True)
class Muting:
    """The kinds that one worker has muted, and the counts that decide about them.

    Attributes:
        workers: The number of idle workers, including this one.
        muted: The muted kinds.
        pause_s: The pause between polls for them.
        claimed: How many jobs of each kind the worker has claimed in this window. The planner adds to it.
    """

    workers: int = 1
    muted: frozenset[str] = frozenset()
    pause_s: float = PAUSE_MAX_S
    claimed: Counter[str] = field(default_factory=Counter)
    _expires_at: dict[str, float] = field(default_factory=dict)
    """For each kind that is polled for, when the last enqueue can skip its notification."""
    _since: float = -inf
    _notified: Counter[str] = field(default_factory=Counter)
    _lingered_at: float = -inf

    @property
    def polled(self) -> Collection[str]:
        """The kinds that are muted, and those that linger: they may have uncommitted jobs without a notification."""
        return self._expires_at.keys()

    def notified(self, kind: str, *, now: float) -> None:
        """Counts a notification."""
        if not self.polled and now - self._since >= WINDOW_S:
            self._start_window(now)
        if kind not in self.muted:
            self._notified[kind] += 1

    def is_review_due(self, now: float) -> bool:
        """Returns whether the window is over, or has enough notifications to mute more kinds."""
        if self.polled and now - self._since >= WINDOW_S:
            return True
        return self._notified.total() >= self._threshold and bool(self._frequent())

    def review(self, *, now: float) -> frozenset[str] | None:
        """Starts a new window. Returns the kinds to mute from now on, or None if the stored muting can stay."""
        elapsed_s, new = now - self._since, self._frequent()
        kept = {kind for kind in self.muted if self.claimed[kind] or elapsed_s < WINDOW_S}
        jobs = sum(self.claimed[kind] for kind in kept) + sum(self._notified[kind] for kind in new)
        is_stream = self._notified.total() >= self._threshold or (
            bool(kept) and jobs >= KEEP_SHARE * self._threshold * elapsed_s
        )
        wanted = frozenset(kept | new if is_stream else ())
        self.pause_s = min(max(elapsed_s / max(1, 2 * jobs), PAUSE_MIN_S), PAUSE_MAX_S)
        self._start_window(now)
        if wanted == self.muted and all(self._expires_at[kind] - now > MUTE_S / 2 for kind in wanted):
            return None
        return wanted

    def record(self, asked: Collection[str], granted: Collection[str], *, now: float) -> None:
        """Records the end of a request to mute. If it failed, `granted` is all that it may have muted."""
        self.muted = frozenset(granted).intersection(asked)
        self._expires_at.update(dict.fromkeys(granted, now + MUTE_S))

    def expired(self, *, now: float) -> list[str]:
        """Returns the lingering kinds for which no further enqueue can skip its notification."""
        return [kind for kind, at in self._expires_at.items() if at <= now and kind not in self.muted]

    def forget(self, kinds: Collection[str]) -> None:
        """Ends the polling for lingering kinds."""
        for kind in kinds:
            del self._expires_at[kind]

    def next_poll(self, *, now: float) -> Collection[str]:
        """Returns the kinds to poll for now."""
        kinds: Collection[str] = self.muted
        if not kinds or now - self._lingered_at >= LINGER_PAUSE_S:
            kinds, self._lingered_at = list(self.polled), now
        return kinds

    @property
    def _threshold(self) -> float:
        return min(NOTIFICATIONS_MAX, max(NOTIFICATIONS_MIN, DELIVERIES_MAX / self.workers))

    def _frequent(self) -> set[str]:
        all_full = self._notified.total() >= BYSTANDER_FACTOR * self._threshold
        return {kind for kind, n in self._notified.items() if n >= KIND_MIN and (all_full or self.claimed[kind])}

    def _start_window(self, now: float) -> None:
        self._since = now
        self._notified.clear()
        self.claimed.clear()
