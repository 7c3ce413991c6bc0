"""The data types of the queue: job states, unique keys, and the arguments and results of the store's methods.

Types with one instance per job are msgspec Structs, which are ten times faster to create than dataclasses.
`NEXT_STATES` defines the allowed state transitions, and both stores are tested against it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final
from uuid import UUID

from msgspec import Struct, structs

from rota.formats.durations import Duration, to_seconds
from rota.model.ids import BatchId, JobId
from rota.model.lease import Lease
from rota.queue.conditions import Conditions
from rota.queue.failures import Failure, from_message
from rota.queue.history.tries import EndReason, TryEnd
from rota.queue.limits import NO_LIMITS, Chunking, Limits, Override
from rota.queue.record import Record


class State(StrEnum):
    """The state of a job. The last four are final.

    Attributes:
        QUEUED: Waiting for its due time or for a free slot.
        RUNNING: A worker is running it. Its value, as in SQL and JSON, is `leased`. It equals that and `running`.
        LEASED: Another name for `RUNNING`.
        DONE: Succeeded, or the duplicate that took over its work has.
        FAILED: Failed and will not be retried automatically (a dead letter).
        CANCELLED: Cancelled.
        EXPIRED: Not started by its deadline, or a runner's session that timed out.
    """

    QUEUED = "queued"
    LEASED = "leased"
    RUNNING = LEASED
    DONE = "done"
    FAILED = "failed"
    CANCELLED = "cancelled"
    EXPIRED = "expired"

    def __eq__(self, other: object) -> bool:
        return (self is State.LEASED and isinstance(other, str) and str(other) == "running") or str.__eq__(self, other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = str.__hash__

    @classmethod
    def _missing_(cls, value: object) -> State | None:
        return cls.LEASED if value == "running" else None


MESSAGE_KIND: Final = "kombu.message"
"""The kind of the job for a kombu message that is not a task. A consumer takes it, and no worker."""
CANCEL_GRACE_S: Final = 30.0
"""How long a worker has to respond to a cancellation before the sweep ends the job."""

ENDED: Final = frozenset({State.DONE, State.FAILED, State.CANCELLED, State.EXPIRED})

NEXT_STATES: Final[Mapping[State, frozenset[State]]] = {
    # By a claim, a cancellation, a deadline, or the end of the duplicate that does its work.
    State.QUEUED: frozenset({State.LEASED, *ENDED}),
    # By finish, release or sweep.
    State.LEASED: frozenset({State.QUEUED, State.DONE, State.FAILED, State.CANCELLED, State.EXPIRED}),
    State.DONE: frozenset(),
    # By a manual retry.
    State.FAILED: frozenset({State.QUEUED}),
    State.CANCELLED: frozenset({State.QUEUED}),
    State.EXPIRED: frozenset({State.QUEUED}),
}


class Scope(StrEnum):
    """The scope of a uniqueness key: which other jobs count as duplicates."""

    OPEN = "open"
    """At most one queued or running job per key."""

    QUEUED = "queued"
    """At most one queued job per key. A running job does not count, because it may have read outdated data."""

    FOREVER = "forever"
    """At most one job per key, ever, even after that job has ended and been pruned."""

    THROTTLE = "throttle"
    """At most one new job per key in each time window, whatever became of the previous one."""


class OnDuplicate(StrEnum):
    """What an enqueue does to the queued job that already has its queued-scope key."""

    KEEP = "keep"
    """Leaves it unchanged."""

    REPLACE = "replace"
    """Replaces its payload."""

    MERGE = "merge"
    """Appends the arrays of the new payload to those of its payload."""

    DEBOUNCE = "debounce"
    """Replaces its payload and restarts its delay."""


REPLACE_RUNNING: Final = "replace_running"
"""The `dedupe_scope` of a replace key with `cancel_running`."""


@dataclass(frozen=True, slots=True)
class Dedupe:
    """A uniqueness (deduplication) key with its scope. Create one with `open_key` or another `*_key` function.

    Attributes:
        key: 1 to 500 characters.
        scope: Which other jobs count as duplicates.
        twin: What happens to the queued duplicate. Only for the scope `QUEUED`.
        window_s: For `THROTTLE`, the length of the window. For `DEBOUNCE`, the longest total delay.
        wait_s: For `DEBOUNCE`, the delay after each enqueue.
        cancel_running: For `REPLACE`, whether a job of the key that has started is cancelled.
    """

    key: str
    scope: Scope
    twin: OnDuplicate = OnDuplicate.KEEP
    window_s: float | None = None
    wait_s: float | None = None
    cancel_running: bool = False

    @property
    def word(self) -> str:
        """The `dedupe_scope` argument of the SQL functions, which says in one word how the key works."""
        if self.cancel_running:
            return REPLACE_RUNNING
        return self.scope.value if self.twin is OnDuplicate.KEEP else self.twin.value


def open_key(key: str) -> Dedupe:
    """Returns a key for a unique job, to pass as `dedupe=`.

    While a job with this key is queued or running, enqueueing the key again returns the existing job. Keys are shared
    by all tasks.

    Args:
        key: 1 to 500 characters.
    """
    return Dedupe(key, Scope.OPEN)


def queued_key(key: str) -> Dedupe:
    """Returns a key that allows one queued job at a time, to pass as `dedupe=`.

    While a job with this key is queued, enqueueing the key again returns that job. A running job does not count, so one
    more can be queued, which starts when that one has ended.

    Args:
        key: 1 to 500 characters.
    """
    return Dedupe(key, Scope.QUEUED)


def forever_key(key: str) -> Dedupe:
    """Returns an idempotency key, to pass as `dedupe=`.

    The key creates one job, ever. Enqueueing it again returns that job's id, even after the job has ended and been
    pruned.

    Args:
        key: 1 to 500 characters.
    """
    return Dedupe(key, Scope.FOREVER)


def replace_key(key: str, *, cancel_running: bool = False) -> Dedupe:
    """Like `queued_key`, but enqueueing a duplicate replaces the payload of the queued job.

    Args:
        key: 1 to 500 characters.
        cancel_running: Also cancels the job with this key that has started, when the enqueue commits. The new job
            starts once that one has stopped.
    """
    return Dedupe(key, Scope.QUEUED, OnDuplicate.REPLACE, cancel_running=bool(cancel_running))


def merge_key(key: str) -> Dedupe:
    """Like `queued_key`, but enqueueing a duplicate merges its payload into that of the queued job.

    Lists are concatenated, also in the fields of a task's only argument. Other values are replaced, including those
    of a fixed-length type like `tuple[int, int]`. An enqueue raises `PayloadError` if its payload has no list, or if
    the merged payload would exceed 16 MiB.

    Args:
        key: 1 to 500 characters.
    """
    return Dedupe(key, Scope.QUEUED, OnDuplicate.MERGE)


def debounce_key(key: str, *, wait_s: Duration, at_most_s: Duration | None = None) -> Dedupe:
    """Returns a key that debounces a job, to pass as `dedupe=`.

    Like `queued_key`, but each enqueue replaces the payload and restarts the delay. The job runs once the key has not
    been enqueued for `wait_s` seconds.

    Args:
        key: 1 to 500 characters.
        wait_s: The seconds from the last enqueue until the job is due.
        at_most_s: The seconds from the first enqueue after which the job is due regardless. None means no limit.
    """
    return Dedupe(key, Scope.QUEUED, OnDuplicate.DEBOUNCE, window_s=to_seconds(at_most_s), wait_s=to_seconds(wait_s))


def throttle_key(key: str, *, window_s: Duration) -> Dedupe:
    """Returns a key that throttles a job, to pass as `dedupe=`.

    The key creates at most one job per window. Enqueueing it again within the window returns that job, whatever its
    state.

    Args:
        key: 1 to 500 characters.
        window_s: The length of the window in seconds, counted from the enqueue that created the job.
    """
    return Dedupe(key, Scope.THROTTLE, window_s=to_seconds(window_s))


class NewJob[ResultT = Any](Struct, frozen=True, gc=False):
    """A validated job that has not been enqueued yet. Create one with `App.new`.

    Attributes:
        kind: The name of the job's task.
        payload: The payload, as JSON text.
        priority: Higher priorities run first. None means 0.
        tenant: The organisation that the job belongs to, if any.
        dedupe: The job's uniqueness key, if any.
        run_after: The earliest time at which the job may start.
        delay_s: The same, in seconds after the enqueue.
        max_tries: The maximum number of tries (attempts). None means the task's setting.
        trace: The W3C `traceparent` of the span that enqueued the job.
        parent_id: The job's parent, if any.
        batch_id: The batch that the job belongs to, if any.
        timeout_s: How long one try may run. None means the task's setting.
        after: The jobs that must have ended before this one may start.
        runs_after_failure: Whether it runs even if one of them did not succeed. Otherwise it is cancelled.
        conditions: Its queue, deadline, order key and key limit, if it has any.
    """

    kind: str
    payload: str = "{}"
    priority: int | None = None
    tenant: str | None = None
    dedupe: Dedupe | None = None
    run_after: datetime | None = None
    delay_s: float | None = None
    max_tries: int | None = None
    trace: str | None = None
    parent_id: JobId | None = None
    batch_id: BatchId | None = None
    timeout_s: float | None = None
    after: tuple[JobId, ...] = ()
    runs_after_failure: bool = False
    conditions: Conditions | None = None
    # The columns tenant_from, execution_id, baggage and payload_notes, which schema/job_tables.sql describes.
    _tenant_from: JobId | None = None
    _execution_id: str | None = None
    _baggage: str | None = None
    _payload_notes: str | None = None
    # The options that come from the task's declaration and not from the enqueue. It is not stored.
    _declared: tuple[str, ...] | None = None


_INSTEAD_OF: Final = {
    **dict.fromkeys(("get", "result", "wait"), "result"),
    **dict.fromkeys(("ready", "state", "status"), "status"),
    **dict.fromkeys(("cancel", "revoke"), "cancel"),
}
"""The method of `App` for each attribute that the jobs of other queues have."""


class Enqueued[ResultT = Any](Record, frozen=True, gc=False, omit_defaults=True):
    """The result of enqueueing one job. For type checkers, `Enqueued[str]` is a job whose result is a `str`.

    Attributes:
        id: The id of the new job, or of the existing job that has the same key.
        created: False if the job was a duplicate, so that no job was added.
    """

    id: JobId
    created: bool
    # For a duplicate, the task that the caller has enqueued. The existing job may belong to another.
    _task: str | None = None

    def keys(self) -> tuple[str, ...]:
        """Returns the names of the public fields."""
        return ("id", "created")

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Enqueued) and (self.id, self.created) == (other.id, other.created)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash((self.id, self.created))

    def __repr__(self) -> str:
        return f"Enqueued(id={self.id!r}, created={self.created})"

    if not TYPE_CHECKING:
        # Hidden from type checkers, which would otherwise accept every attribute.
        def __getattr__(self, name):
            method = _INSTEAD_OF.get(name)
            advice = f": use app.sync.{method}(job), or `await app.{method}(job)`" if method else ""
            raise AttributeError(f"An enqueued job has no attribute {name!r}{advice}.")


class FoundJob(Struct, frozen=True, gc=False):
    """The job that holds a unique key."""

    id: JobId
    tenant: str | None


class EnqueuedBatch(Record, frozen=True):
    """The result of enqueueing a batch.

    Attributes:
        id: The id of the batch.
        jobs: The result for each job, in the order given.
    """

    id: BatchId
    jobs: list[Enqueued]


class FullKind(Struct, frozen=True, gc=False):
    """A kind without a free slot, as passed to a poll: how many of its jobs are running, and their lowest priority."""

    kind: str
    running: int
    lowest: int


class ClaimRequest(Struct, frozen=True, gc=False):
    """The jobs of one kind that a worker wants to claim.

    Attributes:
        free: The most jobs to claim for free slots.
        max_tries: The kind's setting, for jobs that have none of their own.
        lowest: The lowest priority to claim. None means any.
        after: With round-robin among tenants, the tenant that was served last.
        prefetch: The most jobs to claim beyond `free`, for a kind without `limits`. See `prefetch.sql`.
        running: For `claim_shared`, how many jobs of the kind the worker runs.
        ceiling: For `claim_shared`, the highest priority with which the kind competes.
        chunking: Set for a chunk task, whose request is for `claim_chunks`. `free` and `limits` then count calls.
    """

    kind: str
    free: int
    lease_s: float
    max_tries: int
    lowest: int | None = None
    limits: Limits = NO_LIMITS
    after: str | None = None
    prefetch: int = 0
    running: int = 0
    ceiling: int | None = None
    chunking: Chunking | None = None

    def behind(self, tenant: str | None) -> ClaimRequest:
        """Returns a copy that continues the round-robin after `tenant`."""
        return structs.replace(self, after=tenant)


class ClaimedJob(Struct, frozen=True, gc=False):
    """A job as returned by a claim. `payload` and `progress` are JSON text.

    Its times are Unix timestamps, because few handlers read them and creating two datetimes costs more than all other
    columns together. `timeout_s` is the job's own timeout, which overrides that of its kind. `crashes` and
    `solo_crashes` count the leases that it has lost, if any; see `rota.queue.crashes`. `_has_steps` is true if an
    earlier run has stored a step, and `_key_stage` is set if the job has an order key or a key limit. `_pausing_job` is
    the ancestor that has paused the tenant which this job has inherited. `_queue` and `_baggage` are for its span.
    `_start_recorded` is true if the claim has done the work of `record_start`, and `_interrupted` if the previous run
    was given back or ended by a shutdown. A claim returns only the first job of a chunk, whose `_chunk` has them all.
    """

    lease: Lease
    kind: str
    tenant: str | None
    payload: str
    priority: int
    tries: int
    max_tries: int
    run_after_unix: float
    created_at_unix: float
    dedupe_scope: Scope | None
    progress: str | None
    trace: str | None
    timeout_s: float | None = None
    crashes: int | None = None
    solo_crashes: int | None = None
    _has_steps: bool | None = None
    _key_stage: str | None = None
    _has_deadline: bool = False
    _pausing_job: JobId | None = None
    _queue: str | None = None
    _baggage: str | None = None
    _payload_notes: str | None = None
    _interrupted: bool = False
    _start_recorded: bool = False
    _chunk: tuple[ClaimedJob, ...] | None = None

    @property
    def id(self) -> JobId:
        """The job's id."""
        return self.lease.job_id

    @property
    def task(self) -> str:
        """The name of the job's task."""
        return self.kind

    @property
    def run_after(self) -> datetime:
        """The time at which the job became due, in UTC."""
        return datetime.fromtimestamp(self.run_after_unix, UTC)

    @property
    def created_at(self) -> datetime:
        """The time at which the job was enqueued, in UTC."""
        return datetime.fromtimestamp(self.created_at_unix, UTC)

    @property
    def order(self) -> tuple[int, float, JobId]:
        """The sort key for queue order: highest priority, then earliest due time, then oldest id."""
        return (-self.priority, self.run_after_unix, self.lease.job_id)


