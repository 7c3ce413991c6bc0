"""The Overview's results: the jobs of each kind by state, the workers and the health checks."""

from collections import defaultdict
from collections.abc import Collection, Sequence
from datetime import datetime
from typing import Annotated, NotRequired, TypedDict

from msgspec import Meta, Struct

from rota.queue.fleet.servers import ServerRow
from rota.queue.job import State
from rota.queue.monitor.health import Check
from rota.queue.monitor.overview import Failure, JobCount, counted_at
from rota.queue.monitor.silent_workers import SilentWorker

IsoTime = Annotated[str, Meta(extra_json_schema={"format": "date-time"})]


class StateCounts(Struct, frozen=True):
    """Numbers of jobs. Queued jobs are `waiting` if they are due, and `scheduled` otherwise.

    `scheduled` includes the jobs that are `retrying` after a failed try, those that are `suspended` until a signal,
    a message, the end of a sleep or the end of other jobs, and those that are `waiting_for_key`. `running` includes
    the jobs that are `prefetched`: they wait in a worker for a slot.
    """

    running: int
    waiting: int
    scheduled: int
    done: int
    failed: int
    cancelled: int
    expired: int
    oldest_waiting_s: float | None
    retrying: int = 0
    suspended: int = 0
    waiting_for_key: int = 0
    prefetched: int = 0

    @property
    def started(self) -> int:
        """The running jobs without the prefetched ones."""
        return self.running - self.prefetched

    @property
    def only_scheduled(self) -> int:
        """The scheduled jobs that are not retrying, suspended or waiting for a key."""
        return self.scheduled - self.retrying - self.suspended - self.waiting_for_key


class KindCounts(Struct, frozen=True):
    """The jobs of one task. `no_worker` means that jobs are waiting and no live worker runs the task."""

    kind: str
    jobs: StateCounts
    no_worker: bool


class QueueOverview(Struct, frozen=True):
    """The jobs by task and state, and the latest failures. In a long queue, queued jobs were counted at `as_of`."""

    total: StateCounts
    kinds: list[KindCounts]
    failed: list[Failure]
    as_of: datetime | None


class WorkerKind(Struct, frozen=True):
    """A task that a worker runs, with its running jobs and the most that the worker can run at once."""

    kind: str
    running: int
    limit: int
    shares_concurrency: bool


class WorkerInfo(Struct, frozen=True):
    """A worker process, as of its last report at `seen_at`. `state` is `live`, `stopping` or `unresponsive`.

    It can run `capacity` jobs at once. The tasks with `shares_concurrency` have `concurrency` slots together.
    `running` can exceed `capacity`, because a job that waits for another job's result frees its slot.
    `role` names its queues. For an unresponsive worker, `running` counts the jobs whose leases it still has, and
    `lost_jobs` the others that it was running, by their current state.
    """

    name: str
    host: str
    pid: int
    version: str
    role: str
    state: str
    kinds: list[WorkerKind]
    started_at: datetime
    seen_at: datetime
    running: int
    capacity: int
    concurrency: int | None
    concurrency_used: int
    lost_jobs: dict[State, int]


class WorkerList(Struct, frozen=True):
    """The registered workers."""

    workers: list[WorkerInfo]

    @property
    def live(self) -> int:
        """The number of workers that still report."""
        return sum(worker.state != "unresponsive" for worker in self.workers)


class HealthReport(Struct, frozen=True):
    """The checks of `rota doctor`. `ok` is false if any is a warning or a problem."""

    ok: bool
    checks: list[Check]


class AdminCount(TypedDict):
    """The number of jobs of one task in one state. `as_of` is present if the number is a few seconds old.

    `retrying`, `suspended` and `waiting_for_key` are parts of the number of queued jobs, and are left out if 0.
    """

    kind: str
    state: State
    count: int
    retrying: NotRequired[int]
    suspended: NotRequired[int]
    waiting_for_key: NotRequired[int]
    as_of: NotRequired[IsoTime]


class AdminFailure(TypedDict):
    """A failed job, with its error cut to 500 characters."""

    id: Annotated[str, Meta(extra_json_schema={"format": "uuid"})]
    kind: str
    tenant: str | None
    tries: int
    finished_at: IsoTime
    error: str


class AdminJobs(TypedDict):
    """The jobs by task and state, and the 20 that failed last, newest first."""

    jobs: list[AdminCount]
    failed: list[AdminFailure]


def queue_overview(counts: Sequence[JobCount], failed: Sequence[Failure], orphans: Collection[str]) -> QueueOverview:
    """Arranges the counts by kind. `orphans` are the kinds that no live worker runs."""
    by_kind: dict[str, list[JobCount]] = defaultdict(list)
    for count in counts:
        by_kind[count.kind].append(count)
    kinds = []
    for kind in sorted(by_kind, key=str.casefold):
        jobs = _add_up(by_kind[kind])
        kinds.append(KindCounts(kind, jobs, no_worker=kind in orphans and jobs.waiting > 0))
    return QueueOverview(_add_up(counts), kinds, list(failed), counted_at(counts))


def worker_info(row: ServerRow, silent: SilentWorker | None = None) -> WorkerInfo:
    """Describes a registered worker. `silent` replaces the running jobs of its last report."""
    running = row.running if silent is None else silent.held
    shared = row.facts.sharing(row.kinds)
    kinds = [
        WorkerKind(kind, running.get(kind, 0), limit, kind in shared)
        for kind, limit in sorted(row.facts.reachable(row.kinds).items())
    ]
    return WorkerInfo(
        name=row.holder,
        host=row.host,
        pid=row.pid,
        version=row.version,
        role=row.role,
        state=_worker_state(row),
        kinds=kinds,
        started_at=row.started_at,
        seen_at=row.seen_at,
        running=sum(running.values()),
        capacity=row.facts.capacity(row.kinds),
        concurrency=row.facts.concurrency or None,
        concurrency_used=row.facts.concurrency_used(running),
        lost_jobs={} if silent is None else dict(silent.lost),
    )


def _worker_state(row: ServerRow) -> str:
    if not row.live:
        return "unresponsive"
    return "stopping" if row.draining else "live"


def _add_up(counts: Sequence[JobCount]) -> StateCounts:
    jobs = dict.fromkeys(State, 0)
    for count in counts:
        jobs[count.state] += count.count
    waiting = sum(count.due for count in counts)
    return StateCounts(
        running=jobs[State.LEASED],
        waiting=waiting,
        scheduled=jobs[State.QUEUED] - waiting,
        done=jobs[State.DONE],
        failed=jobs[State.FAILED],
        cancelled=jobs[State.CANCELLED],
        expired=jobs[State.EXPIRED],
        oldest_waiting_s=max((count.oldest_due_s for count in counts if count.oldest_due_s is not None), default=None),
        retrying=sum(count.retrying for count in counts),
        suspended=sum(count.suspended for count in counts),
        waiting_for_key=sum(count.waiting_for_key for count in counts),
        prefetched=sum(count.prefetched for count in counts),
    )
