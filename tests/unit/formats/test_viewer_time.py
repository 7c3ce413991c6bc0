"""The time zone in which a request shows and reads times."""

from datetime import UTC, datetime

import pytest

from rota.formats.viewer_time import as_utc, label, local, using, zone

SUMMER = datetime(2026, 7, 1, 12, tzinfo=UTC)


@pytest.mark.parametrize(
    ("name", "shown"),
    [
        ("Europe/Berlin", "14:00 UTC+02:00"),
        ("Asia/Kolkata", "17:30 UTC+05:30"),
        ("America/St_Johns", "09:30 UTC-02:30"),
        ("Etc/GMT+3", "09:00 UTC-03:00"),
        ("Africa/Abidjan", "12:00 UTC"),
    ],
)
def test_a_time_is_shown_with_the_offset_of_the_viewers_zone(name, shown):
    with using(name):
        at = local(SUMMER)
    assert f"{at:%H:%M} {label(at)}" == shown


@pytest.mark.parametrize("name", ["", "Mars/Olympus", "Europe", "/Europe/Berlin", "Europe/../Europe/Berlin", "x" * 65])
def test_an_unknown_zone_is_utc(name):
    with using(name):
        assert zone() is UTC


def test_the_zone_ends_with_its_request_also_after_an_error():
    with pytest.raises(KeyError), using("Asia/Tokyo"):
        raise KeyError
    assert zone() is UTC


@pytest.mark.parametrize(
    ("typed", "in_utc"),
    [
        ("2026-07-01 08:00", "2026-07-01T12:00:00+00:00"),
        ("2026-01-01 08:00", "2026-01-01T13:00:00+00:00"),
        ("2026-07-01 08:00+02:00", "2026-07-01T06:00:00+00:00"),
    ],
)
def test_a_typed_time_is_in_the_viewers_zone_unless_it_has_an_offset(typed, in_utc):
    with using("America/New_York"):
        assert as_utc(datetime.fromisoformat(typed)).isoformat() == in_utc


def test_a_time_that_the_zone_cannot_represent_stays_in_utc():
    with using("Asia/Tokyo"):
        assert local(datetime.max.replace(tzinfo=UTC)).tzinfo is UTC
