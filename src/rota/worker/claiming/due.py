"""What a worker knows about the due jobs of each kind. Pure.

One number says whether a claim is worth sending: the highest priority that a due job of the kind may have. Any hint of
a new job removes that bound, and only the reply to a claim lowers it.
"""

from collections.abc import Collection, Hashable, Iterable, Mapping
from math import inf

from rota.queue.job import ClaimRequest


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

    def recheck(self, now: float) -> None:
        """Marks the kinds whose time has come."""
        self.mark([kind for (kind, _), at in self._rechecks.items() if at <= now])
        self._rechecks = {key: at for key, at in self._rechecks.items() if at > now}
        self.next_recheck_at = min(self._rechecks.values(), default=inf)

    def begin_claim(self) -> None:
        """Keeps the hints from now on for `end_claim`, so that the claim's reply cannot erase them."""
        self._during_claim = set()

    def record(self, kind: str, highest: float | None) -> None:
        """Records the highest priority that a claim may have left of a kind, if any."""
        if highest is None:
            self.highest.pop(kind, None)
        else:
            self.highest[kind] = highest

    def record_priorities(self, priorities: Mapping[str, float]) -> None:
        """Records the priorities of the first jobs that a claim has seen."""
        self.highest.update(priorities)

    def end_claim(self) -> None:
        """Applies the hints that arrived since `begin_claim`."""
        self.highest.update(dict.fromkeys(sorted(self._during_claim or ()), inf))
        self._during_claim = None
