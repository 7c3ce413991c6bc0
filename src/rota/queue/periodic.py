"""Scheduling of passes (periodic tasks): when they are due, and what happens when their declarations change.

A pass runs at a fixed interval or by a cron expression. Each due time follows from the previous due time, so a late run
does not shift the schedule, and missed runs collapse into one. Intervals measure elapsed time and are not affected by
daylight saving time. Cron expressions follow the local time of their zone, as `cron_times` describes. All stored
times are UTC.
"""

import contextlib
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final
lazy from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

lazy from cronsim import CronSimError

from rota.errors import SettingsError
from rota.formats.durations import to_seconds
from rota.model.ids import JobId
from rota.queue.arguments.validation import is_number
from rota.queue.cron_times import first_after
from rota.queue.declarations.cron import normalize
from rota.queue.pass_run import PassRun as PassRun  # noqa: PLC0414 - pickles may name this module
lazy from rota.queue.fleet.origins import Module, Origins

INTERVAL_S_MIN: Final = 1.0
"""The shortest interval. Workers poll once a second."""
INTERVAL_S_MAX: Final = 315_576_000.0
"""The longest interval: ten years."""
GONE_S: Final = 600.0
"""A pass that no live worker declares is removed after its app has run without it for this time."""

_EVERY, _CRON = "every ", "cron "
_MICROSECOND: Final = timedelta(microseconds=1)


@dataclass(frozen=True, slots=True)
class Every:
    """A schedule with a fixed interval, in seconds of elapsed time."""

    interval_s: float

    def __str__(self) -> str:
        return f"{_EVERY}{self.interval_s:.6f}".rstrip("0").rstrip(".") + " s"


@dataclass(frozen=True, slots=True)
class Cron:
    """A schedule given by a cron expression, in a time zone such as `Europe/Berlin`."""

    line: str
    tz: str = "UTC"

    def __str__(self) -> str:
        return f"{_CRON}{self.line} {self.tz}"


Schedule = Every | Cron


@dataclass(frozen=True, slots=True)
class Declared:
    """A pass as an application declares it.

    Attributes:
        schedule: The `str` of an `Every` or a `Cron`.
        priority: The priority of its runs.
        first_after_s: The delay before the first run of a new pass. None means one interval, or the next cron time.
        expires_s: How long after its due time a run may still start, or None for no limit.
    """

    schedule: str
    priority: int = 0
    first_after_s: float | None = None
    expires_s: float | None = None


@dataclass(frozen=True, slots=True)
class PeriodicRow:
    """A row of the table `passes`, with the state of its open run.

    Attributes:
        due_at: The due time of the open run, or of the last run if none is open.
        extra: Whether the open run was requested manually, with the run at `due_at` still to come.
        missing_since: Since when its app has run without the pass.
        removed_at: When the pass was removed.
        open_state: `queued` or `leased`, or None if no run is open.
        open_run_after: When the open run may start.
        paused: Whether its kind is paused.
        now: The database's current time.
        expires_s: How long after its due time a run may still start, or None for no limit.
        app: The modules of the app that declared it last. It is empty if only the previous release has declared it.
        renamed_to: The pass whose task has this name as an alias. Only one of the two is active at a time.
    """

    name: str
    schedule: str
    priority: int
    due_at: datetime
    extra: bool
    missing_since: datetime | None
    removed_at: datetime | None
    open_id: JobId | None
    open_state: str | None
    open_run_after: datetime | None
    open_tries: int | None
    paused: bool
    now: datetime
    expires_s: float | None = None
    app: tuple[Module, ...] = ()
    renamed_to: str | None = None


@dataclass(frozen=True, slots=True)
class PutPeriodic:
    """A write that stores a pass and ensures an open run at `due_at`. It applies only if the row still equals
    `seen`.
    """

    name: str
    declared: Declared
    due_at: datetime
    seen: PeriodicRow | None
    extra: bool = False


@dataclass(frozen=True, slots=True)
class MarkPeriodic:
    """A write that records whether a pass is still declared. `cancels` is a removed pass's queued run, to be
    cancelled.
    """

    name: str
    missing: bool
    removed: bool = False
    cancels: JobId | None = None


def key_of(name: str) -> str:
    """Returns the open-scope key of a pass's runs, which allows one open run across all workers."""
    return f"pass:{name}"


def cron_schedule(line: Any, tz: Any) -> Cron:
    """Builds the schedule for the arguments of `@app.cron`. Use `check` to validate it fully.

    Raises:
        SettingsError: An argument has the wrong type, or the expression uses an unsupported feature.
    """
    if not isinstance(line, str):
        raise SettingsError(f'A cron line must be a string, not {type(line).__name__}: write @app.cron("0 3 * * *").')
    zone = "UTC" if tz is UTC else getattr(tz, "key", tz)
    if not isinstance(zone, str):
        raise SettingsError(f"Invalid tz={tz!r} for the cron line {line!r}: give a name such as 'Europe/Berlin'.")
    try:
        return Cron(normalize(line), zone)
    except ValueError as error:
        raise SettingsError(f"Invalid cron line {line!r}: {error}.") from None


