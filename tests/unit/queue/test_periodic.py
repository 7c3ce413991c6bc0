"""The due times of passes, including across clock changes, and reconciling stored passes with their declarations."""

from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from uuid import UUID
from zoneinfo import ZoneInfo

import pytest

from rota.errors import SettingsError
from rota.model.ids import JobId
from rota.queue import periodic
from rota.queue.periodic import (
    Cron,
    Declared,
    Every,
    MarkPeriodic,
    PeriodicRow,
    PutPeriodic,
    Schedule,
    changed_links,
    first_due,
    next_due,
    reconcile,
)

BERLIN = "Europe/Berlin"
NOW = datetime(2026, 6, 1, 12, tzinfo=UTC)
HOUR, DAY = timedelta(hours=1), timedelta(days=1)
SPRING = datetime(2026, 3, 29, 1, tzinfo=UTC)
"""In Berlin, 02:00 is followed by 03:00."""
AUTUMN = datetime(2026, 10, 25, 1, tzinfo=UTC)
"""In Berlin, 03:00 summer time is followed by 02:00."""


def due_times(schedule: Schedule, start: datetime, count: int) -> list[datetime]:
    """Returns the due times after `start` of a pass whose runs take no time."""
    found = [start]
    for _ in range(count):
        found.append(next_due(schedule, due_at=found[-1], now=found[-1]))
    return found[1:]


def berlin(times: list[datetime]) -> list[str]:
    assert all(time.tzinfo is UTC for time in times)
    return [f"{time.astimezone(ZoneInfo(BERLIN)):%d %H:%M%z}" for time in times]


# Due times


@pytest.mark.parametrize("change", [SPRING, AUTUMN])
@pytest.mark.parametrize("interval", [HOUR, DAY])
def test_intervals_are_unaffected_by_daylight_saving_changes(change: datetime, interval: timedelta) -> None:
    start = (change - 2 * DAY).astimezone(ZoneInfo(BERLIN))
    times = due_times(Every(interval.total_seconds()), start, 100)
    assert [later - earlier for earlier, later in pairwise([start, *times])] == [interval] * 100


def test_daily_cron_line_follows_local_time_into_summer() -> None:
    assert berlin(due_times(Cron("0 3 * * *", BERLIN), SPRING - DAY, 3)) == [
        "28 03:00+0100",
        "29 03:00+0200",
        "30 03:00+0200",
    ]
    # 02:30 does not exist on that day, so the run is due as soon as the clocks have passed it.
    assert berlin(due_times(Cron("30 2 * * *", BERLIN), SPRING - DAY, 3)) == [
        "28 02:30+0100",
        "29 03:00+0200",
        "30 02:30+0200",
    ]


def test_daily_cron_line_runs_once_in_the_repeated_hour() -> None:
    assert berlin(due_times(Cron("30 2 * * *", BERLIN), AUTUMN - DAY, 3)) == [
        "25 02:30+0200",
        "26 02:30+0100",
        "27 02:30+0100",
    ]
    between = AUTUMN + timedelta(minutes=15)  # the second 02:15
    assert berlin([next_due(Cron("30 2 * * *", BERLIN), due_at=between, now=between)]) == ["26 02:30+0100"]


@pytest.mark.parametrize("change", [SPRING, AUTUMN])
def test_hourly_cron_line_runs_every_elapsed_hour(change: datetime) -> None:
    times = due_times(Cron("0 * * * *", BERLIN), change - 3 * HOUR, 8)
    assert [later - earlier for earlier, later in pairwise(times)] == [HOUR] * 7


def test_cron_line_uses_its_time_zone() -> None:
    assert due_times(Cron("0 3 * * *"), NOW, 1) == [datetime(2026, 6, 2, 3, tzinfo=UTC)]
    assert due_times(Cron("0 3 * * *", "Asia/Kolkata"), NOW, 1) == [datetime(2026, 6, 1, 21, 30, tzinfo=UTC)]


def test_next_run_follows_from_the_previous_due_time_and_missed_runs_collapse() -> None:
    hourly = Every(3600)
    for late_s, hours in ((0, 1), (60, 1), (3599, 1), (3600, 2), (3601, 2), (36_000, 11), (-60, 1)):
        now = NOW + timedelta(seconds=late_s)
        assert next_due(hourly, due_at=NOW, now=now) == NOW + hours * HOUR, late_s
    daily = Cron("0 3 * * *")
    assert next_due(daily, due_at=NOW, now=NOW + 10 * DAY) == datetime(2026, 6, 12, 3, tzinfo=UTC)
    assert next_due(daily, due_at=NOW, now=NOW - 10 * DAY) == datetime(2026, 6, 2, 3, tzinfo=UTC)


def test_new_pass_is_not_due_at_once_unless_first_after_s_is_zero() -> None:
    assert first_due(Declared("every 3600 s"), now=NOW) == NOW + HOUR
    assert first_due(Declared("every 3600 s", first_after_s=0.0), now=NOW) == NOW
    assert first_due(Declared("cron 0 12 * * * UTC"), now=NOW) == NOW + DAY


