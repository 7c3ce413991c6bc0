"""The registrations of worker processes in the table `servers`, and the kinds that none of them runs.

Recovery does not depend on this table: the sweep looks only at leases. It is used for monitoring, for finding which
passes are still declared, and for warning about jobs that no worker will run.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from rota.model.ids import Holder
from rota.queue.fleet.capacity_report import ServerFacts
from rota.queue.fleet.liveness import CLOCK_AHEAD_S
from rota.queue.periodic import Declared


@dataclass(frozen=True, slots=True)
class ClockReading:
    """A reading of the database's clock, with the lease-clock times at which it was requested and received."""

    asked_at: float
    database_time: datetime
    answered_at: float


def set_back_between(before: ClockReading, after: ClockReading) -> bool:
    """Returns whether the database's clock was set back by more than `CLOCK_AHEAD_S` between two readings."""
    at_least_s = after.asked_at - before.answered_at
    return (after.database_time - before.database_time).total_seconds() < at_least_s - CLOCK_AHEAD_S


@dataclass(frozen=True, slots=True)
class Server:
    """The data that a worker process registers when it starts.

    Attributes:
        holder: The unique name of this start of the process.
        version: The version of Rota.
        role: The configured roles, such as `all` or `api, builds`.
        kinds: The kinds that it runs, each with its concurrency limit.
        passes: All passes of its application, including those of other roles.
        limits: The fleet-wide limits of its kinds: `fleet`, `tenant`, `fair`, `rate_count` and `rate_s`.
            A chunk task also has `chunk_size` and `chunk_wait_s`.
        settings: The settings that all workers should share, unless they are at their default.
        uncompared_settings: The settings and tables that Rota has chosen for this worker, or that do not apply to it.
    """

    holder: Holder
    host: str
    pid: int
    version: str
    role: str
    kinds: Mapping[str, int]
    passes: Mapping[str, Declared]
    limits: Mapping[str, Mapping[str, Any]] = field(default_factory=dict, kw_only=True)
    settings: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    uncompared_settings: tuple[str, ...] = field(default=(), kw_only=True)

    @property
    def chunk_sizes(self) -> dict[str, int]:
        """The size of each of its chunk tasks."""
        return {kind: limits["chunk_size"] for kind, limits in self.limits.items() if "chunk_size" in limits}


@dataclass(frozen=True, slots=True)
class ServerRow(Server):
    """A worker's row. `live` is whether it was seen in the last `LIVE_S` seconds, and `facts` is its capacity
    report.
    """

    running: Mapping[str, int]
    draining: bool
    started_at: datetime
    seen_at: datetime
    live: bool
    facts: ServerFacts = field(default_factory=ServerFacts, kw_only=True)


@dataclass(frozen=True, slots=True)
class OrphanKind:
    """A kind with waiting jobs that no live worker runs.

    Attributes:
        due_at: The earliest due time among those jobs.
        queues: The queues that they name. The jobs that name none have an entry of their own.
        is_unknown: Whether the workers that should run them do not have the kind in their program.
    """

    kind: str
    due_at: datetime
    is_pass: bool
    queues: tuple[str, ...] = ()
    is_unknown: bool = False
