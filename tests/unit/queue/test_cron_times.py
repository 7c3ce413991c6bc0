"""When a cron expression is due while the clocks change."""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rota.queue.cron_times import first_after

CHANGES = [
    (ZoneInfo(zone), datetime.fromisoformat(at).replace(tzinfo=UTC))
    for zone, *times in [
        ("Europe/Berlin", "2025-03-30 01:00", "2025-10-26 01:00"),
        ("America/New_York", "2025-03-09 07:00", "2025-11-02 06:00"),
        ("Australia/Lord_Howe", "2025-04-05 15:00", "2025-10-04 15:30"),
        ("America/Santiago", "2025-04-06 03:00", "2025-09-07 04:00"),
        ("Antarctica/Troll", "2025-03-30 01:00", "2025-10-26 01:00"),
    ]
    for at in times
]
SECONDS = {
    "0": [0],
    "59": [59],
    "*": range(60),
    "*/20": [0, 20, 40],
    "45,5": [5, 45],
    "10-12": [10, 11, 12],
    "50/4": [50, 54, 58],
}
AROUND = timedelta(hours=4)


def due_times(line, zone, start, end):
    times = []
    while (start := first_after(line, zone, start)) < end:
        times.append(start)
    return times


@settings(max_examples=150, deadline=None, database=None)
@given(
    change=st.sampled_from(CHANGES),
    seconds=st.sampled_from(list(SECONDS)),
    minute=st.sampled_from(["0", "30", "59", "15,45", "0-59/30", "*/30"]),
    hour=st.sampled_from(["0", "1", "2", "3", "23", "1-3", "*", "*/2"]),
    late=st.timedeltas(-AROUND, AROUND / 2),
)
def test_seconds_run_in_the_minutes_of_the_five_field_form(change, seconds, minute, hour, late):
    (zone, at), line = change, f"{minute} {hour} * * *"
    minutes = due_times(line, zone, at - AROUND - timedelta(minutes=1), at + AROUND)
    times = [start + timedelta(seconds=second) for start in minutes for second in SECONDS[seconds]]
    now = at + late
    assert due_times(f"{seconds} {line}", zone, now, at + AROUND) == [due for due in times if due > now]


@pytest.mark.parametrize(("zone", "at"), CHANGES, ids=str)
def test_a_wildcard_runs_whenever_the_clock_shows_a_match(zone, at):
    assert (at - timedelta(seconds=1)).astimezone(zone).utcoffset() != at.astimezone(zone).utcoffset()
    start, end = at - AROUND, at + AROUND
    clock = [(start + timedelta(minutes=minutes)).astimezone(zone) for minutes in range(1, 480)]
    for line, minutes, hours in [
        ("0 */3 * * *", [0], range(0, 24, 3)),
        ("45 * * * *", [45], range(24)),
        ("*/20 0-3 * * *", [0, 20, 40], range(4)),
    ]:
        matches = [shown.astimezone(UTC) for shown in clock if shown.minute in minutes and shown.hour in hours]
        assert due_times(line, zone, start, end) == matches


@pytest.mark.parametrize(("day", "expected"), [("2025-03-30", "03:00:15+02:00"), ("2025-10-26", "02:30:15+02:00")])
def test_a_fixed_time_with_seconds_runs_once_on_the_day_of_a_change(day, expected):
    zone = ZoneInfo("Europe/Berlin")
    midnight = datetime.fromisoformat(day).replace(tzinfo=zone)
    times = due_times("15 30 2 * * *", zone, midnight, midnight + timedelta(days=1))
    assert times == [datetime.fromisoformat(f"{day} {expected}")]


def test_the_search_ends_if_every_match_is_skipped():
    with pytest.raises(StopIteration):
        first_after("*/30 2 * 3 sun#2", ZoneInfo("America/New_York"), datetime(2025, 1, 1, tzinfo=UTC))
