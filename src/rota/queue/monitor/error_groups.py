"""Error groups: the failed tries of one kind that have the same cause, and the filter that selects groups."""

from collections import Counter
from collections.abc import Iterable
from datetime import datetime
from enum import StrEnum
from typing import Final
from uuid import UUID

from msgspec import Struct

from rota.queue.job import State
from rota.queue.monitor.error_texts import message_of
from rota.queue.monitor.overview import Viewer

GROUP_JOBS_MAX: Final = 20
"""The number of jobs shown with a group. A job search by fingerprint finds the others."""
MESSAGE_JOBS_MAX: Final = 500
"""The number of a group's newest jobs whose messages are counted, which takes a few milliseconds."""
MASKED_GROUPS_MAX: Final = 1000
"""The most groups that a search for a text compares after masking their errors."""
MESSAGES_MAX: Final = 20
"""The number of messages shown with a group. If each has an ID in it, there are as many as jobs."""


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

    def contains(self, text: str) -> bool:
        """Returns whether `ErrorFilter.text` finds the group."""
        return (
            text.lower() in " ".join(filter(None, (self.fingerprint, self.kind, self.error_class, self.error))).lower()
        )


class AffectedJob(Struct, frozen=True):
    """A job that had tries in an error group. `error` and `failed_at` are those of the last of these tries."""

    id: UUID
    tenant: str | None
    state: State
    failed_tries: int
    error: str
    failed_at: datetime | None


class MessageCount(Struct, frozen=True):
    """A message, and the jobs of a group that have it as their last error. `failed_jobs` have failed for good."""

    message: str
    jobs: int
    failed_jobs: int


class GroupMessages(Struct, frozen=True):
    """The different messages of an error group.

    `counts` has the most frequent ones, and `others` is the number of further ones. Unless `complete`, they come from
    the group's newest jobs only.
    """

    counts: list[MessageCount]
    others: int
    complete: bool


class ErrorDetails(Struct, frozen=True):
    """An error group with its newest jobs, its messages, and the traceback of the job `traceback_job_id`."""

    group: ErrorGroup
    jobs: list[AffectedJob]
    traceback: str | None
    traceback_job_id: UUID | None
    messages: GroupMessages


def count_messages(jobs: Iterable[tuple[str, State]], *, complete: bool) -> GroupMessages:
    """Counts the last errors of a group's jobs, each given with the job's state."""
    counts, failed = Counter[str](), Counter[str]()
    for error, state in jobs:
        message = message_of(error)
        # The last error of such a job is the reason for its end, and not the message of a try.
        if message.strip() and state not in (State.CANCELLED, State.EXPIRED):
            counts[message] += 1
            failed[message] += state is State.FAILED
    listed = [MessageCount(message, count, failed[message]) for message, count in counts.most_common(MESSAGES_MAX)]
    return GroupMessages(listed, others=len(counts) - len(listed), complete=complete)


def counted_tenants(viewer: Viewer, tenant: str | None) -> list[str] | None:
    """Returns the tenants whose failures are counted, or None for all. An empty name stands for no tenant."""
    if tenant is None:
        if viewer.tenant is None:
            return None
        return [viewer.tenant, ""]
    if viewer.tenant in (None, tenant):
        return [tenant]
    return []
