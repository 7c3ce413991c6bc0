"""The values of `rota jobs signal`, as people type them."""

import pytest

from rota.cli.queue.signals import parse_value
from rota.errors import SettingsError


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("false", False), ("False", False), ("TRUE", True), ("None", None), ("null", None), ("-5", -5), ("1.5", 1.5),
        ('{"by": "ann"}', {"by": "ann"}), (" [1] ", [1]), ('"7"', "7"), ("ann", "ann"), ("looks good", "looks good"),
        ("007", "007"), ("1.2.3", "1.2.3"), ("2026-01-31", "2026-01-31"), ("NaN", "NaN"), ("", ""),
    ],
)  # fmt: skip
def test_a_value_is_json_or_else_text(text, value):
    parsed = parse_value(text)
    assert (parsed, type(parsed)) == (value, type(value))


@pytest.mark.parametrize("text", ["{by: ann}", "{'by': 'ann'}", "[1,", '"open', '{"a": 1, "a": 2}', "1e999", "{} {}"])
def test_broken_json_is_not_sent_as_text(text):
    with pytest.raises(SettingsError, match="--text"):
        parse_value(text)


def test_a_file_that_is_not_json_is_not_sent_as_text():
    with pytest.raises(SettingsError, match="Invalid JSON at column 1"):
        parse_value('// exported\n{"by": "ann"}', may_be_text=False)
