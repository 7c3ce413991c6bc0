"""When a cron expression is due in a time zone, including across clock changes.

The last five fields select minutes, as in Debian's cron. A seconds field only selects the seconds within those minutes,
so it has no influence on what a clock change skips or repeats.
"""

from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final

lazy from cronsim import CronSim

SEARCH_YEARS_MAX: Final = 50
"""How far the search goes if clock changes skip every match. cronsim has the same limit."""

_SECOND: Final = timedelta(seconds=1)


def first_after(line: str, zone: tzinfo, when: datetime) -> datetime:
    """Returns the first time after `when` at which the expression is due, in UTC.

    Raises:
        CronSimError: The expression is invalid.
        StopIteration: It never matches.
    """
    seconds = sorted(CronSim(line, when).seconds)
    fields = line.split()[-5:]
    minute = when.astimezone(UTC).replace(second=0, microsecond=0) - _SECOND
    while True:
        minute = _next_minute(fields, zone, minute)
        for second in seconds:
            if (due := minute + second * _SECOND) > when:
                return due


def _next_minute(fields: list[str], zone: tzinfo, when: datetime) -> datetime:
    line = " ".join(fields)
    minute, hour, *_ = fields
    if minute.startswith("*") or hour.startswith("*"):
        return _next_on_the_clock(line, zone, when)
    # cronsim moves a skipped time to the end of the gap. It starts a repeated hour from its first occurrence.
    return next(due for due in CronSim(line, when.astimezone(zone)) if due > when).astimezone(UTC)


def _next_on_the_clock(line: str, zone: tzinfo, when: datetime) -> datetime:
    """Returns the next time at which the local clock shows a match.

    cronsim gets no zone here, because it would step over matches after a change of half an hour.
    """
    local = when.astimezone(zone)
    shown = local.replace(tzinfo=None)
    will_go_back = local.replace(fold=1).astimezone(UTC) - when
    found: list[datetime] = []
    for match in CronSim(line, shown - will_go_back):
        found += [due for due in _occurrences(match, zone) if due > when]
        if found and match > shown:
            return min(found)
        if match.year > shown.year + SEARCH_YEARS_MAX:
            break
    raise StopIteration


def _occurrences(shown: datetime, zone: tzinfo) -> set[datetime]:
    """Returns when the local clock shows this time: once, twice or never."""
    first = shown.replace(tzinfo=zone, fold=0).astimezone(UTC)
    last = shown.replace(tzinfo=zone, fold=1).astimezone(UTC)
    return {first, last} if first <= last else set()
