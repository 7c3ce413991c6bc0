"""Error groups: the failed tries of one kind that have the same cause, and the filter that selects groups."""

from datetime import datetime
from enum import StrEnum
from typing import Final
from uuid import UUID

from msgspec import Struct

from rota.queue.job import State
from rota.queue.monitor.overview import Viewer

GROUP_JOBS_MAX: Final = 20
"""The number of jobs shown with a group. A job search by fingerprint finds the others."""


class ErrorOrder(StrEnum):
    """The order of a list of error groups. The latest or largest comes first."""

    LAST_SEEN = "last_seen"
    FIRST_SEEN = "first_seen"
    TRIES = "tries"
    FAILED = "failed"


class ErrorFilter(Struct, frozen=True, kw_only=True):
    """Selects error groups. None matches any value.

    Attributes:
        tenant: Counts only this tenant's failures.
        text: Is found, in any case, in the fingerprint, kind, class or sample error.
        within_s: The group was last seen at most this many seconds ago.
        failed_only: The group has jobs that are in the state failed.
    """

    fingerprint: str | None = None
    kind: str | None = None
    tenant: str | None = None
    text: str | None = None
    within_s: float | None = None
    failed_only: bool = False


class ErrorGroup(Struct, frozen=True):
    """The failures of one kind that have the same cause. The counts cover the jobs that retention has not deleted.

    `error` is the latest one, cut to 500 characters. `failed_tries` includes the tries that were retried, and
    `failed_jobs` counts the jobs that have failed for good with this cause.
    """

    fingerprint: str
    kind: str
    error_class: str | None
    error: str
    failed_tries: int
    failed_jobs: int
    first_seen_at: datetime
    last_seen_at: datetime


class AffectedJob(Struct, frozen=True):
    """A job that had tries in an error group. `error` and `failed_at` are those of the last of these tries."""

    id: UUID
    tenant: str | None
    state: State
    failed_tries: int
    error: str
    failed_at: datetime | None


class ErrorDetails(Struct, frozen=True):
    """An error group with its newest jobs, and the traceback of one of them, `traceback_job_id`."""

    group: ErrorGroup
    jobs: list[AffectedJob]
    traceback: str | None
    traceback_job_id: UUID | None


def counted_tenants(viewer: Viewer, tenant: str | None) -> list[str] | None:
    """Returns the tenants whose failures are counted, or None for all. An empty name stands for no tenant."""
    if tenant is None:
        if viewer.tenant is None:
            return None
        return [viewer.tenant, ""]
    if viewer.tenant in (None, tenant):
        return [tenant]
    return []