def check(schedule: Schedule, *, name: str) -> None:
    """Validates a schedule.

    Raises:
        SettingsError: The schedule is invalid.
    """
    if isinstance(schedule, Every):
        # Written this way, the comparison also rejects NaN.
        if not INTERVAL_S_MIN <= schedule.interval_s <= INTERVAL_S_MAX:
            raise SettingsError(
                f"The schedule {name!r} has an interval of {schedule.interval_s:g} s: give 1 second to ten years."
            )
        return
    try:
        _zone(schedule.tz)
    except ZoneInfoNotFoundError, ValueError, OSError:
        raise SettingsError(
            f"The schedule {name!r} has tz={schedule.tz!r}, which is not a known time zone: use one such as "
            "'Europe/Berlin'."
        ) from None
    try:
        _after(schedule, datetime(2000, 1, 1, tzinfo=UTC))
    except CronSimError as error:
        raise SettingsError(
            f"The schedule {name!r} has the cron line {schedule.line!r}, which is invalid ({error}): give minute, "
            "hour, day, month and weekday, such as '0 3 * * *'."
        ) from None
    except StopIteration:
        raise SettingsError(
            f"The schedule {name!r} has the cron line {schedule.line!r}, which never matches."
        ) from None


def checked_expiry(expires: Any, *, name: str) -> float | None:
    """Returns the option `expires` in seconds. Raises `SettingsError` if it is invalid."""
    if expires is None:
        return None
    if not is_number(seconds := to_seconds(expires), INTERVAL_S_MIN, INTERVAL_S_MAX):
        raise SettingsError(f"The schedule {name!r} has expires={expires!r}: give a duration of 1 second to ten years.")
    return float(seconds)


def parse(text: str) -> Schedule:
    """Parses a stored schedule. Raises `ValueError` if this version of Rota does not know its format."""
    if text.startswith(_EVERY):
        return Every(float(text.removeprefix(_EVERY).removesuffix(" s")))
    if text.startswith(_CRON):
        line, _, tz = text.removeprefix(_CRON).rpartition(" ")
        return Cron(line, tz)
    raise ValueError(f"{text!r} is not a schedule that this version of Rota supports")


def first_due(declared: Declared, *, now: datetime) -> datetime:
    """Returns the first due time of a new pass. It is never immediate unless `first_after_s` asks for that."""
    if declared.first_after_s is not None:
        return now + timedelta(seconds=declared.first_after_s)
    schedule = parse(declared.schedule)
    return now + _interval(schedule) if isinstance(schedule, Every) else _after(schedule, now)


