"""The table `waiting`, which decides whether an enqueue notifies the workers."""

import json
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
        self._loads: dict[Holder, tuple[Sequence[str], bool]] = {}

    def wait(self, holder, *, kinds, seconds, no_slot=(), has_jobs=False):
        """Registers a worker, so that enqueueing one of `kinds` adds a notice. Returns the number of them.

        All workers serve all queues.
        """
        self._loads[holder] = no_slot, has_jobs
        self._waiting[holder] = (frozenset(kinds), after(self._clock(), seconds))
        return sum(other == holder or until > self._clock() for other, (_, until) in self._waiting.items())

    def may_prefetch(self, holder):
        """Returns whether no other worker has a free slot for the next job that names a queue."""
        due = [row for row in self.queued() if row.queue and row.run_after <= self._clock()]
        first = min(due, key=lambda row: (-row.priority, row.run_after, row.id), default=None)
        kinds = [first.kind] if first else self._kinds_in(self._waiting)
        return all(
            kind in self._loads[one][0] for kind in kinds for one in self._subscribers(kind, self._clock(), holder)
        )

    def _subscribers(self, kind, at, without):
        return [one for one, (kinds, until) in self._waiting.items() if one != without and until > at and kind in kinds]

    def _offer(self, kind, jobs, at, sender=None):
        holders = self._subscribers(kind, at, sender)
        if len(holders) == 1:
            self.notices.append(kind)
        elif holders:
            free = [one for one in holders if kind not in self._loads[one][0]]
            free.sort(key=lambda one: (self._loads[one][1], self._random.random()))
            self.notices.append(json.dumps([kind, free[:jobs], [] if sender else free[jobs : jobs + 1]]))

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
        for kind in sorted(kinds):
            self._offer(kind, 2, self._clock(), holder)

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
        """Adds a notice for each of `kinds` that is not muted, if an idle worker is waiting for it."""
        for kind in sorted(set(kinds) - self._kinds_in(self._muted)):
            self._offer(kind, list(kinds).count(kind), at)
