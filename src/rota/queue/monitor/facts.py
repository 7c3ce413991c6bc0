"""The facts from which `rota jobs why` explains a job: the job itself, its workers, and the limits that apply.

`why.sql` and `why_rate.sql` read them. The modules `blockers` and `explain` turn them into sentences.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final
from uuid import UUID

from rota.interfaces.commands import KindShare, QueuedCall, QueuePosition
from rota.model.ids import JobId
from rota.queue.fleet.capacity_report import NO_FACTS, ServerFacts
from rota.queue.job import JobRow, State
from rota.queue.limits import Override
from rota.queue.monitor.cycles import Cycle
from rota.queue.monitor.waits import Waiting

AHEAD_MAX: Final = 100_000
"""Jobs ahead in the queue are counted up to this number."""
RIVALS_MAX: Final = 1000
"""The jobs of each other kind that are ahead are counted up to this number."""
PACE_MAX: Final = 5000
"""The most jobs of the last hour that are read to estimate throughput."""


@dataclass(frozen=True, slots=True)
class WorkerFacts:
    """A live worker process that runs the job's kind.

    Attributes:
        holder: The worker's name.
        limit: Its concurrency limit for the kind.
        running: How many jobs of the kind it is running.
        draining: Whether it is shutting down.
        oldest_id: Its longest-running job of the kind.
        oldest_s: How long that job has been running.
        progress_s: The time since that job last reported progress.
        lease_left_s: The time until that job's lease ends without further progress.
        facts: The worker's latest capacity report.
        held: Its running jobs by kind, if other kinds use a resource that this kind needs.
        cpu_jobs: Up to 5 jobs that hold its CPU slots, the longest-running first.
        limits: The limits of all its kinds.
    """

    holder: str
    limit: int
    running: int = 0
    draining: bool = False
    oldest_id: str | None = None
    oldest_s: float | None = None
    progress_s: float | None = None
    lease_left_s: float | None = None
    facts: ServerFacts = NO_FACTS
    held: Mapping[str, int] = field(default_factory=dict)
    cpu_jobs: Sequence[RunningJob] = ()
    limits: Mapping[str, int] = field(default_factory=dict)

    @property
    def free(self) -> int:
        """Its free slots for the kind, or 0 if it is shutting down."""
        if self.draining:
            return 0
        return max(0, self.limit - self.running)

    @property
    def sharing(self) -> dict[str, int]:
        """Its running jobs of each kind that shares its concurrency. Leases beyond a kind's limit are prefetched."""
        held = self.facts.sharing(self.held)
        return {kind: min(count, self.limits.get(kind, count)) for kind, count in held.items()}

    def lacks_concurrency(self, kind: str) -> bool:
        """Returns whether the kind shares the worker's concurrency, and all of that is in use."""
        used = self.facts.concurrency_used(self.sharing)
        return kind in self.facts.concurrency_kinds and 0 < self.facts.concurrency <= used

    @property
    def cpus_taken(self) -> int:
        """Its CPU slots in use."""
        return sum(count for kind, count in self.held.items() if kind in self.facts.cpu_kinds)

    def cpus_for(self, kind: str, priority: int) -> int:
        """Returns how many of its CPU slots a job of this kind and priority may use."""
        urgent_from = self.facts.cpu_kinds.get(kind)
        if urgent_from is not None and priority >= urgent_from:
            return self.facts.cpus
        return self.facts.cpus - self.facts.cpus_kept

    def share_of(self, kind: str) -> KindShare | None:
        """Returns its share of the exec server slots that the kind needs, or None if the kind needs none here."""
        if self.facts.exec is None:
            return None
        return self.facts.exec.kinds.get(kind)

    def shared(self, share: KindShare) -> int:
        """Returns how many of its running jobs count against this share."""
        assert self.facts.exec is not None, "only a worker with exec servers has a share"
        pool = set(share.pool)
        competing = {kind for kind, other in self.facts.exec.kinds.items() if pool.intersection(other.services)}
        return sum(count for kind, count in self.held.items() if kind in competing)


@dataclass(frozen=True, slots=True)
class RunningJob:
    """A running job that holds a slot which the explained job needs. `kind` is set if kinds share that slot."""

    job_id: str
    holder: str
    runs_s: float
    progress_s: float
    kind: str | None = None


@dataclass(frozen=True, slots=True)
class RivalKind:
    """Another kind with due `jobs` that get a worker's free slot first. `top` is their highest priority."""

    kind: str
    jobs: int
    top: int


@dataclass(frozen=True, slots=True)
class PauseFacts:
    """A pause of a kind, a tenant or all jobs. `opens_in_s` is the time until it ends, if it has an end."""

    scope: str
    name: str
    note: str | None
    paused_by: str
    paused_ago_s: float
    opens_in_s: float | None


@dataclass(frozen=True, slots=True)
class FleetFacts:
    """The limits of the job's kind across all workers, and their current use.

    Attributes:
        limit: The kind's fleet limit.
        running: The running jobs of the kind.
        tenant_limit: The kind's limit for each tenant.
        tenant_running: The running jobs of the kind that belong to the job's tenant.
        tenant_jobs: The longest-running of those.
        rate_count: The rate limit allows this many starts in `rate_s` seconds.
        rate_s: The window of the rate limit.
        started: The starts within the latest window.
        rate_opens_in_s: The time until the rate limit allows another start.
        tenants_waiting: How many other tenants have due jobs, or None if the kind does not serve tenants in turn.
        override: The limits that an operator has set in place of the code's.
    """

    limit: int | None = None
    running: int = 0
    tenant_limit: int | None = None
    tenant_running: int = 0
    tenant_jobs: Sequence[RunningJob] = ()
    rate_count: int | None = None
    rate_s: float = 0.0
    started: int = 0
    rate_opens_in_s: float | None = None
    tenants_waiting: int | None = None
    override: Override = field(default_factory=Override)