# Invalid schedules


@pytest.mark.parametrize(
    ("schedule", "pattern"),
    [
        (Every(0.5), "interval of 0.5 s"), (Every(-1), "interval"), (Every(float("nan")), "interval"),
        (Every(1e12), "interval"), (Cron("0 3 * *"), "'0 3 \\* \\*'"), (Cron("61 * * * *"), "'61"),
        (Cron("0 0 31 2 *"), "'0 0 31 2 \\*'"), (Cron("0 3 * * *", "Mars/Base"), "Mars/Base"),
        (Cron("0 3 * * *", "../etc/passwd"), "not a known time zone"), (Cron("0 3 * * *", ""), "not a known time zone"),
    ],
)  # fmt: skip
def test_invalid_schedule_is_reported_with_its_pass(schedule: Schedule, pattern: str) -> None:
    with pytest.raises(SettingsError, match=f"The schedule 'nightly' has .*{pattern}"):
        periodic.check(schedule, name="nightly")


@pytest.mark.parametrize(
    "schedule", [Every(1), Every(86_400), Every(0.1 + 1.2), Every(300_000_000), Cron("*/5 1-3 * * mon", BERLIN)]
)
def test_schedule_round_trips_through_text(schedule: Schedule) -> None:
    periodic.check(schedule, name="nightly")
    read = periodic.parse(str(schedule))
    assert str(read) == str(schedule)
    assert due_times(read, NOW, 5) == due_times(schedule, NOW, 5)


def test_unknown_schedule_format_is_rejected() -> None:
    with pytest.raises(ValueError, match="not a schedule that this version"):
        periodic.parse("moon full")


# Reconciliation

HOURLY, TWO_HOURLY = Declared("every 3600 s", 5), Declared("every 7200 s", 5)
RUN = JobId(UUID(int=1))
WAITS = PeriodicRow(
    "p",
    HOURLY.schedule,
    5,
    due_at=NOW + HOUR,
    extra=False,
    missing_since=None,
    removed_at=None,
    open_id=RUN,
    open_state="queued",
    open_run_after=NOW + HOUR,
    open_tries=0,
    paused=False,
    now=NOW,
)
NONE_OPEN = replace(WAITS, open_id=None, open_state=None, open_run_after=None, open_tries=None)


def steps(*rows: PeriodicRow, **declared: Declared) -> list[PutPeriodic | MarkPeriodic]:
    return reconcile(rows, declared=declared, now=NOW, gone_s=600)


def test_pass_that_matches_its_declaration_is_unchanged() -> None:
    assert steps(WAITS, p=HOURLY) == []
    assert steps(replace(WAITS, open_state="leased"), p=HOURLY) == []
    assert steps(replace(WAITS, extra=True, open_run_after=NOW), p=HOURLY) == []


def test_a_new_periodic_task_is_added() -> None:
    assert steps(p=HOURLY) == [PutPeriodic("p", HOURLY, NOW + HOUR, None)]


def test_pass_without_an_open_run_gets_the_next_one() -> None:
    """This happens when the run was cancelled, or its lease expired on the last try."""
    assert steps(NONE_OPEN, p=HOURLY) == [PutPeriodic("p", HOURLY, NOW + 2 * HOUR, NONE_OPEN)]
    late = replace(NONE_OPEN, due_at=NOW - 5 * HOUR - timedelta(minutes=10))
    assert steps(late, p=HOURLY) == [PutPeriodic("p", HOURLY, NOW + timedelta(minutes=50), late)]
    extra = replace(NONE_OPEN, extra=True)
    assert steps(extra, p=HOURLY) == [PutPeriodic("p", HOURLY, NOW + HOUR, extra)]


def test_changed_interval_counts_from_the_last_run() -> None:
    assert steps(WAITS, p=TWO_HOURLY) == [PutPeriodic("p", TWO_HOURLY, NOW + 2 * HOUR, WAITS)]
    slow = replace(WAITS, schedule="every 86400 s", due_at=NOW + 10.25 * HOUR)
    assert steps(slow, p=HOURLY) == [PutPeriodic("p", HOURLY, NOW + 0.25 * HOUR, slow)]


def test_switch_between_interval_and_cron_restarts_the_schedule() -> None:
    nightly = Declared("cron 0 3 * * * UTC", 5)
    assert steps(WAITS, p=nightly) == [PutPeriodic("p", nightly, datetime(2026, 6, 2, 3, tzinfo=UTC), WAITS)]
    was = replace(WAITS, schedule=nightly.schedule, due_at=NOW + 15 * HOUR)
    assert steps(was, p=HOURLY) == [PutPeriodic("p", HOURLY, NOW + HOUR, was)]


