"""What a worker knows about the due jobs of each kind. Pure.

One number says whether a claim is worth sending: the highest priority that a due job of the kind may have. Any hint of
a new job removes that bound, and only the reply to a claim lowers it.
"""

from collections.abc import Collection, Hashable, Iterable, Mapping
from math import inf
from typing import Final

from rota.queue.job import ClaimRequest

REST_FACTOR: Final = 4
"""If a claim finds only chunks that wait, new jobs cause no further claim for this many times its duration."""
REST_S_MAX: Final = 0.25


class DueJobs:
    """One worker's view of the queue.

    Attributes:
        highest: The highest priority that a due job may have, or `inf`. A kind without due jobs has no entry.
        next_recheck_at: When `recheck` has to be called.
    """

    def __init__(self, kinds: Iterable[str]) -> None:
        self.highest: dict[str, float] = dict.fromkeys(kinds, inf)
        self.next_recheck_at = inf
        self._rechecks: dict[tuple[str, Hashable], float] = {}
        self._rests_until: dict[str, float] = {}
        self._during_claim: set[str] | None = None
        """The hints that the claim in flight may not reflect."""

    def may_fill(self, request: ClaimRequest) -> bool:
        """Returns whether a request may get a job."""
        return request.kind in self.highest and (request.lowest is None or request.lowest <= self.highest[request.kind])

    def mark(self, kinds: Collection[str]) -> None:
        """Records that these kinds may have due jobs of any priority."""
        self.highest.update(dict.fromkeys(kinds, inf))
        if self._during_claim is not None:
            self._during_claim.update(kinds)

    def mark_at(self, at: float, kind: str, reason: Hashable) -> None:
        """Marks a kind later, unless that is already planned for the same reason."""
        self.next_recheck_at = min(self.next_recheck_at, self._rechecks.setdefault((kind, reason), at))

    def ripens(self, kind: str, *, in_s: float, wasted_s: float, now: float) -> None:
        """Marks a chunk task when its first waiting chunk may start. This replaces the time of an earlier claim."""
        self._rechecks.pop((kind, "chunk"), None)
        self.mark_at(now + in_s, kind, "chunk")
        self._rests_until[kind] = now + min(REST_FACTOR * wasted_s, REST_S_MAX)

    def put_off(self, kinds: Iterable[str], *, now: float) -> list[str]:
        """Marks those of these kinds later whose claims rest, and returns the others."""
        others = []
        for kind in kinds:
            if kind in self._rests_until and now < self._rests_until[kind]:
                self.mark_at(self._rests_until[kind], kind, "rest")
            else:
                others.append(kind)
        return others

    def recheck(self, now: float) -> None:
        """Marks the kinds whose time has come."""
        self.mark([kind for (kind, _), at in self._rechecks.items() if at <= now])
        self._rechecks = {key: at for key, at in self._rechecks.items() if at > now}
        self.next_recheck_at = min(self._rechecks.values(), default=inf)

    def begin_claim(self) -> None:
        """Keeps the hints from now on for `end_claim`, so that the claim's reply cannot erase them."""
        self._during_claim = set()

    def record(self, request: ClaimRequest, *, got: int, highest: float | None, now: float) -> None:
        """Records how many jobs a request got, and the highest priority that it may have left, if any."""
        kind = request.kind
        if highest is None:
            self.highest.pop(kind, None)
        else:
            self.highest[kind] = highest
        if got and (rate := request.limits.rate) is not None:
            # The next poll could come a whole window after these starts have left it.
            self.mark_at(now + rate.counted_s, kind, rate)
            if got < request.free:
                self.mark_at(now + rate.slice_s, kind, (rate, "slice"))

    def record_priorities(self, priorities: Mapping[str, float]) -> None:
        """Records the priorities of the first jobs that a claim has seen."""
        self.highest.update(priorities)

    def end_claim(self) -> None:
        """Applies the hints that arrived since `begin_claim`."""
        self.highest.update(dict.fromkeys(sorted(self._during_claim or ()), inf))
        self._during_claim = None
