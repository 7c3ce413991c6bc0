"""The limits of a kind that apply across all workers, and round-robin among its tenants.

The SQL function `claim_turns` enforces the limits within one transaction. This module has the settings, their
validation, and the one piece of state that a worker keeps: the tenant that was served last.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final, Self

from rota.formats.durations import Duration, convert_fields
from rota.queue.arguments.validation import is_number

FLEET_LIMIT_MAX: Final = 100_000
"""The highest fleet or tenant limit. It equals the highest limit of one process."""
RATE_COUNT_MAX: Final = 1_000_000
RATE_S_MAX: Final = 86_400
SLICES: Final = 60
"""Starts are counted in this many slices of a rate's window.

A start therefore counts for up to a sixtieth of the window longer than necessary, and never shorter.
"""
RECLAIM_WAIT_S_MIN: Final = 0.1
"""The shortest wait between claims of a rate-limited kind. A slice can be shorter than a claim takes."""


@dataclass(frozen=True, slots=True)
class Rate:
    """A rate limit: at most `count` jobs of a task start within any `per_s` seconds, across all workers.

    Pass it to `@app.job` as `rate=`, for example `rate=rota.Rate(100, per_s=60)`.

    Attributes:
        count: The number of starts, from 1 to 1,000,000.
        per_s: The length of the sliding window, from 1 to 86,400 seconds.
    """

    count: int
    per_s: float = 1.0

    if TYPE_CHECKING:

        def __init__(self, count: int, per_s: Duration = 1.0) -> None: ...

    def __post_init__(self) -> None:
        convert_fields(self, "per_s")

    @property
    def counted_s(self) -> float:
        """The longest time for which a start counts against the limit: the window and one slice."""
        return self.per_s + self.per_s / SLICES

    @property
    def slice_s(self) -> float:
        """The seconds that a worker waits before it claims again after reaching the limit: a sixtieth of the window."""
        return max(RECLAIM_WAIT_S_MIN, self.per_s / SLICES)


@dataclass(frozen=True, slots=True)
class Chunking:
    """How the jobs of a chunk task share calls.

    Attributes:
        size: The most jobs in one call.
        wait_s: How long a due job waits for others.
    """

    size: int
    wait_s: float


@dataclass(frozen=True, slots=True)
class Limits:
    """The limits of a kind across all workers.

    Attributes:
        fleet: How many jobs of the kind may run at once.
        tenant: How many jobs of the kind may run at once for each tenant. It does not limit jobs without a tenant.
        fair: Whether jobs are claimed round-robin among their tenants.
        rate: How many jobs may start in a time window.
    """

    fleet: int | None = None
    tenant: int | None = None
    fair: bool = False
    rate: Rate | None = None

    def as_dict(self) -> dict[str, int | float | bool]:
        """Returns the limits that are set, as JSON values for the worker's row in the table `servers`."""
        values: dict[str, int | float | bool | None] = {
            "fleet": self.fleet,
            "tenant": self.tenant,
            "fair": self.fair or None,
            "rate_count": None if self.rate is None else self.rate.count,
            "rate_s": None if self.rate is None else self.rate.per_s,
        }
        return {name: value for name, value in values.items() if value is not None}

    @property
    def by_turns(self) -> bool:
        """Whether claims go round-robin among tenants.

        A tenant limit requires it, because the head of the queue may be full of jobs whose tenants are at their limit.
        """
        return self.fair or self.tenant is not None

    def __bool__(self) -> bool:
        return self.fair or (self.fleet, self.tenant, self.rate) != (None, None, None)

    @property
    def limits_concurrency(self) -> bool:
        """Whether the end of a job may allow another one to start, on this worker or another."""
        return self.fleet is not None or self.tenant is not None

    def faults(self) -> Iterable[tuple[bool, str]]:
        """Yields each validation condition, with the message to use if it is false."""
        most = f"1 to {FLEET_LIMIT_MAX:,}, or leave it out"
        yield (
            self.fleet is None or is_number(self.fleet, 1, FLEET_LIMIT_MAX, whole=True),
            f"has fleet_limit={self.fleet!r}; give {most}",
        )
        yield (
            self.tenant is None or is_number(self.tenant, 1, FLEET_LIMIT_MAX, whole=True),
            f"has tenant_limit={self.tenant!r}; give {most}",
        )
        yield isinstance(self.fair, bool), f"has fair={self.fair!r}; give True or False"
        rate = self.rate
        if rate is None:
            return
        yield isinstance(rate, Rate), f"has rate={rate!r}; give rota.Rate(count, per_s=seconds)"
        if isinstance(rate, Rate):
            yield (
                is_number(rate.count, 1, RATE_COUNT_MAX, whole=True),
                f"has a rate of {rate.count!r} starts; give 1 to 1,000,000",
            )
            yield (
                is_number(rate.per_s, 1, RATE_S_MAX),
                f"has a rate per {rate.per_s!r} seconds; give 1 to 86,400",
            )


NO_LIMITS: Final = Limits()


@dataclass(frozen=True, slots=True)
class Override:
    """The limits that an operator has set for a kind. None keeps the code's value.

    Attributes:
        worker: How many jobs of the kind each worker may run at once.
        fleet: As in `Limits`.
        rate: As in `Limits`.
    """

    worker: int | None = None
    fleet: int | None = None
    rate: Rate | None = None

    @classmethod
    def from_dict(cls, values: Mapping[str, Any]) -> Self:
        """Reads the format of `Limits.as_dict`, with a further key `worker`."""
        rate = Rate(values["rate_count"], values["rate_s"]) if "rate_count" in values else None
        return cls(values.get("worker"), values.get("fleet"), rate)

    def __bool__(self) -> bool:
        return (self.worker, self.fleet, self.rate) != (None, None, None)

    def applied_to(self, limits: Limits) -> Limits:
        """Returns the code's limits with the values of this override."""
        return replace(limits, fleet=self.fleet or limits.fleet, rate=self.rate or limits.rate)


def last_turn(tenants: Iterable[str | None], *, after: str | None) -> str | None:
    """Returns the tenant that a round-robin claim served last. The next claim starts after it.

    Args:
        tenants: The tenants of the claimed jobs, in any order and with repetitions.
        after: The tenant that was served last before this claim.

    Returns:
        The tenant, or None for the jobs without a tenant.
    """
    counts = Counter(tenant or None for tenant in tenants)
    if not counts:
        return after
    most = max(counts.values())

    def position(tenant: str | None) -> tuple[int, str]:
        # A round visits the tenants after `after`, then the jobs without a tenant, then the tenants up to `after`.
        if tenant is None:
            return (1, "")
        return (2 if tenant <= (after or "") else 0, tenant)

    return max((tenant for tenant, count in counts.items() if count == most), key=position)


def begins_round(tenants: Collection[str | None], *, after: str | None) -> bool:
    """Returns whether a claim of at least one job has gone past the last name. The arguments are as in `last_turn`."""
    return min(tenant or "" for tenant in tenants) <= (after or "") or len(set(tenants)) < len(tenants)
