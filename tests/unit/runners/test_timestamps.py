"""The protocol's timestamps: RFC 3339 in UTC."""

import pytest

from rota.runners import timestamps

NOW = 1_800_000_000.0


@pytest.mark.parametrize("wall", [0.0, NOW, NOW + 0.123, 253_402_300_799.0])
def test_timestamps_round_trip(wall: float) -> None:
    assert timestamps.parse(timestamps.stamp(wall)) == pytest.approx(wall, abs=0.001)


def test_leap_seconds_and_long_fractions_are_parsed() -> None:
    last = timestamps.parse("2026-12-31T23:59:59Z")
    assert last is not None
    assert timestamps.parse("2026-12-31T23:59:60Z") == pytest.approx(last + 1, abs=0.01)
    assert timestamps.parse("2026-12-31t23:59:59.250000000000z") == last + 0.25
    for text in ("2026-12-31T23:58:60Z", "2026-12-31T23:59:61Z", "2026-12-31T24:00:00Z", "2026-12-31T23:59:59.Z"):
        assert timestamps.parse(text) is None, text


def test_a_time_is_written_in_utc_with_milliseconds():
    assert timestamps.stamp(86_400.5) == "1970-01-02T00:00:00.500Z"


@pytest.mark.parametrize(
    ("text", "wall"),
    [
        ("1970-01-01T00:01:00+00:00", 60),
        ("1970-01-01T01:01:00+01:00", None),
        ("1970-01-01T00:01:00", None),
        ("1970-01-01 00:01:00Z", None),
        ("1970-02-30T00:00:00Z", None),
        ("1970-01-01T00:01:00Z\n", None),
    ],
)
def test_only_an_existing_time_in_utc_is_parsed(text, wall):
    assert timestamps.parse(text) == wall
