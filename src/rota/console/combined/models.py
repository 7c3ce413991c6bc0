"""The results over several databases, and how those of the single databases are merged into them."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime
from typing import TypedDict, cast

from msgspec import Struct, structs

from rota.console.models.jobs import JobList, ListedJob
from rota.console.models.overview import AdminCount, AdminFailure, KindCounts, QueueOverview, StateCounts
from rota.console.replica.status import ReplicaStatus
from rota.queue.job import State
from rota.queue.monitor.overview import FAILED_MAX, Failure, JobCount, Overview


class DatabaseInfo(Struct, frozen=True):
    """One database. If it is not `available`, `error` says why, and it has no counts.

    `workers` counts the live workers, and `replica` is null if there is none. Both are null for a tenant's user.
    """

    name: str
    available: bool
    error: str | None = None
    jobs: StateCounts | None = None
    workers: int | None = None
    replica: ReplicaStatus | None = None


class DatabaseList(Struct, frozen=True):
    """The databases, in alphabetical order."""

    databases: list[DatabaseInfo]


@dataclass(frozen=True, slots=True)
class DatabaseFailure(Failure):
    """A recently failed job, with its database."""

    database: str


class CombinedOverview(Struct, frozen=True):
    """The jobs of all databases by task and state. The numbers lack the databases that are named in `unavailable`."""

    total: StateCounts
    kinds: list[KindCounts]
    failed: list[DatabaseFailure]
    as_of: datetime | None
    databases: list[DatabaseInfo]
    unavailable: list[str]


class DatabaseAdminFailure(AdminFailure):
    """A failed job with its database. Its error is cut to 500 characters."""

    database: str


class CombinedAdminJobs(TypedDict):
    """The jobs by task and state, and the 20 that failed last. They lack the databases named in `unavailable`."""

    jobs: list[AdminCount]
    failed: list[DatabaseAdminFailure]
    unavailable: list[str]


class DatabaseJob(ListedJob, frozen=True, kw_only=True):
    """A job in a list, with its database."""

    database: str


class CombinedJobList(JobList, frozen=True):
    """A page of the jobs of all databases, newest first. Pass `next` as `cursor` until it is null.

    The page lacks the jobs of the databases that are named in `unavailable`. If `partial` is set, the search of a
    database stopped at its bound, at the time `searched_back_to`, and the page may be short or empty.
    """

    jobs: list[DatabaseJob]  # type: ignore[assignment]
    unavailable: list[str]


def combined_overview(overviews: Mapping[str, QueueOverview], databases: Sequence[DatabaseInfo]) -> CombinedOverview:
    """Adds up the overviews of the available databases."""
    by_kind: dict[str, list[KindCounts]] = defaultdict(list)
    for overview in overviews.values():
        for row in overview.kinds:
            by_kind[row.kind].append(row)
    return CombinedOverview(
        total=_add_up([overview.total for overview in overviews.values()]),
        kinds=[
            KindCounts(kind, _add_up([row.jobs for row in by_kind[kind]]), any(row.no_worker for row in by_kind[kind]))
            for kind in sorted(by_kind, key=str.casefold)
        ],
        failed=_latest({name: overview.failed for name, overview in overviews.items()}),
        as_of=min((overview.as_of for overview in overviews.values() if overview.as_of is not None), default=None),
        databases=list(databases),
        unavailable=[one.name for one in databases if not one.available],
    )


def combined_admin_jobs(overviews: Mapping[str, Overview], unavailable: Sequence[str]) -> CombinedAdminJobs:
    """Adds up the results of the admin endpoint."""
    counts: dict[tuple[str, State], JobCount] = {}
    for one in (count for overview in overviews.values() for count in overview.counts):
        before = counts.get((one.kind, one.state), JobCount(one.kind, one.state, 0))
        counts[one.kind, one.state] = replace(
            before,
            count=before.count + one.count,
            as_of=before.as_of or one.as_of,
            retrying=before.retrying + one.retrying,
            suspended=before.suspended + one.suspended,
            waiting_for_key=before.waiting_for_key + one.waiting_for_key,
        )
    failed = _latest({name: overview.failed for name, overview in overviews.items()})
    plain = Overview([counts[key] for key in sorted(counts)], list(failed)).plain()
    return cast(CombinedAdminJobs, {**plain, "unavailable": list(unavailable)})


def combined_list(pages: Mapping[str, JobList], unavailable: Sequence[str], *, limit: int) -> CombinedJobList:
    """Merges pages that start at the same cursor. All lists are ordered by ID, so one cursor serves all databases."""
    # Below the highest cursor, one database has not been searched yet, so the other jobs wait for the next page.
    stopped = max((page for page in pages.values() if page.next), key=lambda page: page.next or 0, default=None)
    cursor = None if stopped is None else stopped.next
    jobs = [
        DatabaseJob(**structs.asdict(job), database=name)
        for name, page in pages.items()
        for job in page.jobs
        if cursor is None or job.id >= cursor
    ]
    jobs.sort(key=lambda job: job.id, reverse=True)
    if len(jobs) > limit:
        # A job that was copied to another database has its ID twice. No cursor could separate the two.
        cursor = jobs[limit - 1].id
        jobs = [job for job in jobs if job.id >= cursor]
    partial = stopped is not None and stopped.partial and len(jobs) < limit
    return CombinedJobList(
        jobs=jobs,
        next=cursor,
        partial=partial,
        searched=None,
        searched_back_to=stopped.searched_back_to if stopped and partial else None,
        now=max(page.now for page in pages.values()),
        unavailable=list(unavailable),
    )


def _latest(failures: Mapping[str, Sequence[Failure]]) -> list[DatabaseFailure]:
    found = [DatabaseFailure(**asdict(one), database=name) for name, some in failures.items() for one in some]
    return sorted(found, key=lambda one: one.finished_at, reverse=True)[:FAILED_MAX]


def _add_up(parts: Sequence[StateCounts]) -> StateCounts:
    names = [name for name in StateCounts.__struct_fields__ if name != "oldest_waiting_s"]
    return StateCounts(
        **{name: sum(getattr(part, name) for part in parts) for name in names},
        oldest_waiting_s=max((one.oldest_waiting_s for one in parts if one.oldest_waiting_s is not None), default=None),
    )
