"""Decides for which kinds a worker wants notifications. Pure.

It wants them for all but the busy kinds, which it keeps claiming anyway. That spares their producers a NOTIFY. Its
row also shows its load, so that a notification can name a worker with a free slot.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Final

from rota.worker.claiming.capacity import Slots
from rota.worker.claiming.events import Subscribe

SUBSCRIPTION_S: Final = 30.0
"""How long a subscription lasts. It is renewed halfway."""
BUSY_S: Final = 0.25
"""A kind is busy once its claims have come back full for this long."""
LOAD_AFTER_S: Final = 0.05
"""The row follows a change of the load after this long, so a short job costs no write."""


@dataclass(slots=True)
class Subscription:
    """One worker's row in `rota.waiting`.

    Attributes:
        full_since: The kinds whose last claims came back full, with the time of the first.
        renew_at: When the row has to be written again.
        review_at: When to compare the row with the load.
        row: What is stored.
    """

    full_since: dict[str, float] = field(default_factory=dict)
    renew_at: float = -inf
    review_at: float = inf
    row: Subscribe = field(default_factory=lambda: Subscribe(frozenset()))
    _busy: set[str] = field(default_factory=set)
    _changed: bool = False

    def record_full(self, kinds: Collection[str], *, now: float) -> None:
        """Records that a claim has filled the slots of these kinds."""
        if not self._busy.issuperset(kinds):
            for kind in kinds:
                if now - self.full_since.setdefault(kind, now) > BUSY_S and kind not in self._busy:
                    self._busy.add(kind)
                    self._changed = True

    def need(self, kinds: Iterable[str]) -> None:
        """Records that the worker would not find new jobs of these kinds without a notification."""
        for kind in kinds:
            self.full_since.pop(kind, None)
            self._busy.discard(kind)
            self._changed |= kind not in self.row.kinds

    def outdated(self) -> None:
        """Records that the worker's queues may have changed."""
        self._changed = True

    def review_soon(self, now: float) -> None:
        """Records that the worker may have more or fewer free slots."""
        if self.review_at == inf and self.row.kinds:
            self.review_at = now + LOAD_AFTER_S

    def jobs_ended(self, slots: Slots, *, now: float) -> None:
        """Records the end of runs."""
        if not (self.row.has_jobs or self.row.no_slot):
            if not any(slots.running.values()):
                # A series of short jobs must not count as one long job.
                self.review_at = inf
        elif slots.budget.spare and self.row.kinds and not any(slots.running.values()):
            # Until the row shows it, other workers could prefetch this one's next jobs.
            self.review_at = now
        else:
            self.review_soon(now)

    def wanted(self, slots: Slots, *, now: float) -> Subscribe | None:
        """Returns the row to store, or None if it can stay."""
        must_write = self._changed or now >= self.renew_at
        if not must_write and now < self.review_at:
            return None
        self._changed, self.review_at = False, inf
        kinds = frozenset(slots.kinds) - self._busy
        row = Subscribe(kinds, frozenset(filter(slots.is_full, kinds)), any(slots.running.values()))
        return row if must_write or row != self.row else None

    def stored(self, row: Subscribe, *, sent_at: float, now: float) -> frozenset[str]:
        """Records the written row. Returns the kinds whose notifications may have been missed until then."""
        missed = row.kinds if now > self.renew_at + SUBSCRIPTION_S / 2 else row.kinds - self.row.kinds
        self.row, self.renew_at = row, sent_at + SUBSCRIPTION_S / 2 if row.kinds else inf
        if row.has_jobs:
            self.review_soon(now)  # They may have ended meanwhile.
        return missed

    def lost(self) -> None:
        """Records that the content of the row is unknown."""
        self.renew_at = -inf
