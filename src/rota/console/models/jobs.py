"""Jobs as the API returns them and the pages show them."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any
from uuid import UUID

from msgspec import Raw, Struct

from rota.model.stored_options import LABELLED, with_fields
from rota.queue.admin.actions import Action, Actor, Subject, is_built_in, is_periodic, outlasts_run_now, refusal
from rota.queue.admin.details import BatchSummary, Relative, StoredJson, progress_of
from rota.queue.admin.timeline import CurrentStep
from rota.queue.history.tries import StoredLogEntry, Try
from rota.queue.job import JobRow, Scope, State
from rota.queue.monitor.overview import ERROR_MAX, JobCount
from rota.queue.monitor.substates import Substate
from rota.queue.monitor.waits import Waiting, awaited_key, due_at


class JobFields(Struct, frozen=True, kw_only=True):
    """The fields that lists and single jobs share.

    `waiting_for` has the signals, sleeps and jobs that a queued job waits for. If none of them has a time, `run_after`
    is null. `substate` tells why a queued job is not due. `queues` has the queue that the job names, or else those of
    its task. A leased job that is `prefetched` waits in its worker for a slot.
    """

    id: UUID
    kind: str
    tenant: str | None
    state: State
    priority: int
    tries: int
    max_tries: int | None
    place: str
    worker: str | None
    created_at: datetime
    run_after: datetime | None
    started_at: datetime | None
    finished_at: datetime | None
    cancel_asked_at: datetime | None
    compensation_asked_at: datetime | None
    last_error: str | None
    progress_fraction: float | None
    progress_text: str | None
    waiting_for: list[Waiting]
    waiting_for_key: str | None = None
    substate: Substate | None = None
    queues: Sequence[str] = ()
    prefetched: bool = False


class ListedJob(JobFields, frozen=True, kw_only=True):
    """A job in a list. `payload_preview` is the beginning of its payload, if the user may see that.

    `step` is set only in a list of workflows, for a job with at most 1,000 steps.
    """

    payload_preview: str | None
    step: CurrentStep | None = None


class JobList(Struct, frozen=True):
    """A page of jobs, newest first. Pass `next` as `cursor` until it is null.

    If `partial` is set, the search stopped at its bound: it read the jobs back to the time `searched_back_to`, and the
    page may be short or empty. `searched` is the number of jobs that it read, and is null for a tenant's user.
    """

    jobs: list[ListedJob]
    next: UUID | None
    partial: bool
    searched: int | None
    searched_back_to: datetime | None
    now: datetime


class JobTry(Struct, frozen=True):
    """One run of a job. `outcome` is `running` for the current one. `traceback` needs the right to see payloads."""

    epoch: int
    worker: str | None
    started_at: datetime
    ended_at: datetime | None
    outcome: str
    error: str | None = None
    error_class: str | None = None
    fingerprint: str | None = None
    traceback: str | None = None


@with_fields(LABELLED, required=True)
class JobInFull(JobFields, frozen=True, kw_only=True):
    """A job with its runs, oldest first, and its relatives.

    Unless `contents_shown` is set, `payload`, `metadata`, `result` and `progress` are null. A payload or result over
    64 KiB is also null, is named in `too_large`, and has its own URL. `children` has the newest ten. `actions` are
    those that the user can apply in the job's state. `blocks_key` is set while a failed job blocks its order key.
    """

    heartbeat_at: datetime | None
    lease_until: datetime | None
    key: str | None
    key_scope: Scope | None
    trace: str | None
    expires_at: datetime | None
    key_limit: str | None
    blocks_key: bool
    contents_shown: bool
    payload: Raw
    metadata: Raw
    result: Raw
    progress: Raw
    too_large: list[str]
    runs: list[JobTry]
    parent: Relative | None
    children: list[Relative]
    more_children: bool
    batch: BatchSummary | None
    actions: list[Action]
    now: datetime


class JobLogLine(Struct, frozen=True):
    """A log record of a job's task. `epoch` identifies the run."""

    epoch: int
    logged_at: datetime
    level: str
    event: str
    fields: Raw