@dataclass(frozen=True, slots=True)
class UnfilledChunk:
    """So many `jobs` of a chunk task wait for others, to fill a chunk of `size`."""

    jobs: int
    size: int
    starts_in_s: float


@dataclass(frozen=True, slots=True)
class AwaitedJob:
    """An open job that the explained job waits for, in the join `join` or, if that is None, through `after`."""

    id: JobId
    kind: str
    state: State
    run_after: datetime
    join: str | None = None
    waits: Sequence[Waiting] = ()
    key_stage: str | None = None


@dataclass(frozen=True, slots=True)
class WaitFacts:
    """What a queued job waits for, apart from its start time.

    Attributes:
        waits: The events, in the order of its steps.
        signals: The names of its signals that no wait has received.
        messages: The names of its unread messages.
        awaited: The first few open jobs of each join, or of its `after`.
        missed: Whether the job is not due although an event that it waits for has happened.
        needs_poll: Whether what it waits for has happened, and a worker has yet to act on that.
        repair: If the end of an awaited job was not passed on to it: the SQL statement that does so.
        is_unreadable: Whether the role may not read what the job waits for.
    """

    waits: Sequence[Waiting] = ()
    signals: Sequence[str] = ()
    awaited: Sequence[AwaitedJob] = ()
    missed: bool = False
    needs_poll: bool = False
    repair: str | None = None
    is_unreadable: bool = False
    messages: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class TargetFacts:
    """The target of a webhook delivery. `probe_in_s` is None unless it backs off."""

    id: UUID
    probe_in_s: float | None
    rate_per_second: float | None


@dataclass(frozen=True, slots=True)
class JobAhead:
    """The job with the same unique key that has to end first. Its state is `queued`, `leased` or `stopping`."""

    id: JobId
    state: str
    unique_key: str


@dataclass(frozen=True, slots=True)
class OpenTransaction:
    """A transaction whose end a job waits for. See why_open_transaction.sql."""

    pid: int | None
    application: str | None
    open_s: float | None


@dataclass(frozen=True, slots=True)
class KeyUse:
    """A job or a rate that holds a key. See why_key.sql."""

    id: JobId | None
    state: str
    until: datetime | None
    may_retry: bool = True


@dataclass(frozen=True, slots=True)
class EndFacts:
    """What decides the advice for a job that has ended without success.

    Attributes:
        blocks_key: Whether it blocks its order key.
        duplicate: The open job that has its unique key, so that a retry would be refused.
        cause: A job that it runs after and that did not succeed, so that a retry would be cancelled again.
        cause_is_deleted: Whether that job has been deleted.
    """

    blocks_key: bool = False
    duplicate: JobId | None = None
    cause: JobId | None = None
    cause_is_deleted: bool = False


@dataclass(frozen=True, slots=True)
class Facts:
    """A snapshot of a job and of everything that affects when it runs.

    Attributes:
        job: The job. Its `now` is the time of the snapshot.
        takers: The live workers that run its kind.
        roles: The role of each live worker.
        kinds: The kinds that any live worker runs.
        is_unknown: Whether the workers that should run it do not have its task in their program.
        pauses: The pauses that apply to the job.
        fleet: The limits of its kind across all workers.
        holder_seen_s: The time since the worker that holds its lease was last seen, or None if that is not registered.
        is_prefetched: Whether it waits in its worker for a slot.
        ahead: The due jobs of its kind that are ahead of it.
        ahead_higher: How many of those have a higher priority.
        ahead_top: The highest priority among them.
        ended: The jobs of its kind that ended in the last hour.
        ended_s: The time since the first of those started.
        place: For a queued job that needs an exec server: its position in the queue for slots.
        calls: For a running job: its exec calls.
        waiting: For a job that waits at a step or for other jobs: what it waits for.
        rivals: The kinds that share a worker's concurrency with its kind, and have jobs of a higher priority.
        target: For a webhook delivery: its target.
        key_uses: For a job that is parked: the first jobs that hold its key.
        job_ahead: The job that it waits for because they have the same unique key.
        transactions: The open transactions that have enqueued a duplicate of it, or changed it.
        cycle: Jobs that wait for each other, and so keep it waiting.
        end: For a job that has ended: what decides the advice.
    """

    job: JobRow
    takers: Sequence[WorkerFacts] = ()
    roles: Sequence[str] = ()
    kinds: Sequence[str] = ()
    pauses: Sequence[PauseFacts] = ()
    fleet: FleetFacts = field(default_factory=FleetFacts)
    holder_seen_s: float | None = None
    ahead: int = 0
    ahead_higher: int = 0
    ahead_top: int | None = None
    ended: int = 0
    ended_s: float = 0.0
    place: QueuePosition | None = None
    calls: Sequence[QueuedCall] = ()
    waiting: WaitFacts | None = None
    rivals: Sequence[RivalKind] = ()
    target: TargetFacts | None = None
    key_uses: Sequence[KeyUse] = ()
    job_ahead: JobAhead | None = None
    transactions: Sequence[OpenTransaction] = ()
    cycle: Cycle | None = None
    end: EndFacts = field(default_factory=EndFacts)
    unread: int = 0
    """How many messages an ended job has not received."""
    is_prefetched: bool = False
    chunk: UnfilledChunk | None = None
    is_unknown: bool = False
    unknown_since: datetime | None = None
    """Since when a queued job waits for a worker that knows all its arguments."""


def seconds_ago(job: JobRow, when: datetime | None) -> float:
    """Returns how many seconds before the snapshot `when` was, or 0 if it is None."""
    if when is None:
        return 0.0
    return (job.now - when).total_seconds()
