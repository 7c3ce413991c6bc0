"""The formatting of values and URLs for pages."""

from datetime import UTC, datetime, timedelta, timezone

import pytest
from msgspec import Raw

from rota.console.formats import JSON_CHARS_MAX, clock, number, path_with_query, pretty_json, relative, seconds, time
from rota.formats import viewer_time


def test_a_query_repeats_lists_and_leaves_out_empty_values():
    query = {"kind": ["a&b", "c d"], "tenant": None, "due": False, "n": 0, "since": datetime(2026, 1, 31, tzinfo=UTC)}
    assert path_with_query("/jobs", query) == "/jobs?kind=a%26b&kind=c%20d&due=false&n=0&since=2026-01-31T00:00:00Z"


def test_json_is_indented_exactly_and_cut():
    assert pretty_json(Raw(b'{"price":1.10}')) == '{\n  "price": 1.10\n}'
    cut = pretty_json("é" * JSON_CHARS_MAX)
    assert cut.endswith("é\n… cut here; the whole value has 100,002 bytes") and len(cut) < JSON_CHARS_MAX


def test_a_duration_gets_a_suitable_unit():
    assert [seconds(value) for value in (None, 0.0123, 0.9999, 45, 600)] == ["–", "12 ms", "1.0 s", "45 s", "10 min"]


@pytest.mark.parametrize(("value", "text"), [(0.9994, "999 ms"), (0.9995, "1.0 s"), (9.94, "9.9 s"), (9.96, "10 s")])
def test_rounding_never_shows_1000_ms_or_a_tenth_beside_two_digits(value, text):
    assert seconds(value) == text


def test_a_count_has_separators_and_zero_differs_from_unknown():
    assert [number(value) for value in (None, 0, 1_234_567.4)] == ["–", "0", "1,234,567"]


def test_times_are_shown_in_the_viewers_zone():
    at = datetime(2026, 1, 31, 23, 30, 5, 250_000, tzinfo=UTC)
    with viewer_time.using("Europe/Berlin"):
        assert (time(at), clock(at), time(None)) == ("2026-02-01 00:30:05 UTC+01:00", "00:30:05.250", "–")


@pytest.mark.parametrize(
    ("ahead_s", "text"),
    [(-180, "3 min ago"), (-1, "1 s ago"), (-0.9, "just now"), (0.9, "just now"), (1, "in 1 s"), (7200, "in 2 h")],
)
def test_a_relative_time_is_in_the_past_or_the_future(ahead_s, text):
    now = datetime(2026, 1, 31, tzinfo=UTC)
    assert relative(now + timedelta(seconds=ahead_s), now) == text


def test_json_that_just_fits_is_not_cut():
    assert pretty_json("x" * (JSON_CHARS_MAX - 2)).endswith('x"')
    assert pretty_json("x" * (JSON_CHARS_MAX - 1)).endswith("x\n… cut here; the whole value has 50,001 bytes")


def test_a_query_without_values_adds_no_question_mark():
    assert path_with_query("/jobs", {"kind": [None, ""], "tenant": "", "state": ()}) == "/jobs"


def test_a_time_in_a_query_is_converted_to_utc():
    at = datetime(2026, 1, 31, 14, tzinfo=timezone(timedelta(hours=2)))
    assert path_with_query("/jobs", {"since": at}) == "/jobs?since=2026-01-31T12:00:00Z"