class SharedClaim(Struct, frozen=True):
    """The result of a claim whose kinds compete for the same places.

    Attributes:
        jobs: The claimed jobs, in queue order. Those beyond the share of their kind are prefetched.
        shares: The number of places of each kind that was given any. It may have had fewer jobs.
        priorities: For each kind that had a due job before the claim, the priority of its first, up to its `ceiling`.
        arrivals: The highest priority among the new jobs of each kind.
        ended: The jobs whose successes the claim has written.
    """

    jobs: list[ClaimedJob]
    shares: dict[str, int]
    priorities: dict[str, int]
    arrivals: dict[str, int] = {}
    ended: list[JobId] = []


class ChunkClaim(Struct, frozen=True):
    """The result of a claim for a chunk task.

    Attributes:
        jobs: The first job of each chunk, in queue order.
        ripens_in_s: If the claim has passed over jobs that wait for others, the seconds until the first may start.
        is_cut_short: Whether it has stopped at the most jobs or bytes of one claim.
    """

    jobs: list[ClaimedJob]
    ripens_in_s: float | None = None
    is_cut_short: bool = False


def with_chunks(claimed: Iterable[ClaimedJob]) -> list[ClaimedJob]:
    """Returns all jobs of a claim, which returns only the first of each chunk."""
    return [job for first in claimed for job in first._chunk or (first,)]


