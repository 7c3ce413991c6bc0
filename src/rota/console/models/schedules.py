"""Stored schedules, as the console shows them."""

from datetime import datetime
from typing import Any
from uuid import UUID

from msgspec import Struct

from rota.errors import EnqueueError
from rota.model.stored_options import with_fields
from rota.queue.arguments.option_fields import SCHEDULE_FIELDS
from rota.queue.job import State
from rota.queue.monitor.passes import schedule_in_words
from rota.queue.pause import PauseTarget
from rota.queue.schedules import Definition, LastRun, ScheduleRow, describe


@with_fields({name: of_type for name, of_type in SCHEDULE_FIELDS.items() if name != "metadata"}, required=True)
class StoredSchedule(Struct, frozen=True, kw_only=True):
    """A stored schedule. `payload` is JSON text; it is null in lists and without the right to see payloads."""

    name: str
    tenant: str | None
    kind: str
    payload: str | None
    cron: str | None
    tz: str | None
    every_s: float | None
    schedule_in_words: str
    priority: int
    expires_s: float | None
    paused: bool
    next_run_at: datetime | None
    last_run_at: datetime | None
    last_job_id: UUID | None
    last_state: State | None
    error: str | None


class ScheduleRun(Struct, frozen=True):
    """An extra run. If `created` is false, it is the queued or running one. It does not start during `pauses`."""

    id: UUID
    created: bool
    pauses: list[PauseTarget]


class StoredScheduleList(Struct, frozen=True):
    """Schedules by tenant and name. With `more`, pass those of the last one as `after_tenant` and `after_name`."""

    schedules: list[StoredSchedule]
    more: bool


def editable_facts(schedule: StoredSchedule) -> dict[str, Any]:
    """Returns the values that the schedule's form shows and stores."""
    return {
        name: getattr(schedule, name) for name in schedule.__struct_fields__ if name in Definition.__struct_fields__
    }


def stored_schedule(row: ScheduleRow, last: LastRun | None, *, payload: str | None = None) -> StoredSchedule:
    """Describes a row."""
    try:
        words = schedule_in_words(str(row.timing()))
    except EnqueueError:
        words = "Invalid"
    public = describe(row)
    fields: dict[str, Any] = {
        name: getattr(public, name, getattr(row, name, None)) for name in StoredSchedule.__struct_fields__
    }
    fields |= {"payload": payload, "schedule_in_words": words, "last_state": last and last.state}
    return StoredSchedule(**fields)