class JobLogLines(Struct, frozen=True):
    """The last records of a job's log, oldest first. `more` tells whether there are earlier ones."""

    lines: list[JobLogLine]
    more: bool


def fields_of(job: JobRow, waits: Sequence[Waiting], *, contents: bool) -> dict[str, Any]:
    """Returns the values of `JobFields`. Progress is included only with `contents`."""
    values = {name: getattr(job, name) for name in JobFields.__struct_fields__ if hasattr(job, name)}
    fraction, text = progress_of(job) if contents else (None, None)
    values.update(worker=job.leased_by, progress_fraction=fraction, progress_text=text)
    return values | {"run_after": due_at(job), "waiting_for": list(waits), "waiting_for_key": awaited_key(job)}


def listed_job(job: JobRow, preview: StoredJson | None, waits: Sequence[Waiting], **fields: Any) -> ListedJob:
    """Converts a job for a list. `preview` is None if the user may not see the job's contents."""
    values = fields_of(job, waits, contents=preview is not None)
    values.update(last_error=job.last_error and job.last_error[:ERROR_MAX])
    text = None
    if preview is not None:
        text = preview.text if preview.complete else f"{preview.text}…"
    return ListedJob(**values, payload_preview=text, **fields)


def raw_json(value: StoredJson | None) -> Raw:
    """Returns a stored value for a response, or null if it was not read completely."""
    return Raw(value.text) if value is not None and value.complete else Raw(b"null")


def runs_of(job: JobRow, tries: Sequence[Try]) -> list[JobTry]:
    """Returns the stored tries, followed by the current run or an immediate success, which have no stored try."""
    runs = [_stored_run(one) for one in tries]
    stored = any(one.epoch >= job.lease_epoch for one in tries)
    if not stored and job.started_at is not None and job.state in (State.LEASED, State.DONE):
        outcome = "running" if job.state is State.LEASED else "done"
        runs.append(JobTry(job.lease_epoch, job.leased_by, job.started_at, job.finished_at, outcome))
    return runs


def _stored_run(stored: Try) -> JobTry:
    return JobTry(
        epoch=stored.epoch,
        worker=stored.holder,
        started_at=stored.started_at,
        ended_at=stored.stopped_at or stored.ended_at,
        outcome=stored.ended.value,
        error=stored.error,
        error_class=stored.error_class,
        fingerprint=stored.fingerprint,
        traceback=stored.traceback,
    )


def actions_for(job: JobRow, batch: BatchSummary | None, waits: Sequence[Waiting], *, actor: Actor) -> list[Action]:
    """Returns the actions that apply to a job in its current state."""
    subject = Subject(
        job.state,
        for_runner=job.place != "worker",
        built_in=is_built_in(job.kind),
        periodic=is_periodic(job.kind, job.dedupe_key),
        due=job.run_after <= job.now,
        batch_open=batch is not None and batch.open,
        waiting=outlasts_run_now(waits) or awaited_key(job) is not None,
    )
    return [action for action in Action if refusal(action, subject, actor=actor) is None]


def log_line(record: StoredLogEntry) -> JobLogLine:
    """Converts a stored log record."""
    return JobLogLine(record.epoch, record.logged_at, record.level, record.event, Raw(record.fields or "{}"))


def tab_counts(counts: Sequence[JobCount], kinds: Sequence[str]) -> Mapping[str, int]:
    """Adds up the counts of these kinds (by default, of all) by state and substate, with `due` and `all`.

    The prefetched jobs are under `prefetched` instead of their state.
    """
    totals = dict.fromkeys([*State, *Substate, "due", "prefetched", "all"], 0)
    for count in counts:
        if not kinds or count.kind in kinds:
            totals[count.state] += count.count - count.prefetched
            totals["prefetched"] += count.prefetched
            totals["all"] += count.count
            totals["due"] += count.due
            for substate, jobs in count.substates.items():
                totals[substate] += jobs
    return totals