def as_chunk(jobs: Sequence[ClaimedJob]) -> ClaimedJob:
    """Returns the job that stands for these jobs of one call."""
    return structs.replace(jobs[0], _chunk=tuple(jobs))


class Outcome(StrEnum):
    """The outcome of a counted try, as the store records it."""

    DONE = "done"
    FAILED = "failed"
    CANCELLED = "cancelled"
    RETRY = "retry"
    AGAIN = "again"
    """The try succeeded, and the same job runs again with its tries reset to 0."""


class Finish(Struct, frozen=True, gc=False):
    """A completion: the outcome of a try, ready to be written.

    Attributes:
        result: JSON text, which may have notes.
        wait_s: For `RETRY` and `AGAIN`, the delay before the job is due again.
        keyed: Write it separately from others, because the job has a queued-scope key or is a run of a pass.
        progress: JSON text. None keeps the stored progress.
        how: How the try ended, if `outcome` does not determine it.
        follow_ups: Jobs to enqueue in the same transaction, if the outcome that is written is `DONE` or `AGAIN`.
        alone: Write it in a commit of its own.
        follows: The pass whose next run is scheduled in the same transaction.
        failure: For `FAILED` and `RETRY`, the class, cause and traceback of the error.
        first_try_wait_s: Set if the try was interrupted. If it has finished a step, it counts as the job's first try,
            and is retried after this delay even if `outcome` is `FAILED`.
        queue: For `RETRY`, the queue to which the job moves.
        payload: The JSON text that replaces the job's payload. It makes a `RETRY` a redelivery (`Reported`).
        progress_step: The step in or after which `progress` was reported.
        progress_after: The steps without which `progress` is not stored: see `rota.queue.progress`.
        failed_step: For `FAILED` and `CANCELLED`, the step whose failure has ended the job.
        undo_jobs: Likewise, the jobs that the run has enqueued after a failure.
    """

    lease: Lease
    outcome: Outcome
    error: str | None = None
    result: str | None = None
    wait_s: float = 0.0
    keyed: bool = False
    progress: str | None = None
    how: TryEnd | None = None
    follow_ups: tuple[NewJob, ...] = ()
    alone: bool = False
    follows: str | None = None
    failure: Failure | None = None
    first_try_wait_s: float | None = None
    queue: str | None = None
    payload: str | None = None
    progress_step: int | None = None
    failed_step: str | None = None
    undo_jobs: tuple[JobId, ...] = ()
    progress_after: bytes | None = None


