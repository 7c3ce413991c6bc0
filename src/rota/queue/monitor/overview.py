"""What people and their tools look at: how many jobs there are, how fast they end, which failed last. Pure values.

The statements that read them are methods of `rota.queue.monitor.io.queries.MonitorQueries`; the same over the queue in
memory is
`WatchedReference`, and one conformance suite holds the two together.

Spec: job queue, "What to watch".
"""

from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from typing import Any, Final

from rota.errors import SettingsError
from rota.ids import JobId
from rota.queue.job import Scope, State

ERROR_MAX: Final = 500
"""Characters of an error in a list. Seed 003."""
FAILED_MAX: Final = 20
"""Failed jobs in a list. Seed 003."""
COUNTS_MAX: Final = 5000
"""Kinds times states that are counted; the rarest are left out beyond it."""


@dataclass(frozen=True, slots=True)
class Viewer:
    """Whose jobs somebody may see. Make one with `of_tenant` or `everything`, so that nobody sees all by mistake."""

    tenant: str | None

    @classmethod
    def of_tenant(cls, tenant: str) -> "Viewer":
        """Somebody who may see the jobs of this tenant, and those of the deployment, which have none.

        Raises: SettingsError if there is no tenant.
        """
        if not isinstance(tenant, str) or not tenant:
            raise SettingsError(f"Viewer.of_tenant({tenant!r}): give the tenant, or take Viewer.everything().")
        return cls(tenant)

    @classmethod
    def everything(cls) -> "Viewer":
        """Somebody who may see the jobs of all tenants."""
        return cls(None)


EVERYTHING: Final = Viewer.everything()


@dataclass(frozen=True, slots=True)
class JobCount:
    """How many jobs of one kind are in one state.

    Attributes:
        due: of the queued ones, those whose time has come.
        oldest_due_s: how long the oldest of these has waited; None if none waits.
        overdue: of the leased ones, those whose lease has run out and that no sweep has met yet.
    """

    kind: str
    state: State
    count: int
    due: int = 0
    oldest_due_s: float | None = None
    overdue: int = 0


@dataclass(frozen=True, slots=True)
class EndedCount:
    """How many jobs of one kind ended in one way within a time."""

    kind: str
    state: State
    count: int


@dataclass(frozen=True, slots=True)
class Failure:
    """A failed job in a list."""

    id: JobId
    kind: str
    tenant: str | None
    tries: int
    finished_at: datetime
    error: str


@dataclass(frozen=True, slots=True)
class KeyHolder:
    """The job that holds a key. `exists`: False for a key of scope forever whose job was removed."""

    id: JobId
    scope: Scope
    exists: bool


@dataclass(frozen=True, slots=True)
class Overview:
    """What the admin endpoint and `rota admin jobs` give."""

    counts: list[JobCount] = field(default_factory=list)
    failed: list[Failure] = field(default_factory=list)

    def plain(self) -> dict[str, Any]:
        """The same as JSON values: `jobs` with kind, state and count, and `failed`, newest first."""
        return {
            "jobs": [{"kind": one.kind, "state": one.state.value, "count": one.count} for one in self.counts],
            "failed": [
                {**asdict(one), "id": str(one.id), "finished_at": one.finished_at.astimezone(UTC).isoformat()}
                for one in self.failed
            ],
        }
