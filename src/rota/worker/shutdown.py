"""The time limits of a shutdown. The default one fits into the 30 seconds that Kubernetes, ECS and Heroku allow.

Only a handler that is still cleaning up can make it take longer.
"""

from typing import Final

DEFAULT_GRACE_S: Final = 25.0
HANDLER_STOP_S: Final = 3.75
"""How long after the default grace period a worker waits for threads that have not noticed the request to stop."""
WRITTEN_S: Final = 4.25
"""How long after it a worker tries to write its completions while the database is unavailable."""
UNRESPONSIVE_S: Final = 3.5
"""How long after it the supervisor kills a worker that has not begun to shut down, and has no lifespan hooks."""


def wait_s(longest_s: float, *, by_s: float, grace_s: float, elapsed_s: float) -> float:
    """Returns how long one phase of a shutdown may take.

    Args:
        longest_s: Its limit if there is time, which is assumed if the grace period was raised.
        by_s: How long after the default grace period it must otherwise have ended.
        grace_s: The setting `stop_grace_s`.
        elapsed_s: The time since the shutdown began.
    """
    if grace_s > DEFAULT_GRACE_S:
        return longest_s
    # A phase that starts late still gets the time for a statement.
    return min(longest_s, max(DEFAULT_GRACE_S + by_s - elapsed_s, WRITTEN_S - HANDLER_STOP_S))
