"""Schedules that are stored at run time: their validation, the requests that manage them, and their runs.

The due times follow the rules of passes, in `rota.queue.periodic`. See docs/adr/0005-periodic-tasks.md.
"""

import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import Struct, structs

from rota.errors import EnqueueError, PayloadError, SettingsError
from rota.formats.durations import to_seconds
from rota.model.ids import JobId
from rota.model.stored_options import LEFT_OUT, refused_by, with_fields
from rota.queue import periodic
from rota.queue.arguments.metadata import metadata_json, metadata_of, with_entry
from rota.queue.arguments.option_fields import SCHEDULE_FIELDS, as_options, given_fields
from rota.queue.arguments.validation import is_number
from rota.queue.conditions import KeyLimit
from rota.queue.declarations.default_zone import check_default_zone
from rota.queue.job import Enqueued, NewJob, State, open_key
from rota.queue.new_job import build_job, how_to_remove, values_of
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.scalars import to_builtin
from rota.queue.periodic import INTERVAL_S_MAX, INTERVAL_S_MIN, Cron, Every, next_due

PAYLOAD_BYTES_MAX: Final = 256 * 1024
"""The largest payload. Workers and lists read a hundred schedules at once."""
METADATA_BYTES_MAX: Final = 7 * 1024
"""A job's limit, less the room for the entry `schedule`."""
CRON_CHARS_MAX: Final = 1000
"""Enough to list every value of every field."""
_NAME: Final = re.compile(r"(?! )[^\x00-\x1f\x7f]{1,200}(?<! )")


@dataclass(frozen=True, slots=True)
class Schedule:
    """A stored schedule, as `app.schedules` returns it.

    Attributes:
        name: Its name, which is unique within its tenant.
        tenant: The tenant of the schedule and its jobs, if any.
        kind: The name of its task.
        payload: The input of its jobs, as JSON values. For a task, the arguments by name.
        cron: Its cron expression, or None if it has an interval.
        tz: The time zone of the cron expression.
        every_s: Its interval in seconds, or None if it has a cron expression.
        priority: The priority of its jobs.
        max_tries: Their number of tries (attempts), or None for the task's.
        timeout_s: Their time limit, or None for the task's.
        queue: Their queue, or None for the task's.
        expires_s: How long after its due time a run may still start, or None for no limit.
        metadata: The metadata of its jobs.
        paused: Whether it is paused.
        next_run_at: The next due time, or None if the schedule is paused or its timing is invalid.
        last_run_at: The due time of the latest run, if there was one.
        last_job_id: The job of that run, unless a change of the schedule has cancelled it.
        error: Why workers cannot enqueue its runs, or None.
        order_key: The order key of its jobs, if any.
        key_limit: Their key limit, if any.
    """

    name: str
    tenant: str | None
    kind: str
    payload: Any
    cron: str | None
    tz: str | None
    every_s: float | None
    priority: int
    max_tries: int | None
    timeout_s: float | None
    queue: str | None
    expires_s: float | None
    metadata: dict[str, Any]
    paused: bool
    next_run_at: datetime | None
    last_run_at: datetime | None
    last_job_id: JobId | None
    error: str | None
    order_key: str | None = None
    key_limit: KeyLimit | None = None


@with_fields(SCHEDULE_FIELDS, required=True)
class Definition(Struct, frozen=True, kw_only=True):
    """The columns that an application sets. `payload` and `metadata` are JSON text, and an empty tenant means none."""

    tenant: str
    name: str
    kind: str
    payload: str
    cron: str | None
    tz: str | None
    every_s: float | None
    priority: int
    expires_s: float | None
    metadata: str
    payload_notes: str | None = None

    @property
    def key(self) -> str:
        """The open key of the runs, as in the SQL function `schedule_key`."""
        return f"schedule:{len(self.tenant)}:{self.tenant}:{self.name}"

    @property
    def trace(self) -> str:
        """The metadata in the form of a job's `trace`."""
        return f"\n{self.metadata}"

    def timing(self) -> Every | Cron:
        """Returns the interval or the cron expression. Raises `EnqueueError` if it is invalid."""
        return _timing(self.name, self.cron, self.tz, self.every_s)


class ReplacedTiming(Struct, frozen=True):
    """A timing that was replaced before a worker had computed its first due time."""

    cron: str | None
    tz: str | None
    every_s: float | None
    since: datetime
    until: datetime


class ScheduleRow(Definition, frozen=True, kw_only=True):
    """A row of the table `schedules`, which documents the columns. `run` is the answer to `RunSchedule`."""

    paused: bool = False
    created_at: datetime
    timing_set_at: datetime
    due_at: datetime | None = None
    last_due_at: datetime | None = None
    last_job_id: JobId | None = None
    error: str | None = None
    replaced_timings: tuple[ReplacedTiming, ...] = ()
    manual_run_at: datetime | None = None
    run: Enqueued | None = None

    @property
    def definition(self) -> Definition:
        """The part of the row that changes only with an edit."""
        return Definition(**{name: getattr(self, name) for name in Definition.__struct_fields__})


