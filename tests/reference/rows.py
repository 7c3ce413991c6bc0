"""The table `waiting`, which decides whether an enqueue notifies the workers."""

from collections.abc import Callable, Collection, Sequence
from datetime import datetime
from random import Random

from rota.model.ids import Holder
from rota.queue.memory.rows import MemoryRows, after


class ReferenceRows(MemoryRows):
    """Adds the idle workers and their notifications."""

    def __init__(self, *, clock: Callable[[], datetime], random: Random) -> None:
        super().__init__(clock=clock, random=random)
        self._waiting: dict[Holder, tuple[frozenset[str], datetime]] = {}
        self._muted: dict[Holder, tuple[frozenset[str], datetime]] = {}

    def wait(self, holder: Holder, *, kinds: Sequence[str], seconds: float) -> int:
        """Registers an idle worker, so that enqueueing one of `kinds` adds a notice. Returns the number of them."""
        self._waiting[holder] = (frozenset(kinds), after(self._clock(), seconds))
        return sum(other == holder or until > self._clock() for other, (_, until) in self._waiting.items())

    def mute(self, holder: Holder, *, kinds: Collection[str], seconds: float) -> set[str]:
        """Sets the kinds that a registered worker polls for, which add no notice. Returns those that it has got."""
        if holder not in self._waiting or self._waiting[holder][1] <= self._clock():
            return set()
        granted = set(kinds) - self._kinds_in(self._muted, without=holder)
        self._muted[holder] = (frozenset(granted), after(self._clock(), seconds))
        return granted

    def needs_polling(self, holder: Holder, *, kinds: Collection[str]) -> set[str]:
        """Returns no kind, because this store has no open transactions."""
        return set()

    def relay(self, holder: Holder, *, kinds: Collection[str]) -> None:
        """Adds a notice for each of `kinds` that another idle worker waits for, even if it is muted."""
        self.notices += sorted(self._kinds_in(self._waiting, without=holder).intersection(kinds))

    def _kinds_in(self, rows: dict[Holder, tuple[frozenset[str], datetime]], without: Holder | None = None) -> set[str]:
        return {
            kind
            for holder, (kinds, until) in rows.items()
            if holder != without and until > self._clock()
            for kind in kinds
        }

    def awake(self, holder: Holder) -> None:
        """Removes the registration made by `wait`, and any that expired more than a minute ago."""
        self._muted.pop(holder, None)
        expired_before = after(self._clock(), -60)
        self._waiting = {
            other: (kinds, until)
            for other, (kinds, until) in self._waiting.items()
            if other != holder and until >= expired_before
        }

    def wake(self, kinds: Sequence[str], at: datetime) -> None:
        """Adds a notice for each of `kinds` that is not muted, if an idle worker is waiting for any of these."""
        audible = set(kinds) - self._kinds_in(self._muted)
        if any(until > at and not waited.isdisjoint(audible) for waited, until in self._waiting.values()):
            self.notices += sorted(audible)