def as_first_try(finish: Finish) -> Finish:
    """Returns the completion of an interrupted try that has finished a step."""
    return structs.replace(finish, outcome=Outcome.RETRY, wait_s=finish.first_try_wait_s or 0.0, follows=None)


def as_cancelled(finish: Finish) -> Finish:
    """Returns the completion of a success that has come too late, because the job was cancelled."""
    return Finish(finish.lease, Outcome.CANCELLED, progress=finish.progress, progress_step=finish.progress_step)


def failure_to_store(finish: Finish) -> Failure | None:
    """Returns the failure of a failed try, or None for any other. If it was not described, its error is the cause."""
    if finish.failure is None and finish.outcome in (Outcome.FAILED, Outcome.RETRY):
        return from_message(None, finish.error or "")
    return finish.failure


class Release(Struct, frozen=True, gc=False):
    """A request to requeue a job without counting its try. Fields not listed here are as in `Finish`.

    Attributes:
        wait_s: The delay before the job is due again. None keeps `run_after`, and so the job's position in the queue.
        how: How the run ended. None means that it was given back.
        unstart_s: Set if the job never started. It is the window of the kind's rate limit, which is refunded, or 0 if
            there is nothing to refund.
        waits_for: The steps at which the job is suspended. It is due as soon as one of them can continue, or after
            `wait_s`.
        failure: Set with `reason` if the job is suspended because the try of a step failed.
        chunk_max: The size of the job's largest next chunk. None keeps the stored one.
    """

    lease: Lease
    wait_s: float | None = None
    reason: str | None = None
    keyed: bool = False
    progress: str | None = None
    how: TryEnd | None = None
    unstart_s: float | None = None
    alone: bool = False
    waits_for: tuple[str, ...] = ()
    failure: Failure | None = None
    progress_step: int | None = None
    end_reason: EndReason = EndReason.OTHER
    progress_after: bytes | None = None
    chunk_max: int | None = None