class SetSchedule(Definition, frozen=True, kw_only=True):
    """Creates or replaces a schedule. If `paused` is None, it stays as it is."""

    paused: bool | None


class GetSchedule(Struct, frozen=True):
    """Reads a schedule."""

    tenant: str
    name: str


class PauseSchedule(Struct, frozen=True):
    """Pauses or resumes a schedule."""

    tenant: str
    name: str
    paused: bool


class RunSchedule(Struct, frozen=True):
    """Enqueues an extra run of a schedule, unless it has an open one."""

    tenant: str
    name: str


class DeleteSchedule(Struct, frozen=True):
    """Deletes a schedule."""

    tenant: str
    name: str


class ListSchedules(Struct, frozen=True):
    """Lists the schedules of one tenant, or with None of all, that sort after a tenant and a name."""

    tenant: str | None = None
    prefix: str = ""
    after_tenant: str = ""
    after_name: str = ""
    limit: int | None = None


ScheduleRequest = SetSchedule | GetSchedule | PauseSchedule | RunSchedule | DeleteSchedule | ListSchedules
"""A store answers each of these with the rows that it has read, written or deleted."""


class LastRun(NamedTuple):
    """The open run of a schedule, or else the last one that ended."""

    state: State
    finished_at: datetime | None


class Advance(NamedTuple):
    """A schedule's next due time, and the run to enqueue now with its due time, if there is one."""

    due_at: datetime
    run: NewJob | None = None
    run_due_at: datetime | None = None


def define(
    name: str,
    job: NewJob,
    *,
    project_zone: str | None = None,
    cron: Any = None,
    tz: Any = None,
    every_s: Any = None,
    paused: Any = None,
) -> SetSchedule:
    """Validates a schedule whose runs are copies of `job`. `Schedules.set` documents the arguments and the errors."""
    name = checked_name(name)
    timing = _timing(name, cron, tz, to_builtin(to_seconds(every_s)))
    if not isinstance(paused, bool | None):
        raise EnqueueError(f"Invalid paused={paused!r}: use True, False or None.")
    if job.kind.startswith("rota."):
        raise EnqueueError(f"The task {job.kind!r} is Rota's own, and cannot be scheduled.")
    values = {field: value for field, value in values_of(job).items() if value or field != "delay_s"}
    for refused in refused_by("schedule", values):
        reason = LEFT_OUT["schedule"][refused]
        raise EnqueueError(
            f"The schedule {name!r} cannot keep the option {refused}: {reason}. {how_to_remove(refused)}"
        )
    if "expires_at" in values:
        raise EnqueueError(f"The schedule {name!r} cannot keep the option expires as a time: give a duration.")
    try:
        if isinstance(timing, Cron) and tz is None:
            check_default_zone(timing.line, project_zone=project_zone, name=name)
        expires_s = periodic.checked_expiry(values.get("expires_s"), name=name)
    except SettingsError as error:
        raise EnqueueError(str(error)) from None
    if "schedule" in metadata_of(job.trace):
        raise EnqueueError(f"The schedule {name!r} has the metadata key 'schedule', which Rota sets. Rename it.")
    metadata = metadata_json(job.trace, with_notes=True) or "{}"
    for what, text, most in (("payload", job.payload, PAYLOAD_BYTES_MAX), ("metadata", metadata, METADATA_BYTES_MAX)):
        if len(text.encode()) > most:
            raise PayloadError(f"The {what} of the schedule {name!r} is over {most // 1024} KiB. Pass an ID instead.")
    options: dict[str, Any] = {field: values.get(field) for field in SCHEDULE_FIELDS}
    options.update(tenant=str(job.tenant or ""), priority=job.priority or 0, expires_s=expires_s, metadata=metadata)
    return SetSchedule(
        name=name,
        kind=job.kind,
        payload=job.payload,
        payload_notes=job._payload_notes,
        cron=to_builtin(cron),
        tz=to_builtin(timing.tz) if isinstance(timing, Cron) and tz is not None else None,
        every_s=timing.interval_s if isinstance(timing, Every) else None,
        paused=paused,
        **options,
    )


def as_run(job: NewJob, name: str, *, tenant: str | None, default_tenant: str | None) -> NewJob:
    """Returns a job without the key and the start time that its task declares, because a schedule has its own.

    Args:
        name: The name of the schedule.
        tenant: The tenant that the caller has named, which overrides a declared one.
        default_tenant: The tenant in which the other calls look for a schedule if they name none.

    Raises:
        EnqueueError: A declared tenant would hide the schedule from those calls.
    """
    declared = job._declared or ()
    if job.dedupe is not None and "dedupe" in declared:
        job = structs.replace(job, dedupe=None, delay_s=job.delay_s if job.dedupe.wait_s is None else None)
    if "run_after" in declared or "delay_s" in declared:
        job = structs.replace(job, run_after=None, delay_s=None)
    if "tenant" not in declared:
        return job
    if tenant is not None:
        return structs.replace(job, tenant=tenant)
    if (job.tenant or None) != (default_tenant or None):
        argument = f"tenant={job.tenant!r} (or --tenant)" if job.tenant else "tenant=rota.NO_TENANT"
        raise EnqueueError(
            f"Task {job.kind!r} declares the tenant of this job, but a tenant also identifies the schedule {name!r}. "
            f"Pass {argument} to this and the other calls for that schedule."
        )
    return job


