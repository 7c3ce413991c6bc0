"""The running jobs that wait for other jobs. Workers report them, so that cycles through them can be found."""

from dataclasses import dataclass
from typing import Final
from uuid import UUID

from msgspec import Struct

from rota.model.ids import JobId
from rota.model.lease import Lease

LASTING_S: Final = 1.0
"""A shorter wait is not reported."""
LOOKUPS_MIN: Final = 3
"""A handler waits for a job or batch once it has found it unfinished this often, until it stops looking."""
AWAITED_MAX: Final = 1000
"""A handler that waits for more jobs at once is not reported."""


class HandlerWait(Struct, frozen=True):
    """The jobs and batches that a run waits for. `may_end` is set if it polls or has given a timeout."""

    id: JobId
    epoch: int
    awaited: list[UUID]
    may_end: bool


@dataclass(frozen=True, slots=True)
class _Call:
    awaited: UUID
    since: float
    has_timeout: bool


@dataclass(frozen=True, slots=True)
class _Lookups:
    count: int
    since: float
    last_at: float
    over_at: float


class RunWaits:
    """The waits of one run."""

    def __init__(self, lease: Lease) -> None:
        self._lease = lease
        self._calls: dict[UUID, _Call] = {}
        self._lookups: dict[UUID, _Lookups] = {}

    def blocked(self, wait_id: UUID, awaited: UUID, now: float, *, has_timeout: bool) -> None:
        """Records a call that blocks until a job ends or emits."""
        self._calls[wait_id] = _Call(awaited, now, has_timeout)

    def polled(self, awaited: UUID, now: float) -> None:
        """Records that a lookup has found a job or batch unfinished. The next is expected at a similar interval."""
        before = self._lookups.get(awaited, _Lookups(0, now, now, now))
        over_at = now + LASTING_S + 2 * (now - before.last_at)
        self._lookups[awaited] = _Lookups(before.count + 1, before.since, now, over_at)

    def over(self, wait_id: UUID) -> None:
        """Records the end of a call, or of a job or batch that was polled."""
        self._calls.pop(wait_id, None)
        self._lookups.pop(wait_id, None)

    def lasting(self, now: float) -> HandlerWait | None:
        """Returns what the run waits for, unless it has recently begun a new wait."""
        calls = [*self._calls.values()] + [
            _Call(awaited, one.since, has_timeout=True)
            for awaited, one in self._lookups.items()
            if one.count >= LOOKUPS_MIN and now < one.over_at
        ]
        if not 0 < len(calls) <= AWAITED_MAX or any(now - call.since < LASTING_S for call in calls):
            return None
        awaited = sorted({call.awaited for call in calls})
        return HandlerWait(self._lease.job_id, self._lease.epoch, awaited, any(call.has_timeout for call in calls))