class Swept(Struct, frozen=True, gc=False):
    """An expired lease that a sweep ended, and the new state of its job."""

    lease: Lease
    kind: str
    holder: str
    state: State
    tries: int


class Poll(Struct, frozen=True, gc=False):
    """The result of a worker's poll.

    Attributes:
        next_due_s: The seconds until the next job is due. 0 or less means now, and None that no job is queued.
        expired: Whether a lease has expired, so that a sweep is needed.
        cancels: The worker's jobs whose cancellation was requested.
        urgent: For each full kind, the priorities of the due jobs that outrank a running one, highest first.
        paused: The pauses in effect, such as `kind:thumbnail`, `tenant:acme` or `all:`.
        webhooks: Whether a webhook delivery is queued or running.
        overrides: The limits that operators have set in place of the code's, by kind.
        conditions_due_s: The seconds until `Store.admit` has work, or None if it has none.
        schedule_due_s: The seconds until a stored schedule needs a worker, or None if none is active.
    """

    next_due_s: float | None
    expired: bool
    cancels: tuple[JobId, ...]
    urgent: dict[str, list[int]] = {}
    paused: tuple[str, ...] = ()
    webhooks: bool = False
    overrides: dict[str, Override] = {}
    conditions_due_s: float | None = None
    schedule_due_s: float | None = None
    _delayed: bool = False


