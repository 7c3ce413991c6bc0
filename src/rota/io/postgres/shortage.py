"""How a job waits while the server, the database or the role is at its connection limit.

The job waits where it is, so nothing that it has done is repeated. Only after a long wait is it requeued, without
counting the try. That also frees the connections of jobs that each hold one and wait for another.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Final

from rota.errors import DatabaseAway, NotNow
from rota.io.clock import lease_clock

RETRY_S: Final = 1.0
"""The longest interval between two attempts to connect."""
CHECK_S: Final = 0.25
"""The longest interval between two calls of `JobWait.check`. It is well below the shortest lease."""
SCARCE_S: Final = 5.0
"""For this long after a refusal, a process closes its spare connections at once, so that others can connect."""
REQUEUE_AFTER_S: Final = 60.0
TIMEOUT_SHARE: Final = 0.25
"""A job is requeued after it has waited for `REQUEUE_AFTER_S`, or for this share of the time until its timeout."""
ONLY_TRY_WAIT_S: Final = 600.0
"""How long a job with a single try waits. It is never requeued, because its work may be unsafe to repeat."""


class NoFreeConnection(NotNow, DatabaseAway):
    """A job has waited in vain for a connection. If this leaves the handler, the job is requeued."""


@dataclass(frozen=True, slots=True)
class JobWait:
    """One job's wait for one connection.

    Attributes:
        keep_lease: Reports progress, and returns False if the job must stop.
        may_repeat: Whether the job may start again.
        timeout_s: The time from the start of the wait until the job's timeout.
        started_at: The start of the wait, on the lease clock.
    """

    keep_lease: Callable[[], bool]
    may_repeat: bool
    timeout_s: float
    started_at: float = field(default_factory=lease_clock)

    def check(self, refusal: Exception) -> None:
        """Returns if the job should keep waiting. Otherwise it raises `NoFreeConnection` or the server's refusal."""
        waited_s = lease_clock() - self.started_at
        if not self.keep_lease() or waited_s >= ONLY_TRY_WAIT_S:
            raise refusal
        if self.may_repeat and waited_s >= min(REQUEUE_AFTER_S, TIMEOUT_SHARE * self.timeout_s):
            raise NoFreeConnection(f"The database has no free connection: {refusal}", after_s=RETRY_S) from refusal


StartWait = Callable[[], JobWait | None]
"""Returns a wait for the calling job, or None outside a job."""


class _Process:
    refused_at = -inf


def is_acute() -> bool:
    """Returns whether a server has refused this process a connection within the last `SCARCE_S`."""
    return lease_clock() - _Process.refused_at < SCARCE_S


def record_refusal() -> float:
    """Records a refusal, and returns the time until the next attempt. It is random, so that processes take turns."""
    _Process.refused_at = lease_clock()
    return random.uniform(0.1, 1) * RETRY_S  # noqa: S311 - jitter
