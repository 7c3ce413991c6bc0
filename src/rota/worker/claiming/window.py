"""Decides when Celery's worker may fill its prefetch window: only with jobs that no idle worker would start. Pure."""

from dataclasses import dataclass
from math import inf
from typing import Final

from rota.worker.claiming.capacity import Slots

CHECK_AFTER_S: Final = 0.025
"""How long a worker is behind before it checks for idle workers. Most short tasks have ended by then."""
CHECK_EVERY_S: Final = 0.1
"""The least time between two checks."""


@dataclass(slots=True)
class PrefetchWindow:
    """Opens the spare places only while jobs are waiting and no other worker is idle.

    Attributes:
        spare: By how many places the window exceeds the pool.
        check_at: When to check for idle workers.
    """

    slots: Slots
    spare: int
    check_at: float = inf
    _checked_at: float = -inf

    def behind(self, now: float) -> None:
        """Records that more jobs may be due than the worker has slots for."""
        if not self.slots.spare_places:
            self.check_at = min(self.check_at, max(now + CHECK_AFTER_S, self._checked_at + CHECK_EVERY_S))

    def claimed(self, *, caught_up: bool, now: float) -> None:
        """Records a claim. After one that has left no due job, the next job may have an idle worker."""
        if caught_up:
            self.slots.spare_places = 0
            self.check_at = inf
        else:
            self.behind(now)

    def checked(self, *, may_prefetch: bool, now: float) -> None:
        """Records the result of a check. The next full claim or poll leads to another."""
        self.slots.spare_places = self.spare if may_prefetch else 0
        self.check_at = inf
        self._checked_at = now
