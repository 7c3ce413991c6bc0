"""Limits in memory: round-robin among tenants, and the starts that count towards a rate limit.

This code is written for clarity, not speed. The SQL function `claim_turns` is tested against it.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from math import floor

from rota.model.ids import JobId
from rota.queue.job import JobRow
from rota.queue.limits import SLICES, Rate


def by_turns(
    due: Sequence[JobRow],
    *,
    capacity: int,
    after: str | None,
    tenant_limit: int | None,
    live: Mapping[str, int],
    exempt: Collection[JobId] = (),
) -> list[JobRow]:
    """Chooses jobs round-robin among their tenants.

    Args:
        due: The candidates, in queue order.
        capacity: The most jobs to choose.
        after: The tenant that was served last. None stands for the jobs without a tenant.
        tenant_limit: How many jobs of one tenant may run at once.
        live: How many jobs of each tenant are running.
        exempt: The jobs that take their turn with those that have no tenant.
    """
    queues: dict[str | None, list[JobRow]] = {}
    for row in due:
        tenant = row.tenant if row.tenant and row.id not in exempt else None
        queues.setdefault(tenant, []).append(row)
    for tenant, queue in queues.items():
        if tenant is not None and tenant_limit is not None:
            free = max(0, tenant_limit - live.get(tenant, 0))
            del queue[free:]

    # Each tenant gets one job in the first round. Later rounds split the remaining capacity evenly.
    waiting = [tenant for tenant in turn_order(queues, after) if queues.get(tenant)]
    taken: list[JobRow] = []
    share = 1
    while waiting and len(taken) < capacity:
        next_round = []
        for tenant in waiting:
            jobs = queues[tenant][: min(share, capacity - len(taken))]
            del queues[tenant][: len(jobs)]
            taken += jobs
            if len(jobs) == share:
                next_round.append(tenant)
        waiting = next_round
        share = max(1, (capacity - len(taken)) // max(1, len(waiting)))
    return taken


def turn_order(tenants: Iterable[str | None], after: str | None) -> list[str | None]:
    """Orders the tenants by name, starting after `after` and wrapping around. None comes before the first name."""
    named = sorted(tenant for tenant in tenants if tenant is not None)
    last_served = after or ""
    later = [tenant for tenant in named if tenant > last_served]
    earlier = [tenant for tenant in named if tenant <= last_served]
    return [*later, None, *earlier]


@dataclass(slots=True)
class Starts:
    """Counts the started jobs of each kind, by slice of the kind's rate window."""

    _jobs: dict[str, Counter[datetime]] = field(default_factory=dict)

    def capacity(self, kind: str, rate: Rate, at: datetime) -> int:
        """Returns how many more jobs may start at this time."""
        first = slice_at(at, rate) - timedelta(seconds=rate.per_s * (SLICES + 0.5) / SLICES)
        return rate.count - sum(jobs for start, jobs in self._jobs.get(kind, {}).items() if start > first)

    def add(self, kind: str, rate: Rate, at: datetime, jobs: int) -> None:
        """Counts jobs that started at this time."""
        self._jobs.setdefault(kind, Counter())[slice_at(at, rate)] += jobs

    def refund(self, kind: str, rate: Rate, at: datetime) -> None:
        """Uncounts one start. A job claimed before its kind had a rate was never counted, so the count stops at 0."""
        counted = self._jobs.setdefault(kind, Counter())
        start = slice_at(at, rate)
        counted[start] = max(counted[start] - 1, 0)

    def forget(self, later_than: datetime) -> None:
        """Deletes the slices that begin after `later_than`."""
        for counted in self._jobs.values():
            for start in [start for start in counted if start > later_than]:
                del counted[start]


def slice_at(at: datetime, rate: Rate) -> datetime:
    """Returns the start of the slice that contains this time."""
    slice_s = rate.per_s / SLICES
    return datetime.fromtimestamp(floor(at.timestamp() / slice_s) * slice_s, tz=at.tzinfo)
