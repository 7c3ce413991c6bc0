"""The time axis of a job's steps. It shortens long idle periods, so that a 5 ms step shows beside a 30-day sleep."""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

IDLE_S_MIN: Final = 0.1
"""A shorter idle period is always drawn to scale."""
BREAK_WIDTH: Final = 14.0
"""The width of one shortened period, in percent. It has room for a label."""
BREAKS_WIDTH_MAX: Final = 56.0
"""The width that all shortened periods share, in percent."""


class Period(NamedTuple):
    """A period on the axis. Unless it is `busy`, the job only waits in it."""

    start: datetime
    end: datetime
    busy: bool = False


class Break(NamedTuple):
    """An idle period that is not drawn to scale. `x` and `width` are in percent."""

    x: float
    width: float
    duration_s: float


@dataclass(frozen=True, slots=True)
class TimeAxis:
    """Maps times to positions from 0 to 100. It is linear between neighbouring `times`."""

    times: Sequence[datetime]
    positions: Sequence[float]
    breaks: Sequence[Break]

    def x(self, at: datetime) -> float:
        """Returns the position of a time. A time outside the axis is at its nearer end."""
        after = bisect_right(self.times, at)
        if after in (0, len(self.times)):
            return self.positions[-1 if after else 0]
        share = (at - self.times[after - 1]) / (self.times[after] - self.times[after - 1])
        return self.positions[after - 1] + share * (self.positions[after] - self.positions[after - 1])


def time_axis(periods: Sequence[Period]) -> TimeAxis:
    """Returns an axis over at least one period. An idle period is shortened if it is longer than all the work."""
    times = sorted({at for period in periods for at in (period.start, period.end)})
    changes = dict.fromkeys(times, 0)
    for period in periods:
        changes[period.start] += period.busy
        changes[period.end] -= period.busy
    lengths = [(end - start).total_seconds() for start, end in pairwise(times)]
    parts = list(zip(lengths, accumulate(changes.values()), strict=False))
    busy_s = sum(length for length, running in parts if running)
    shortened = [not running and length > max(busy_s, IDLE_S_MIN) for length, running in parts]
    scaled_s = sum(length for length, short in zip(lengths, shortened, strict=True) if not short)
    if not scaled_s:
        # Nothing would use the room that shortening makes.
        shortened, scaled_s = [False] * len(lengths), sum(lengths)
    count = sum(shortened)
    breaks_width = min(count * BREAK_WIDTH, BREAKS_WIDTH_MAX)
    positions, breaks = [0.0], []
    for length, short in zip(lengths, shortened, strict=True):
        width = breaks_width / count if short else (100 - breaks_width) * length / scaled_s
        if short:
            breaks.append(Break(positions[-1], width, length))
        positions.append(positions[-1] + width)
    return TimeAxis(times, positions, breaks)