def checked_name(name: Any) -> str:
    """Returns the name of a schedule. Raises `EnqueueError` if it is invalid."""
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise EnqueueError(
            f"Invalid schedule name {name!r:.60}: use a string of 1 to 200 characters, without control characters or "
            "surrounding spaces."
        )
    check_text("The name of a schedule", name)
    return str.__str__(name)


def label_of(tenant: str | None, name: str) -> str:
    """Names a schedule in a message."""
    return f"{name!r} of the tenant {tenant!r}" if tenant else repr(name)


def advance(row: ScheduleRow, last: LastRun | None, *, now: datetime) -> Advance:
    """Decides whether a schedule runs now. Missed times become one run, and those during a run are skipped.

    Raises:
        RotaError: The stored schedule is invalid.
    """
    timing = row.timing()
    due_at = _due_at(row)
    if last is not None and last.state is not State.EXPIRED and (busy_until := last.finished_at or now) >= due_at:
        due_at = next_due(timing, due_at=due_at, now=min(busy_until, now))
    # A run that is past its deadline holds the key until a worker ends it, which is imminent.
    if due_at > now or last == LastRun(State.EXPIRED, None):
        return Advance(due_at)
    if (unexpired := periodic.after_expiry(timing, due_at, row.expires_s, now=now)) and unexpired <= now:
        due_at = unexpired
    return Advance(next_due(timing, due_at=due_at, now=now), run_of(row, due_at), due_at)


def describe(row: ScheduleRow) -> Schedule:
    """Returns the public form of a row."""
    next_run_at = None
    with suppress(EnqueueError):
        next_run_at = None if row.paused else _due_at(row)
    last_run_at = max(filter(None, (row.last_due_at, row.manual_run_at)), default=None)
    values = structs.asdict(row) | as_options(given_fields(row))
    values.update(
        tenant=row.tenant or None,
        payload=_decoded(row.payload),
        metadata=metadata_of(row.trace),
        next_run_at=next_run_at,
        last_run_at=last_run_at and last_run_at.astimezone(UTC),
    )
    return Schedule(**{name: values[name] for name in values.keys() & Schedule.__annotations__})


def _decoded(text: str) -> Any:
    # SQL can store JSON that Python cannot read. Such a schedule must not break a list.
    with suppress(ValueError, RecursionError):
        return msgspec.json.decode(text)
    return None


def _due_at(row: ScheduleRow) -> datetime:
    if row.due_at is not None:
        return row.due_at.astimezone(UTC)
    previous = (row.last_due_at or row.created_at).astimezone(UTC)
    for old in row.replaced_timings:
        with suppress(EnqueueError):  # The change may have repaired it.
            due_at = next_due(_timing(row.name, old.cron, old.tz, old.every_s), due_at=previous, now=old.since)
            if due_at <= old.until:
                return due_at
    return next_due(row.timing(), due_at=previous, now=row.timing_set_at)


def run_of(row: ScheduleRow, due_at: datetime) -> NewJob:
    """Returns the job for a due time. The SQL function `add_manual_run` builds the same one."""
    options = as_options(given_fields(row))
    options.update(
        tenant=row.tenant or None,
        dedupe=open_key(row.key),
        expires=periodic.deadline(due_at, row.expires_s),
        metadata=None,
    )
    trace = with_entry(row.trace, "schedule", {"name": row.name, "due_at": due_at.isoformat()})
    return structs.replace(
        build_job(row.kind, **options), trace=trace, payload=row.payload, _payload_notes=row.payload_notes
    )


def _timing(name: str, cron: Any, tz: Any, every_s: Any) -> Every | Cron:
    if (cron is None) == (every_s is None):
        raise EnqueueError(f"The schedule {name!r} needs either a cron expression or an interval.")
    if cron is None:
        if tz is not None:
            raise EnqueueError(f"The schedule {name!r} has an interval, which is elapsed time: give no time zone.")
        if not is_number(every_s, INTERVAL_S_MIN, INTERVAL_S_MAX):
            raise EnqueueError(f"The schedule {name!r} has the interval {every_s!r}: give 1 second to ten years.")
        return Every(float(every_s))
    if not isinstance(cron, str) or len(cron) > CRON_CHARS_MAX:
        raise EnqueueError(f"Invalid cron={cron!r:.60}: use a string of at most {CRON_CHARS_MAX:,} characters.")
    try:
        timing = periodic.cron_schedule(cron, "UTC" if tz is None else tz)
        periodic.check(timing, name=name)
    except SettingsError as error:
        raise EnqueueError(str(error)) from None
    return timing