class Admitted(Struct, frozen=True):
    """The result of `Store.admit`.

    Attributes:
        kinds: The kind of each job that has become free to start.
        expired: The kind of each job that has ended as expired.
        due_s: The seconds until the next call is needed, or None. After any work it is 0 or less, as more may be left.
        waited_s: How long ago the first of these jobs was due, which is how far the claim cursors must go back.
    """

    kinds: list[str]
    expired: dict[JobId, str]
    due_s: float | None
    waited_s: float = 0.0


@dataclass(frozen=True, slots=True)
class JobFilter:
    """Selects jobs to list. None matches any value. Ages are seconds since the job was enqueued."""

    kinds: tuple[str, ...] | None = None
    states: tuple[State, ...] | None = None
    tenant: str | None = None
    older_s: float | None = None
    newer_s: float | None = None


@dataclass(frozen=True, slots=True)
class JobRow:
    """A job's row, for display. In lists, `payload`, `result` and `trace` are None."""

    id: JobId
    kind: str
    tenant: str | None
    priority: int
    state: State
    place: str
    tries: int
    max_tries: int | None
    run_after: datetime
    created_at: datetime
    started_at: datetime | None
    finished_at: datetime | None
    heartbeat_at: datetime | None
    lease_until: datetime | None
    lease_epoch: int
    leased_by: str | None
    dedupe_key: str | None
    dedupe_scope: Scope | None
    last_error: str | None
    progress: str | None
    cancel_asked_at: datetime | None
    now: datetime
    payload: str | None = None
    result: str | None = None
    trace: str | None = None
    execution_id: str | None = None
    parent_id: JobId | None = None
    batch_id: BatchId | None = None
    timeout_s: float | None = None
    compensation_asked_at: datetime | None = None
    queue: str | None = None
    expires_at: datetime | None = None
    order_key: str | None = None
    limit_key: str | None = None
    key_concurrency: int | None = None
    key_rate_count: int | None = None
    key_rate_s: float | None = None
    key_stage: str | None = None
    _payload_notes: str | None = None
    _result_notes: str | None = None


