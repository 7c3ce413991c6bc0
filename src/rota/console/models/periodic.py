"""Periodic tasks (passes) and their runs, as the console shows them."""

from collections.abc import Sequence
from datetime import datetime
from uuid import UUID

from msgspec import Struct

from rota.queue.job import JobRow, State
from rota.queue.monitor.overview import ERROR_MAX
from rota.queue.monitor.passes import next_run_at, remarks_on, schedule_in_words
from rota.queue.periodic import PeriodicRow


class PeriodicRun(Struct, frozen=True):
    """A run that has ended. The times are those of its last try, and `error` is set only if it did not succeed."""

    id: UUID
    state: State
    tries: int
    started_at: datetime | None
    finished_at: datetime | None
    duration_s: float | None
    error: str | None


class PeriodicTask(Struct, frozen=True):
    """A schedule in the code. `job_id` is its queued or running job. `runs` are its latest runs, newest first."""

    name: str
    schedule: str
    schedule_in_words: str
    priority: int
    next_run_at: datetime
    job_id: UUID | None
    running: bool
    paused: bool
    remarks: list[str]
    runs: list[PeriodicRun]


class PeriodicTaskList(Struct, frozen=True):
    """The schedules in the code, by name."""

    tasks: list[PeriodicTask]


class ManualRun(Struct, frozen=True):
    """The job of a requested run. `already_running` means that no run was added, and `paused` that it waits."""

    id: UUID
    already_running: bool
    paused: bool


def periodic_task(row: PeriodicRow, runs: Sequence[JobRow], *, orphan: bool) -> PeriodicTask:
    """Describes a pass. `orphan` means that no live worker runs its kind."""
    return PeriodicTask(
        name=row.name,
        schedule=row.schedule,
        schedule_in_words=schedule_in_words(row.schedule),
        priority=row.priority,
        next_run_at=next_run_at(row),
        job_id=row.open_id,
        running=row.open_state == State.LEASED,
        paused=row.paused,
        remarks=remarks_on(row, orphan=orphan),
        runs=[_run(job) for job in runs],
    )


def _run(job: JobRow) -> PeriodicRun:
    duration_s = (job.finished_at - job.started_at).total_seconds() if job.finished_at and job.started_at else None
    error = job.last_error[:ERROR_MAX] if job.last_error and job.state is not State.DONE else None
    return PeriodicRun(job.id, job.state, job.tries, job.started_at, job.finished_at, duration_s, error)
