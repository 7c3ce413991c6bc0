"""The checks of numbers, options and ids that every enqueue shares."""

from datetime import timedelta
from enum import IntEnum, StrEnum
from math import nan

import pytest

from rota.errors import EnqueueError
from rota.model.stored_options import KEY
from rota.queue.arguments.validation import PRIORITY_MAX, as_uuid, checked_option, is_number
from tests.unit.queue.stored_job import A


@pytest.mark.parametrize(
    ("value", "expected"),
    [(0, True), (0.5, True), (2, True), (-0.1, False), (2.1, False), (nan, False), (True, False), ("1", False)],
)
def test_a_number_lies_in_a_closed_range(value, expected):
    assert is_number(value, 0, 2) is expected


def test_a_float_is_never_whole():
    assert is_number(1, 0, 2, whole=True)
    assert not is_number(1.0, 0, 2, whole=True)


@pytest.mark.parametrize(
    ("name", "given", "stored"),
    [
        ("priority", -PRIORITY_MAX, -PRIORITY_MAX),
        ("priority", IntEnum("Level", {"HIGH": 5}).HIGH, 5),
        ("max_tries", 1000, 1000),
        ("timeout_s", 5, 5.0),
        ("timeout_s", timedelta(minutes=1), 60.0),
        ("queue", StrEnum("Queue", ["SMS"]).SMS, "sms"),
        ("queue", "allowed", "allowed"),
        ("queue", "a" * 100, "a" * 100),
    ],
)
def test_an_option_is_converted_to_its_stored_type(name, given, stored):
    value = checked_option(name, given)
    assert (value, type(value)) == (stored, type(stored))


@pytest.mark.parametrize(
    ("name", "given"),
    [
        ("priority", PRIORITY_MAX + 1),
        ("priority", 1.0),
        ("max_tries", 0),
        ("max_tries", timedelta(seconds=1)),
        ("timeout_s", 0),
        ("queue", "a" * 101),
        ("queue", "Mail"),
        ("queue", None),
    ],
)
def test_an_option_outside_its_range_type_or_pattern_is_refused_by_name(name, given):
    with pytest.raises(EnqueueError, match=f"Invalid {name}"):
        checked_option(name, given)


def test_a_given_check_replaces_that_of_the_option():
    assert checked_option("queue", "Any text!", KEY) == "Any text!"


@pytest.mark.parametrize(("value", "expected"), [(A, A), (str(A), A), (A.hex, A), ("7", None), (1, None), (None, None)])
def test_only_a_uuid_or_its_text_is_an_id(value, expected):
    assert as_uuid(value) == expected
