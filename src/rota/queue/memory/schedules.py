"""Stored schedules in memory, like `rota.queue.io.schedules` and the triggers of their table."""

import json
from collections.abc import Collection
from datetime import datetime

from msgspec import structs

from rota.queue.arguments.option_fields import SCHEDULE_FIELDS
from rota.queue.job import Enqueued, JobRow, State, open_key
from rota.queue.memory.enqueue import MemoryEnqueue
from rota.queue.memory.jobs import MemoryJobs
from rota.queue.memory.rows import MemoryRows
from rota.queue.memory.steps import MemorySteps
from rota.queue.schedules import (
    DeleteSchedule,
    LastRun,
    ListSchedules,
    PauseSchedule,
    ReplacedTiming,
    RunSchedule,
    ScheduleRequest,
    ScheduleRow,
    SetSchedule,
    advance,
    run_of,
)


class MemorySchedules:
    """Keeps the schedules, and enqueues their runs."""

    def __init__(self, rows: MemoryRows, enqueuer: MemoryEnqueue, jobs: MemoryJobs, steps: MemorySteps) -> None:
        self._rows = rows
        self._enqueuer = enqueuer
        self._jobs = jobs
        self._steps = steps
        self._stored: dict[tuple[str, str], ScheduleRow] = {}

    def apply(self, request: ScheduleRequest, *, now: datetime | None = None) -> list[ScheduleRow]:
        """Runs a request, and returns the rows that it has read, written or deleted."""
        if isinstance(request, ListSchedules):
            return self._list(request)
        at = self._rows.time(now)
        key = (request.tenant, request.name)
        old = self._stored.get(key)
        if isinstance(request, SetSchedule):
            return [self._store(old, _replaced(old, request, at), at)]
        if old is None:
            return []
        if isinstance(request, PauseSchedule):
            return [self._store(old, structs.replace(old, paused=request.paused), at)]
        if isinstance(request, RunSchedule):
            self._stored[key], run = self._add_manual_run(old, at)
            return [structs.replace(old, run=run)]
        if isinstance(request, DeleteSchedule):
            del self._stored[key]
            self._withdraw_run(old, at, replace=False)
        return [old]

    def _list(self, request: ListSchedules) -> list[ScheduleRow]:
        cursor = (request.after_tenant, request.after_name)
        rows = [row for key, row in sorted(self._stored.items()) if key > cursor]
        matching = [row for row in rows if request.tenant in (None, row.tenant) and row.name.startswith(request.prefix)]
        return matching[: request.limit]

    def _store(self, old: ScheduleRow | None, new: ScheduleRow, at: datetime) -> ScheduleRow:
        """Writes a schedule with the effects of the table's triggers, and returns it as it is stored."""
        if old is not None:
            if new.paused and not old.paused:
                new = self._withdraw_run(new, at, replace=False)
            elif _job(old) != _job(new):
                new = self._withdraw_run(new, at, replace=True)
            if old.paused and not new.paused:
                # The times that have passed during the pause do not run.
                due_at = new.due_at if new.due_at and new.due_at > at else None
                new = structs.replace(new, timing_set_at=at, due_at=due_at, replaced_timings=())
        self._stored[new.tenant, new.name] = new
        return new

    def enqueue_due(self, *, now: datetime | None = None) -> int:
        """Advances the due schedules and enqueues their runs. Returns the number of schedules."""
        at = self._rows.time(now)
        due = [row for row in self._stored.values() if not row.paused and _next_at(row) <= at]
        for row in sorted(due, key=_next_at):
            step = advance(row, self._last_run(row, at), now=at)
            new = structs.replace(row, due_at=step.due_at)
            if step.run is not None:
                job_id = self._enqueuer.enqueue(step.run, now=at).id
                new = structs.replace(new, last_due_at=step.run_due_at, last_job_id=job_id)
            self._stored[row.tenant, row.name] = new
        return len(due)

    def due_times(self, kinds: Collection[str]) -> list[datetime]:
        """Returns the next time of each active schedule of these kinds that has no open run."""
        active = [row for row in self._stored.values() if row.kind in kinds and not row.paused]
        return [_next_at(row) for row in active if self._open_run(row) is None]

    def _last_run(self, row: ScheduleRow, at: datetime) -> LastRun | None:
        run = self._open_run(row)
        if run is None and row.last_job_id is not None:
            run = self._rows.find(row.last_job_id)
        if run is None:
            return None
        is_unstarted = run.state is State.QUEUED and run.started_at is None
        if is_unstarted and run.expires_at and run.expires_at <= at:
            return LastRun(State.EXPIRED, run.finished_at)
        return LastRun(run.state, run.finished_at)

    def _open_run(self, row: ScheduleRow) -> JobRow | None:
        found = self._enqueuer.find(open_key(row.key))
        if found is None:
            return None
        return self._rows.find(found.id)

    def _add_manual_run(self, row: ScheduleRow, at: datetime) -> tuple[ScheduleRow, Enqueued]:
        run = self._enqueuer.enqueue(run_of(row, at), now=at)
        if run.created:
            row = structs.replace(row, last_job_id=run.id, manual_run_at=at)
        return row, run

    def _withdraw_run(self, row: ScheduleRow, at: datetime, *, replace: bool) -> ScheduleRow:
        """Cancels the schedule's queued run, unless that has steps. With `replace`, a new run takes its place."""
        run = self._open_run(row)
        if run is None or run.state is not State.QUEUED or self._steps.load(run.id, signals=False).steps:
            return row
        self._jobs.cancel([run.id], reason="Its schedule was changed, paused or deleted", now=at)
        if run.id != row.last_job_id:
            return row
        if not replace:
            return structs.replace(row, last_job_id=None)
        if run.created_at == row.manual_run_at:
            row, _ = self._add_manual_run(row, at)
            return row
        return structs.replace(row, last_job_id=None, due_at=row.last_due_at)


def _replaced(old: ScheduleRow | None, given: SetSchedule, at: datetime) -> ScheduleRow:
    if given.cron is not None and given.tz is None:
        given = structs.replace(given, tz="UTC")
    columns = structs.asdict(given)
    if given.paused is None:
        del columns["paused"]
    if old is None:
        return ScheduleRow(**columns, created_at=at, timing_set_at=at)
    if (old.cron, old.tz, old.every_s) != (given.cron, given.tz, given.every_s):
        replaced = ReplacedTiming(old.cron, old.tz, old.every_s, old.timing_set_at, at)
        columns["timing_set_at"] = at
        columns["replaced_timings"] = () if old.due_at else (*old.replaced_timings, replaced)
        # A run that is already due still happens.
        columns["due_at"] = old.due_at if old.due_at and old.due_at <= at else None
    return structs.replace(old, **columns)


def _job(row: ScheduleRow) -> dict[str, object]:
    """Returns the columns that define the job of each run."""
    columns = {name: getattr(row, name) for name in ("kind", *SCHEDULE_FIELDS)}
    return columns | {"payload": json.loads(row.payload), "metadata": json.loads(row.metadata)}


def _next_at(row: ScheduleRow) -> datetime:
    return row.due_at or row.timing_set_at
