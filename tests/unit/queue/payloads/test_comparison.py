"""Which stored values equal the value of a condition."""

import json

import pytest

from rota.queue.payloads.comparison import keys_of, parse_json, value_of

ID = "0192f3a4-5b6c-7d8e-9f00-aabbccddeeff"
EQUAL, OTHER, UNCLEAR = "equal", "other", "unclear"
CASES = [
    # The condition, its source, the stored JSON, its declared type, and the outcome.
    ("7", "typed", "7", None, EQUAL),
    ("7", "typed", "7.0", None, EQUAL),
    ("7", "typed", '"7"', None, EQUAL),
    ("7", "typed", "70", None, OTHER),
    ("7", "quoted", "7", None, OTHER),
    ("7", "text", "7", None, EQUAL),
    ("7", "number", '"007"', None, OTHER),
    ("1", "number", "true", None, OTHER),
    ("0", "number", "-0.0", None, EQUAL),
    ("1e3", "typed", "1000", None, EQUAL),
    ("1e3", "text", "1000", None, OTHER),
    ("100", "number", '"1E+2"', None, EQUAL),
    ("12345678901234567890123456789012", "typed", "12345678901234567890123456789013", None, OTHER),
    ("9.9", "number", '"9.90"', None, EQUAL),
    ("9.9", "number", '"-9.90"', None, OTHER),
    ("9.9", "typed", '"9.90"', "decimal", EQUAL),
    ("9.9", "text", '"9.90"', "decimal", EQUAL),
    ("9.9", "typed", '{"__type__": "decimal", "__value__": "9.90"}', None, EQUAL),
    ("1.1", "typed", '"1.10"', "text", OTHER),
    ("1.1", "typed", '"1.10"', None, UNCLEAR),
    ("1.1", "quoted", '"1.10"', None, OTHER),
    ("1.1", "text", '"1.10"', None, OTHER),
    ("True", "typed", "true", None, EQUAL),
    ("null", "text", "null", None, OTHER),
    (ID.upper(), "typed", f'"{ID}"', None, EQUAL),
    (f"urn:uuid:{ID}", "text", f'"{ID.replace("-", "").upper()}"', "text", EQUAL),
    (ID, "typed", f'"{ID[:-1]}0"', None, OTHER),
    ("2027-01-05T10:00+01:00", "text", '"2027-01-05T09:00:00Z"', None, EQUAL),
    ("2027-01-05 09:00:00.000Z", "typed", '"2027-01-05T04:00:00-05:00"', "text", EQUAL),
    ("2027-01-05T09:00+01:00", "text", '"2027-01-05T09:00:00Z"', None, OTHER),
    ("2027-01-05T09:00", "typed", '"2027-01-05T09:00:00"', None, EQUAL),
    ("2027-01-05T09:00", "typed", '"2027-01-05T09:00:00Z"', None, UNCLEAR),
    ("2027-01-05T09:00Z", "text", '"2027-01-05T09:00:00"', None, UNCLEAR),
    ("2027-01-05T10:00 01:00", "typed", '"2027-01-05T09:00:00Z"', None, UNCLEAR),
    ("2027-01-05", "typed", '"2027-01-05T00:00:00Z"', None, UNCLEAR),
    ("2027-01-05", "typed", '"2027-01-06"', None, OTHER),
    ("PT1M30S", "typed", '"PT90S"', None, EQUAL),
    ("09:00", "typed", '"09:00:00"', None, EQUAL),
    ("09:00", "typed", '"09:00:00"', "text", OTHER),
    ('{"b":1.0,"a":[2]}', "typed", '{"a": [2], "b": 1}', None, EQUAL),
    ('{"a":"1"}', "typed", '{"a": 1}', None, OTHER),
    ("{a", "typed", '"{a"', None, EQUAL),
]


@pytest.mark.parametrize(("text", "source", "stored", "declared", "expected"), CASES)
def test_values_are_compared(text, source, stored, declared, expected):
    value, keys = value_of(text, source), keys_of(parse_json(stored), declared)
    outcome = UNCLEAR if keys & value.doubts.keys() else OTHER
    assert (EQUAL if keys & value.keys else outcome) == expected


def test_an_index_looks_up_every_spelling():
    for text, source, stored, declared, expected in CASES:
        spellings = value_of(text, source).spellings()
        if expected != OTHER and declared is None and spellings is not None and not stored.startswith("{"):
            assert json.loads(stored) in [json.loads(one) for one in spellings], (text, stored)
    assert value_of("ada", "typed").spellings() == ['"ada"']
