"""The clock for lease deadlines. It never jumps, and it keeps counting while the machine is suspended."""

import time
from collections.abc import Callable
from functools import partial
from typing import Final


def _best_clock() -> Callable[[], float]:
    if not hasattr(time, "clock_gettime"):
        return partial(time.monotonic)
    return partial(time.clock_gettime, time.CLOCK_BOOTTIME if hasattr(time, "CLOCK_BOOTTIME") else time.CLOCK_MONOTONIC)


lease_clock: Final[Callable[[], float]] = _best_clock()
"""Returns the seconds since boot. Suspended time must count, because a lease expires while a laptop sleeps. macOS has
no such clock, and its monotonic clock stops during sleep. This is called several times per job, so keep it cheap.
"""
