"""The cron lines that `@app.cron` accepts, and when each is due."""

import tomllib
import zoneinfo
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

import rota
from rota.queue.periodic import next_due, parse
from tests.pages import ROOT

WEDNESDAY = datetime(2026, 1, 7, 12, 30, tzinfo=UTC)


def schedule_of(line, **options):
    app = rota.App(settings=rota.Settings())
    app.cron(line, name="report", **options)(lambda: None)
    return app._passes["report"].schedule


@pytest.mark.parametrize(
    ("line", "times"),
    [
        ("@hourly", ["2026-01-07 13:00", "2026-01-07 14:00"]),
        ("@daily", ["2026-01-08", "2026-01-09"]),
        (" @Midnight\n", ["2026-01-08", "2026-01-09"]),
        ("@weekly", ["2026-01-11", "2026-01-18"]),
        ("@monthly", ["2026-02-01", "2026-03-01"]),
        ("@yearly", ["2027-01-01", "2028-01-01"]),
        ("@annually", ["2027-01-01", "2028-01-01"]),
        ("0 0 * * sat-sun", ["2026-01-10", "2026-01-11", "2026-01-17"]),
        ("0 0 * * 6-0", ["2026-01-10", "2026-01-11", "2026-01-17"]),
        ("0 0 * * 7-1", ["2026-01-11", "2026-01-12", "2026-01-18"]),
        ("0 0 * * Friday-Monday", ["2026-01-09", "2026-01-10", "2026-01-11", "2026-01-12", "2026-01-16"]),
        ("0 0 * * tues, thurs", ["2026-01-08", "2026-01-13"]),
        ("0 0 1 december-feb *", ["2026-02-01", "2026-12-01", "2027-01-01"]),
        ("0 22-3/2 * * *", ["2026-01-07 22:00", "2026-01-08 00:00", "2026-01-08 02:00", "2026-01-08 22:00"]),
        ("0 0 ? * mon", ["2026-01-12", "2026-01-19"]),
        ("0 0 9 * * ?", ["2026-01-08 09:00", "2026-01-09 09:00"]),
        ("*/20 * * * * *", ["2026-01-07 12:30:20", "2026-01-07 12:30:40"]),
        ("0 0 L * *", ["2026-01-31", "2026-02-28"]),
        ("0 0 * * monday#1", ["2026-02-02", "2026-03-02"]),
    ],
)
def test_cron_line_is_due_at_the_expected_times(line, times):
    schedule, due = parse(schedule_of(line)), WEDNESDAY
    for expected in times:
        due = next_due(schedule, due_at=due, now=due)
        assert due == datetime.fromisoformat(expected).replace(tzinfo=UTC)


@pytest.mark.parametrize("line", ["0 3 * * MON-fri", "*/5 1-5/2 LW jan,Jul *", "0 0 * * 0-7", "0 0 0 * * 5L"])
def test_a_standard_line_is_stored_as_written(line):
    assert schedule_of(line) == f"cron {line} UTC"


def test_the_time_zone_may_be_an_object():
    assert schedule_of("@daily", tz=ZoneInfo("Europe/Berlin")) == "cron 0 0 * * * Europe/Berlin"
    assert schedule_of("@daily", tz=UTC) == "cron 0 0 * * * UTC"


@pytest.mark.parametrize(
    ("line", "options", "message"),
    [
        ("@reboot", {}, "the nicknames are @hourly"),
        ("@every 5m", {}, "use @app.every"),
        ("CRON_TZ=Europe/Berlin 0 3 * * *", {}, "as tz="),
        ("0 0 9 ? * 2", {}, "write the weekday as a name"),
        ("0 12 * * ? *", {}, "Bad month"),
        ("0 25-2 * * *", {}, "Bad hour"),
        ("0 0 * * sundae", {}, "Bad day-of-week"),
        (schedule_of, {}, "must be a string, not function"),
        ("@daily", {"tz": None}, "Invalid tz=None"),
    ],
)
def test_an_invalid_line_is_refused_with_advice(line, options, message):
    with pytest.raises(rota.SettingsError, match=message):
        schedule_of(line, **options)


def test_a_time_zone_is_known_although_the_system_has_none():
    zoneinfo.reset_tzpath([])
    try:
        assert schedule_of("@daily", tz="US/Central") == "cron 0 0 * * * US/Central"
    finally:
        zoneinfo.reset_tzpath()
    # Other packages install it in this environment.
    required = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    assert any(name.startswith("tzdata") and ";" not in name for name in required)