def next_due(schedule: Schedule, *, due_at: datetime, now: datetime) -> datetime:
    """Returns the first scheduled time that is later than both `due_at` and `now`."""
    if isinstance(schedule, Cron):
        return _after(schedule, max(due_at, now))
    interval = _interval(schedule)
    return due_at + interval * (max(0, (now - due_at) // interval) + 1)


def deadline(due_at: datetime, expires_s: float | None) -> datetime | None:
    """Returns when a run expires unless it has started."""
    return None if expires_s is None else due_at + timedelta(seconds=expires_s)


def after_expiry(schedule: Schedule, due_at: datetime, expires_s: float | None, *, now: datetime) -> datetime | None:
    """If `due_at` has expired, returns the first later time that has not. That time may already be due."""
    if expires_s is None or due_at > (oldest := now - timedelta(seconds=expires_s)):
        return None
    return next_due(schedule, due_at=due_at, now=oldest)


def following(row: PeriodicRow) -> datetime:
    """Returns the next due time of a pass whose run has just ended. A manual run does not move the scheduled one.

    Raises:
        ValueError: This version of Rota does not know the schedule's format.
    """
    if row.extra and row.due_at > row.now:
        return row.due_at
    return next_due(parse(row.schedule), due_at=row.due_at, now=row.now)


def next_runs(rows: Iterable[PeriodicRow], *, ends: JobId) -> list[PutPeriodic]:
    """Returns the writes that schedule the next run when the job `ends` ends. `rows` are the passes before it ended.

    Nothing is written if the job was enqueued by hand instead of as a run of the pass, if the pass was removed, or if
    this version does not know its schedule.
    """
    runs = []
    for row in rows:
        if row.open_id == ends and row.removed_at is None:
            with contextlib.suppress(ValueError):
                declared = Declared(row.schedule, row.priority, expires_s=row.expires_s)
                runs.append(PutPeriodic(row.name, declared, following(row), row))
    return runs


def changed_due(row: PeriodicRow, schedule: Schedule) -> datetime:
    """Returns the new due time of a waiting pass whose schedule has changed. An interval counts from the last run."""
    old = parse(row.schedule)
    if isinstance(old, Every) and isinstance(schedule, Every):
        return next_due(schedule, due_at=row.due_at - _interval(old), now=row.now)
    return row.now + _interval(schedule) if isinstance(schedule, Every) else _after(schedule, row.now)


def reconcile(
    rows: Sequence[PeriodicRow],
    *,
    declared: Mapping[str, Declared],
    now: datetime,
    gone_s: float = GONE_S,
    catching_up: Container[str] = (),
) -> list[PutPeriodic | MarkPeriodic]:
    """Returns the writes that bring the table `passes` in line with what the live workers declare.

    Several workers may do this at once, because a write applies only if the row is still as it was read.

    Args:
        rows: The passes in the table, without the undeclared ones of other programs. See `may_remove`.
        declared: The declared passes, by name. See `latest`.
        now: The database's current time.
        gone_s: How long a pass may be undeclared before it is removed.
        catching_up: The passes that make up for a run that was missed while they were removed.
    """
    known = {row.name: row for row in rows}
    writes: list[PutPeriodic | MarkPeriodic] = []
    for name, wanted in sorted(declared.items()):
        row = known.get(name)
        # Leave a schedule that this version does not know to the workers that do.
        with contextlib.suppress(ValueError):
            if row is None:
                writes.append(PutPeriodic(name, wanted, first_due(wanted, now=now), None))
            elif (step := _declared_write(row, wanted, catches_up=name in catching_up)) is not None:
                writes.append(step)
    for row in rows:
        if row.name not in declared and (mark := _undeclared_write(row, now=now, gone_s=gone_s)) is not None:
            writes.append(mark)
    return writes


def changed_links(rows: Iterable[PeriodicRow], aliases: Mapping[str, Sequence[str]]) -> dict[str, str | None]:
    """Returns the new `renamed_to` of the rows where it is out of date, given the aliases of each pass of a worker."""
    current = {alias: name for name, former in aliases.items() for alias in former}
    links = {}
    for row in rows:
        # The former code does not know the new name, so it keeps the link.
        is_known = row.name in current or row.renamed_to in aliases or row.renamed_to in current
        if is_known and row.renamed_to != current.get(row.name):
            links[row.name] = current.get(row.name)
    return links


def may_remove(row: PeriodicRow, origins: Origins | None, tasks: Container[str]) -> bool:
    """Returns whether a worker's code decides that a pass is gone. Another program's pass waits for that program.

    A worker that has the task decides too, whatever its app is called, because it would keep running the pass.
    """
    return row.name in tasks or (origins is not None and origins.has_app(row.app))


def removal(row: PeriodicRow) -> MarkPeriodic:
    """Returns the write that removes a pass, with its queued run."""
    return MarkPeriodic(
        row.name, missing=True, removed=True, cancels=row.open_id if row.open_state == "queued" else None
    )


def _undeclared_write(row: PeriodicRow, *, now: datetime, gone_s: float) -> MarkPeriodic | None:
    """Returns the write, if any, for a pass that no live worker declares."""
    if row.removed_at is not None:
        return removal(row) if row.open_state == "queued" else None
    if row.missing_since is None and gone_s > 0:
        return MarkPeriodic(row.name, missing=True)
    if (now - (row.missing_since or now)).total_seconds() >= gone_s:
        return removal(row)
    return None


def _declared_write(row: PeriodicRow, wanted: Declared, *, catches_up: bool) -> PutPeriodic | MarkPeriodic | None:
    same = (row.schedule, row.priority, row.expires_s) == (wanted.schedule, wanted.priority, wanted.expires_s)
    schedule = parse(wanted.schedule)
    if row.removed_at is not None:
        # The removal has cancelled the run at `due_at`.
        restores_run = row.schedule == wanted.schedule and (catches_up or row.due_at > row.now)
        due_at = row.due_at if restores_run else next_due(schedule, due_at=row.due_at, now=row.now)
        return PutPeriodic(row.name, wanted, due_at, row)
    if row.open_state is None:
        if same:
            due_at = after_expiry(schedule, row.due_at, row.expires_s, now=row.now) or following(row)
        else:
            due_at = max(following(row), changed_due(row, schedule))
        return PutPeriodic(row.name, wanted, due_at, row)
    if not same:
        # A run that is due or has started is left alone. The new schedule applies when it ends.
        waits = row.open_state == "queued" and not row.open_tries and not row.extra and row.due_at > row.now
        moves = waits and row.schedule != wanted.schedule
        return PutPeriodic(row.name, wanted, changed_due(row, schedule) if moves else row.due_at, row, extra=row.extra)
    return MarkPeriodic(row.name, missing=False) if row.missing_since is not None else None


def latest(servers: Iterable[tuple[datetime, str, Mapping[str, Declared]]]) -> dict[str, Declared]:
    """Merges the passes that the live workers declare. If they disagree, the worker that started last wins.

    Every worker computes the same result, so a schedule does not flap while two versions run side by side.

    Args:
        servers: The start time, holder name and declared passes of each live worker.
    """
    found: dict[str, Declared] = {}
    for _, _, passes in sorted(servers, key=lambda server: server[:2]):
        found.update(passes)
    return found


def _interval(schedule: Every) -> timedelta:
    return max(timedelta(seconds=schedule.interval_s), _MICROSECOND)


def _after(schedule: Cron, when: datetime) -> datetime:
    return first_after(schedule.line, _zone(schedule.tz), when)


def _zone(name: str) -> ZoneInfo:
    return ZoneInfo(name)
