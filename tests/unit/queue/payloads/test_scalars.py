"""Subclasses of scalars convert to their standard types and back, and equality never raises."""

import threading
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePosixPath
from zoneinfo import ZoneInfo

import numpy as np
import pytest

from rota.queue.payloads.scalars import are_distinct, are_equal, from_json, to_builtin

Colour = Enum("Colour", {"RED": "red", "BLUE": "blue"}, type=str)
Shape = Enum("Shape", "ROUND SQUARE")
REPEATED_HOUR = datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1)


@pytest.mark.parametrize(
    ("value", "json"),
    [
        ("a", "a"),
        (3, 3),
        (0.5, 0.5),
        (b"a", "YQ=="),
        (Decimal("1.50"), "1.50"),
        (date(2026, 1, 2), "2026-01-02"),
        (datetime(2026, 1, 2, 3, 4, 5, 6, UTC), "2026-01-02T03:04:05.000006Z"),
        (time(3, 4, 5, 6, UTC), "03:04:05.000006Z"),
        (timedelta(1, 2, 3), "P1DT2.000003S"),
    ],
)
def test_a_subclass_is_read_from_json_and_converted_to_its_base(value, json):
    subclass = type("Own", (type(value),), {})
    own = from_json(subclass, json)
    builtin = to_builtin(own)
    assert (type(own), type(builtin), builtin) == (subclass, type(value), value)


def test_a_string_enum_becomes_its_value_and_a_bool_no_integer():
    assert repr(to_builtin(Colour.RED)) == "'red'"
    assert to_builtin(True) is True


def test_a_path_is_read_only_from_a_string():
    assert from_json(PurePosixPath, "a/b") == PurePosixPath("a/b")
    with pytest.raises(TypeError):
        from_json(PurePosixPath, 1)


@pytest.mark.parametrize("wanted", [complex, list[int]])
def test_any_other_type_gets_the_json_value(wanted):
    assert from_json(wanted, "a") == "a"


@pytest.mark.parametrize(
    ("one", "other", "equal"),
    [
        (1, 1.0, True),
        (1, "1", False),
        (float("nan"), float("nan"), True),
        (Decimal("0.1"), 0.1, True),
        (Decimal("sNaN"), 1, False),
        (REPEATED_HOUR, datetime(2026, 10, 25, 1, 30, tzinfo=UTC), True),
        (REPEATED_HOUR, datetime(2026, 10, 25, 0, 30, tzinfo=UTC), False),
        (REPEATED_HOUR, REPEATED_HOUR.replace(tzinfo=None), False),
        (np.array([1, 2]), np.array([1, 2]), True),
        (np.array([1, 2]), [1, 2], False),
    ],
)
def test_equality(one, other, equal):
    assert are_equal(one, other) is equal


@pytest.mark.parametrize(
    ("one", "other", "distinct"),
    [
        (1, 1, False),
        (1, 2, True),
        (threading.Lock(), threading.Lock(), False),
        (threading.Lock(), None, True),
        (Shape.ROUND, Shape.SQUARE, True),
    ],
)
def test_objects_without_equality_are_not_known_to_differ(one, other, distinct):
    assert are_distinct(one, other) is distinct
