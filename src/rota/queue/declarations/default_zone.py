"""When a cron expression may leave out its time zone, in a project that has a zone of its own."""

from datetime import UTC, datetime, timedelta
from typing import Final
lazy from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

lazy from cronsim import CronSim

from rota.errors import SettingsError

DAY_MINUTES: Final = 24 * 60
SAMPLED_FROM: Final = datetime(2030, 1, 1, tzinfo=UTC)
"""The start of the year whose offsets stand for a zone. The zone's present rules apply to it."""


def check_default_zone(line: str, *, project_zone: str | None, name: str) -> None:
    """Raises `SettingsError` if a valid, normalized expression has other times in the project's zone than in UTC."""
    if project_zone is not None and _changes_times(line, project_zone):
        raise SettingsError(
            f"The schedule {name!r} has no time zone, and {line!r} means other times in UTC than in the project's "
            f"TIME_ZONE. Give it tz={project_zone!r} or tz='UTC'."
        )


def _changes_times(line: str, zone: str) -> bool:
    try:
        offsets = _offsets_minutes(ZoneInfo(zone)) - {0}
    except ZoneInfoNotFoundError, ValueError, OSError:
        return True
    if not offsets:
        return False
    if set(line.split()[-3:]) != {"*"}:
        return True  # The days begin at another time.
    parsed = CronSim(line, SAMPLED_FROM)
    minutes = {hour * 60 + minute for hour in parsed.hours for minute in parsed.minutes}
    return any({(minute + offset) % DAY_MINUTES for minute in minutes} != minutes for offset in offsets)


def _offsets_minutes(zone: ZoneInfo) -> set[int]:
    weeks = (SAMPLED_FROM + timedelta(weeks=week) for week in range(53))
    return {(week.astimezone(zone).utcoffset() or timedelta()) // timedelta(minutes=1) for week in weeks}
