"""Describes passes (periodic tasks) for people: their schedules in words, and their next runs."""

from datetime import UTC, datetime
from typing import Final

from cronsim import CronSim, CronSimError

from rota.formats.units import DAY_S, HOUR_S, MINUTE_S
from rota.queue.periodic import Every, PeriodicRow, parse
from rota.queue.steps import NEVER

_UNITS: Final = ((DAY_S, "day"), (HOUR_S, "hour"), (MINUTE_S, "minute"))
_ANY_TIME: Final = datetime(2000, 1, 1, tzinfo=UTC)


def schedule_in_words(stored: str) -> str:
    """Returns a stored schedule as a phrase, such as `Every 15 minutes` or `At 03:00 every day (Europe/Berlin)`.

    A schedule that this version of Rota cannot read is returned as it is.
    """
    try:
        schedule = parse(stored)
        if isinstance(schedule, Every):
            return f"Every {_interval_in_words(schedule.interval_s)}"
        return f"{CronSim(schedule.line, _ANY_TIME).explain()} ({schedule.tz})"
    except ValueError, CronSimError:
        return stored


def next_run_at(row: PeriodicRow) -> datetime:
    """Returns when the open run may start, or the due time if no run is open or the run waits without a timeout."""
    if row.open_run_after is None or row.open_run_after == NEVER:
        return row.due_at
    return row.open_run_after


def remarks_on(row: PeriodicRow, *, orphan: bool) -> list[str]:
    """Returns what is unusual about a pass, other than a pause. `orphan` means that no live worker runs its kind."""
    remarks = []
    if row.missing_since is not None:
        remarks.append("no live worker declares it")
    elif orphan:
        remarks.append("no live worker runs it")
    if row.open_run_after == NEVER:
        remarks.append("its run is waiting for a signal or for other jobs")
    if row.extra:
        remarks.append("a manual run is queued or running")
    return remarks


def _interval_in_words(seconds: float) -> str:
    """Formats an interval to follow "Every": `hour`, `15 minutes`, `1 day 2 hours`."""
    amounts = {}
    for size, unit in _UNITS:
        amounts[unit], seconds = divmod(seconds, size)
    amounts["second"] = round(seconds, 6)

    parts = []
    for unit, number in amounts.items():
        if number == 1:
            parts.append(f"1 {unit}")
        elif number:
            parts.append(f"{number:g} {unit}s")
    if len(parts) == 1 and 1 in amounts.values():
        return parts[0].removeprefix("1 ")
    return " ".join(parts)
