"""What a worker knows about the due jobs of each kind. Pure.

One number says whether a claim is worth sending: the highest priority that a due job of the kind may have. Any hint of
a new job removes that bound, and only the reply to a claim lowers it.
"""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass
from math import inf
from random import Random
from typing import Final

from rota.queue.job import ClaimRequest

BACKOFF_STEP_S: Final = 0.01
"""What each notification whose job another worker got adds to the interval before the next such claim."""
BACKOFF_MAX_S: Final = 0.1
"""The longest interval, and so the most that it adds to the wait of a job."""
EARLY_MAX: Final = 10
"""The most jobs that are remembered as claimed before their notifications. A bulk enqueue sends only one for all."""


@dataclass(slots=True)
class _Contention:
    unmatched: int = 0
    """Notifications minus claimed jobs. It is negative if a claim took jobs whose notifications are still to come."""
    interval_s: float = 0.0
    not_before: float = -inf


class DueJobs:
    """One worker's view of the queue.

    Attributes:
        highest: The highest priority that a due job may have, or `inf`. A kind without due jobs has no entry.
        next_recheck_at: When `recheck` has to be called.
    """

    def __init__(self, kinds: Iterable[str], random: Random) -> None:
        self.highest: dict[str, float] = dict.fromkeys(kinds, inf)
        self.next_recheck_at = inf
        self._random = random
        self._contention: defaultdict[str, _Contention] = defaultdict(_Contention)
        self._rechecks: dict[tuple[str, Hashable], float] = {}
        self._during_claim: dict[str, int] | None = None
        """The hints that the claim in flight may not reflect: the number of notifications, or 0 for other hints."""

    def may_fill(self, request: ClaimRequest) -> bool:
        """Returns whether a request may get a job."""
        return request.kind in self.highest and (request.lowest is None or request.lowest <= self.highest[request.kind])

    def mark(self, kinds: Collection[str]) -> None:
        """Records that these kinds may have due jobs of any priority."""
        self.highest.update(dict.fromkeys(kinds, inf))
        if self._during_claim is not None:
            self._during_claim.update(dict.fromkeys(kinds, 0))

    def mark_at(self, at: float, kind: str, reason: Hashable) -> None:
        """Marks a kind later, unless that is already planned for the same reason."""
        self.next_recheck_at = min(self.next_recheck_at, self._rechecks.setdefault((kind, reason), at))

    def recheck(self, now: float) -> None:
        """Marks the kinds whose time has come."""
        self.mark([kind for (kind, _), at in self._rechecks.items() if at <= now])
        self._rechecks = {key: at for key, at in self._rechecks.items() if at > now}
        self.next_recheck_at = min(self._rechecks.values(), default=inf)

    def notified(self, kind: str, *, now: float, count: int = 1) -> None:
        """Marks a kind, but later if others keep getting its jobs. Else a job would cost a claim per idle worker."""
        if self._during_claim is not None:
            if self._during_claim.get(kind) != 0:
                self._during_claim[kind] = self._during_claim.get(kind, 0) + count
            return
        state = self._contention[kind]
        state.unmatched += count
        if now < state.not_before:
            self.mark_at(state.not_before, kind, "backoff")
        else:
            self.mark([kind])

    def begin_claim(self) -> None:
        """Keeps the hints from now on for `end_claim`, so that the claim's reply cannot erase them."""
        self._during_claim = {}

    def record(self, kind: str, *, got: int, highest: float | None, now: float) -> None:
        """Records how many jobs of a kind a claim got, and the highest priority that it may have left, if any."""
        if highest is None:
            self.highest.pop(kind, None)
        else:
            self.highest[kind] = highest
        state = self._contention[kind]
        if got:
            state.interval_s, state.not_before = state.interval_s / 2, -inf
        elif state.unmatched > 0:
            state.interval_s = min(state.interval_s + BACKOFF_STEP_S, BACKOFF_MAX_S)
            state.not_before = now + state.interval_s * self._random.uniform(0.5, 1)
        state.unmatched = max(-EARLY_MAX, min(0, state.unmatched - got))

    def record_priorities(self, priorities: Mapping[str, float]) -> None:
        """Records the priorities of the first jobs that a claim has seen."""
        self.highest.update(priorities)

    def end_claim(self, now: float) -> None:
        """Applies the hints that arrived since `begin_claim`."""
        hints, self._during_claim = self._during_claim or {}, None
        for kind, count in hints.items():
            if count:
                self.notified(kind, now=now, count=count)
            else:
                self.highest[kind] = inf
