"""Decides how long a sweep waits for the owners of expired leases after an outage. Pure.

An owner may have finished its job, and still be reconnecting to report that. The first sweep that finds the lease
stores the end of its grace period (`sweep.sql`). So all workers respect it, and no restart or outage extends it.
"""

from math import inf
from typing import Final

GRACE_S_MIN: Final = 6.0
"""Covers the longest backoff of an owner whose connections were refused."""
GRACE_S_MAX: Final = 20.0
"""Also covers an attempt to connect that hangs until its timeout."""


class OutageGrace:
    """The outages that one worker has seen."""

    def __init__(self, *, now: float) -> None:
        self._replied_at = now
        self._failures = 0
        self._is_new = True
        self._ends_at = -inf

    def replied(self, *, failures: int, now: float) -> float:
        """Records a reply of the database, and returns the grace period for the leases that have expired by now.

        `failures` counts this worker's attempts to use the database that have failed or hung.
        """
        if failures > self._failures:
            outage_s = now - self._replied_at
            self._ends_at = max(self._ends_at, now + min(GRACE_S_MIN + outage_s, GRACE_S_MAX))
        # A new worker cannot know whether an outage has ended just before its start.
        least_s = GRACE_S_MIN if self._is_new else 0.0
        self._replied_at, self._failures, self._is_new = now, failures, False
        return max(self._ends_at - now, least_s)
