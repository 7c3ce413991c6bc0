"""Plans a change to the limits of a task or a key. A rate keeps the part that the operator leaves out."""

from dataclasses import dataclass

from rota.errors import SettingsError
from rota.queue.limits import Override, Rate


class MissingCount(SettingsError):
    """A period was given for a task or a key that has no rate."""


@dataclass(frozen=True, slots=True)
class RateChange:
    """The parts of a rate that an operator has given."""

    count: int | None = None
    per_s: float | None = None

    def applied_to(self, current: Rate | None) -> Rate | None:
        """Returns the new rate, or None if nothing was given. The period of a first rate is one second by default.

        Raises:
            MissingCount: Neither the change nor the current rate has a count.
        """
        if self.count is None and self.per_s is None:
            return None
        if current is not None:
            return Rate(self.count or current.count, self.per_s or current.per_s)
        if self.count is None:
            raise MissingCount("Give the number of jobs that may start in this time.")
        return Rate(self.count, self.per_s or 1.0)


@dataclass(frozen=True, slots=True)
class LimitChange:
    """The limits of a task that an operator has given. With `replace`, the others return to the code's values."""

    worker: int | None = None
    fleet: int | None = None
    rate: RateChange = RateChange()
    replace: bool = False


def plan_override(change: LimitChange, *, stored: Override, declared: Override) -> Override:
    """Returns a task's new override, given its `stored` one and the limits that its code has `declared`."""
    kept = Override() if change.replace else stored
    rate = change.rate.applied_to(stored.rate or declared.rate)
    return Override(change.worker or kept.worker, change.fleet or kept.fleet, rate or kept.rate)
