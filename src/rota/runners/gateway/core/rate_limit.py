"""A token bucket that limits new connections per second, and spreads out the retries of those it refuses.

After a gateway restarts, all its runners reconnect at once, and each hello costs a signature check and a share of
several statements. Every refused runner gets a different retry delay, so they do not return at once either.
"""

from math import ceil
from typing import Final

RETRY_MAX_S: Final = 60.0
"""The longest retry delay. Runners that were given earlier times may never return."""
RETRY_MIN_S: Final = 1.0


def retry_after_seconds(wait_s: float) -> int:
    """Rounds a delay up to whole seconds, so that a client that obeys it is never early."""
    return max(1, ceil(wait_s))


class RateLimiter:
    """Admits `per_s` requests per second, with a burst of one second's worth.

    Args:
        per_s: The rate, which must be positive.
        retry_max_s: The longest retry delay.
    """

    def __init__(self, per_s: float, *, retry_max_s: float = RETRY_MAX_S) -> None:
        self._per_s = per_s
        self._retry_max_s = retry_max_s
        self._tokens = per_s
        self._refilled_at = 0.0
        self._last_retry_at = 0.0

    def admit(self, now: float) -> float | None:
        """Returns None to admit a request at the monotonic time `now`, or the seconds after which to retry."""
        self._tokens = min(max(1.0, self._per_s), self._tokens + max(0.0, now - self._refilled_at) * self._per_s)
        self._refilled_at = now
        if self._tokens >= 1:
            self._tokens -= 1
            return None
        # Give each refused request its own retry time, spaced at the admission rate.
        self._last_retry_at = max(now + RETRY_MIN_S, self._last_retry_at + 1 / self._per_s)
        if self._last_retry_at > now + self._retry_max_s:
            self._last_retry_at = now + RETRY_MIN_S
        return self._last_retry_at - now