@pytest.mark.parametrize(
    "row",
    [
        replace(WAITS, open_state="leased", due_at=NOW - HOUR),
        replace(WAITS, due_at=NOW, open_run_after=NOW),
        replace(WAITS, open_tries=1, open_run_after=NOW + HOUR),
        replace(WAITS, extra=True, open_run_after=NOW),
    ],
)
def test_schedule_change_leaves_a_due_or_started_run_alone(row: PeriodicRow) -> None:
    assert steps(row, p=TWO_HOURLY) == [PutPeriodic("p", TWO_HOURLY, row.due_at, row, extra=row.extra)]


def test_priority_change_keeps_the_due_time() -> None:
    urgent = replace(HOURLY, priority=9)
    assert steps(WAITS, p=urgent) == [PutPeriodic("p", urgent, WAITS.due_at, WAITS)]
    # first_after_s is ignored once the pass exists.
    assert steps(WAITS, p=replace(HOURLY, first_after_s=0.0)) == []


def test_undeclared_pass_is_removed_after_a_delay() -> None:
    assert steps(WAITS) == [MarkPeriodic("p", missing=True)]
    since = replace(WAITS, missing_since=NOW - timedelta(seconds=599))
    assert steps(since) == []
    long = replace(WAITS, missing_since=NOW - timedelta(seconds=600))
    assert steps(long) == [MarkPeriodic("p", missing=True, removed=True, cancels=RUN)]
    assert steps(replace(long, open_state="leased")) == [MarkPeriodic("p", missing=True, removed=True)]
    assert steps(since, p=HOURLY) == [MarkPeriodic("p", missing=False)]


def test_a_removed_pass_has_no_queued_run() -> None:
    gone = replace(WAITS, missing_since=NOW - HOUR, removed_at=NOW - HOUR)
    assert steps(replace(gone, open_id=None, open_state=None)) == []
    assert steps(replace(gone, open_state="leased")) == []
    # The run that was in progress at the removal has been requeued.
    assert steps(gone) == [MarkPeriodic("p", missing=True, removed=True, cancels=RUN)]


def test_redeclared_pass_keeps_its_scheduled_times() -> None:
    gone = replace(NONE_OPEN, due_at=NOW - 30.25 * HOUR, missing_since=NOW - DAY, removed_at=NOW - DAY)
    assert steps(gone, p=HOURLY) == [PutPeriodic("p", HOURLY, NOW + 0.75 * HOUR, gone)]
    assert reconcile([gone], declared={"p": HOURLY}, now=NOW, catching_up={"p"})[0].due_at == gone.due_at
    in_time = replace(gone, due_at=NOW + 0.5 * HOUR)
    assert steps(in_time, p=HOURLY) == [PutPeriodic("p", HOURLY, in_time.due_at, in_time)]


def test_unknown_schedule_format_is_left_alone() -> None:
    assert steps(WAITS, p=Declared("moon full"), q=Declared("moon full")) == []
    assert steps(replace(WAITS, schedule="moon full"), p=HOURLY) == []
    assert periodic.next_runs([replace(WAITS, schedule="moon full"), replace(WAITS, removed_at=NOW)], ends=RUN) == []


def test_end_of_a_run_schedules_the_next() -> None:
    late = replace(WAITS, due_at=NOW - 2.5 * HOUR, open_state="leased")
    assert periodic.next_runs([late], ends=RUN) == [PutPeriodic("p", HOURLY, NOW + 0.5 * HOUR, late)]
    extra = replace(WAITS, extra=True)
    assert periodic.next_runs([extra], ends=RUN) == [PutPeriodic("p", HOURLY, NOW + HOUR, extra)]
    assert periodic.next_runs([late], ends=JobId(UUID(int=2))) == [], "another job of its kind"


def test_conflicting_declarations_resolve_to_the_newest_worker() -> None:
    """In a rolling deploy, every worker must reach the same result, in whatever order it reads the rows."""
    old: Mapping[str, Declared] = {"p": HOURLY, "q": HOURLY}
    new: Mapping[str, Declared] = {"p": TWO_HOURLY}
    servers = [(NOW, "a", old), (NOW + HOUR, "b", new), (NOW - HOUR, "c", old)]
    for order in (servers, servers[::-1]):
        declared = periodic.latest(order)
        assert declared == {"p": TWO_HOURLY, "q": HOURLY}
        changed = replace(WAITS, schedule=TWO_HOURLY.schedule)
        assert reconcile([changed, replace(WAITS, name="q")], declared=declared, now=NOW) == []


def test_only_code_that_knows_the_new_name_changes_a_link() -> None:
    linked = replace(WAITS, renamed_to="new")
    assert changed_links([WAITS], {"new": ["p"]}) == {"p": "new"}
    assert changed_links([linked], {"new": ["p"]}) == changed_links([linked], {"p": []}) == {}
    assert changed_links([linked], {"newer": ["new", "p"]}) == {"p": "newer"}
    assert changed_links([linked], {"new": []}) == changed_links([linked], {"p": ["new"]}) == {"p": None}
