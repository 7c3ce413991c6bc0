"""The formatting of values and URLs for pages."""

from datetime import UTC, datetime

from msgspec import Raw

from rota.console.formats import JSON_CHARS_MAX, path_with_query, pretty_json, seconds


def test_a_query_repeats_lists_and_leaves_out_empty_values():
    query = {"kind": ["a&b", "c d"], "tenant": None, "due": False, "n": 0, "since": datetime(2026, 1, 31, tzinfo=UTC)}
    assert path_with_query("/jobs", query) == "/jobs?kind=a%26b&kind=c%20d&due=false&n=0&since=2026-01-31T00:00:00Z"


def test_json_is_indented_exactly_and_cut():
    assert pretty_json(Raw(b'{"price":1.10}')) == '{\n  "price": 1.10\n}'
    cut = pretty_json("é" * JSON_CHARS_MAX)
    assert cut.endswith("é\n… cut here; the whole value has 100,002 bytes") and len(cut) < JSON_CHARS_MAX


def test_a_duration_gets_a_suitable_unit():
    assert [seconds(value) for value in (None, 0.0123, 0.9999, 45, 600)] == ["–", "12 ms", "1.0 s", "45 s", "10 min"]
