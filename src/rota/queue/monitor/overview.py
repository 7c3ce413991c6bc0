"""The values that monitoring queries return: job counts, recent failures and key holders."""

from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from datetime import UTC, datetime
from typing import Any, Final

from rota.errors import SettingsError
from rota.model.ids import JobId
from rota.queue.job import Scope, State
from rota.queue.monitor.substates import Substate

ERROR_MAX: Final = 500
"""Errors in a list of failures are cut to this many characters."""
FAILED_MAX: Final = 20
"""The length of a list of recent failures."""
COUNTS_MAX: Final = 5000
"""The most combinations of kind and state that are counted. Beyond that, the rarest are left out."""


@dataclass(frozen=True, slots=True)
class Viewer:
    """Selects whose jobs an admin view may show.

    Create one with `of_tenant` or `everything`, so that a missing tenant cannot expose all jobs by mistake.

    Attributes:
        tenant: The tenant, or None for all tenants.
    """

    tenant: str | None

    @classmethod
    def of_tenant(cls, tenant: str) -> Viewer:
        """Returns a viewer who sees this tenant's jobs, and the jobs that have no tenant.

        Raises:
            SettingsError: `tenant` is empty or not a string.
        """
        if not isinstance(tenant, str) or not tenant:
            raise SettingsError(f"Invalid Viewer.of_tenant({tenant!r}): pass a tenant, or use Viewer.everything().")
        return cls(tenant)

    @classmethod
    def everything(cls) -> Viewer:
        """Returns a viewer who sees the jobs of all tenants."""
        return cls(None)


EVERYTHING: Final = Viewer.everything()


@dataclass(frozen=True, slots=True)
class JobCount:
    """How many jobs of one kind are in one state.

    Attributes:
        due: How many of the queued jobs are due.
        oldest_due_s: How long the oldest due job has waited, or None if none is due.
        overdue: How many of the leased jobs have an expired lease that has not been recovered yet.
        as_of: None if the numbers are current. The queued jobs of a long queue are counted from time to time for all
            readers, and this is then the time of that count.
        retrying: How many of the queued jobs have this `Substate`.
        suspended: Likewise.
        waiting_for_key: How many of the queued jobs wait for their order key or key limit.
        prefetched: How many of the leased jobs wait in their worker for a slot.
    """

    kind: str
    state: State
    count: int
    due: int = 0
    oldest_due_s: float | None = None
    overdue: int = 0
    as_of: datetime | None = None
    retrying: int = 0
    suspended: int = 0
    waiting_for_key: int = 0
    prefetched: int = 0

    @property
    def substates(self) -> dict[Substate, int]:
        """The numbers of the queued jobs that are not due. Empty for any other state."""
        if self.state is not State.QUEUED:
            return {}
        return {
            Substate.RETRYING: self.retrying,
            Substate.SUSPENDED: self.suspended,
            Substate.WAITING_FOR_KEY: self.waiting_for_key,
            Substate.SCHEDULED: self.count - self.due - self.retrying - self.suspended - self.waiting_for_key,
        }


def counted_at(counts: Iterable[JobCount]) -> datetime | None:
    """Returns the time of the counts that are not current, or None if all are."""
    return next((one.as_of for one in counts if one.as_of is not None), None)


@dataclass(frozen=True, slots=True)
class EndedCount:
    """How many jobs of one kind ended in one state within a period."""

    kind: str
    state: State
    count: int


@dataclass(frozen=True, slots=True)
class Failure:
    """An entry in the list of recently failed jobs."""

    id: JobId
    kind: str
    tenant: str | None
    tries: int
    finished_at: datetime
    error: str


@dataclass(frozen=True, slots=True)
class KeyHolder:
    """The job that holds a key. `exists` is False if the key has the scope `forever` and its job was deleted."""

    id: JobId
    scope: Scope
    exists: bool


@dataclass(frozen=True, slots=True)
class Overview:
    """The result of the admin endpoint and of `rota admin jobs`."""

    counts: list[JobCount] = field(default_factory=list)
    failed: list[Failure] = field(default_factory=list)

    @property
    def as_of(self) -> datetime | None:
        """When the queued jobs were counted, or None if all counts are current."""
        return counted_at(self.counts)

    def plain(self) -> dict[str, Any]:
        """Returns JSON values: `jobs`, each with kind, state and count, and `failed`, newest first.

        An entry of `jobs` whose count is not current also has `as_of`. One of queued jobs also has `retrying`,
        `suspended` and `waiting_for_key`, unless they are 0.
        """
        return {
            "jobs": [_plain_count(count) for count in self.counts],
            "failed": [_plain_failure(failure) for failure in self.failed],
        }


def _plain_count(count: JobCount) -> dict[str, Any]:
    values: dict[str, Any] = {"kind": count.kind, "state": count.state.value, "count": count.count}
    for substate, jobs in count.substates.items():
        if jobs and substate is not Substate.SCHEDULED:
            values[substate.value] = jobs
    if count.as_of is not None:
        values["as_of"] = count.as_of.astimezone(UTC).isoformat()
    return values


def _plain_failure(failure: Failure) -> dict[str, Any]:
    values = asdict(failure)
    values["id"] = str(failure.id)
    values["finished_at"] = failure.finished_at.astimezone(UTC).isoformat()
    return values