class BatchStatus(Record, frozen=True, gc=False):
    """The progress of a batch.

    Attributes:
        id: The id of the batch.
        created_at: When the batch was enqueued.
        ended_at: When the batch was closed, after its last job ended. None until then.
        jobs: The total number of jobs.
        open: The number of jobs that are queued or running.
        done: The number of jobs that succeeded.
        failed: The number of jobs that failed.
        cancelled: The number of jobs that were cancelled.
        expired: The number of jobs that expired.
        then_kind: The task of the follow-up job (callback), or None if there is none.
        then_id: The id of the follow-up job, once it has been enqueued.
    """

    id: BatchId
    created_at: datetime
    ended_at: datetime | None
    jobs: int
    open: int
    done: int
    failed: int
    cancelled: int
    expired: int
    then_kind: str | None
    then_id: JobId | None


class BatchCounts(Record, frozen=True, gc=False):
    """The final counts of a batch. Its follow-up job receives them in the payload field `batch`.

    Attributes:
        id: The id of the batch.
        jobs: The total number of jobs.
        done: The number of jobs that succeeded.
        failed: The number of jobs that failed.
        cancelled: The number of jobs that were cancelled.
        expired: The number of jobs that expired.
    """

    id: UUID
    jobs: int
    done: int
    failed: int
    cancelled: int
    expired: int


class RetryOutcome(StrEnum):
    """Whether a manual retry queues a job, or the reason why not."""

    QUEUED = "queued"
    LEASED = "leased"
    """The job is running."""
    DONE = "done"
    """The job has succeeded."""
    RUNNER = "runner"
    """It is a runner's job, which ends only once."""
    NO_SUCH_STEP = "no_such_step"
    """The job lacks the chosen step."""
    NEEDS_CHOICE = "needs_choice"
    """Its work may have been undone, it is outdated, or the loser of a race would win. The operator must choose."""
    HELD = "held"
    """Another job holds its uniqueness key."""
    CANCELLED = "cancelled"
    """It is requeued and cancelled again at once, because a job in its `after` did not succeed."""
    BLOCKED = "blocked"
    """It is a dependent that would fail again."""
    DELETED = "deleted"
    """It is a dependent that has been deleted."""


class Retried(Struct, frozen=True, gc=False):
    """The result of a manual retry. `outcome` and `holder` are those of its `RetryPlan`."""

    id: JobId
    outcome: RetryOutcome
    holder: JobId | None = None


class Answer(Struct, frozen=True, gc=False):
    """The state of a job, for a caller that waits for its result. `result` is JSON text."""

    state: State
    result: str | None
    error: str | None
    kind: str = ""
