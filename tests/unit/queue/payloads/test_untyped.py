"""Notes restore the parts that no annotation declares, unless SQL has changed a part so that its note does not fit."""

from collections import Counter, OrderedDict, defaultdict, deque, namedtuple
from datetime import date, time, timedelta
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Any
from uuid import UUID

import pytest

import rota
from rota.queue.payloads.noted import decoder, json_values, noted, notes_of, standard_values
from rota.queue.payloads.plans import ANY
from rota.queue.payloads.writer import ARGUMENT, write
from tests.unit.queue.payloads.test_payload_type import ID, REPEATED, Level, Point, Size


def stored(value, text=None):
    """Returns what a worker reads from the database. `text` replaces the JSON, as an edit in SQL does."""
    written = write(value, ANY, ARGUMENT, what="payload")
    return noted(text or str(written), notes_of(written))


@pytest.mark.parametrize(
    "value",
    [
        [Decimal("1.50"), ID, date(2026, 1, 2), time(3, 4), timedelta(days=400), REPEATED, PurePosixPath("a")],
        [b"\xff", bytearray(b"a"), (), {1}, frozenset({(1, 2)}), frozendict(a=(1,))],
        [deque([1], 3), OrderedDict(b=1, a=2), Counter("aab"), defaultdict(list, a=[1])],
        {1: "a", "b": 2, ID: 3, date(2026, 1, 2): 4, Level.HIGH: 5},
        [Level.HIGH, Point(1.0, 2.0), Size(1), namedtuple("Row", "id total")(1, Decimal(2))],
    ],
)
def test_a_value_without_an_annotation_is_restored(value):
    assert repr(decoder(Any)(stored(value))) == repr(value)


@pytest.mark.parametrize(
    ("value", "text", "expected"),
    [
        ({"a": Decimal(1)}, '{"a":"2.50"}', {"a": Decimal("2.50")}),
        ({"a": Decimal(1)}, '{"a":"free"}', {"a": "free"}),
        ({"a": Decimal(1)}, '{"a":null}', {"a": None}),
        ({"a": Decimal(1)}, '{"b":"1"}', {"b": "1"}),
        ({"a": UUID(int=1)}, '{"a":[1]}', {"a": [1]}),
        ({"a": (1, 2)}, '{"a":[1,2,3]}', {"a": (1, 2, 3)}),
        ({"a": (1, 2)}, '{"a":"none"}', {"a": "none"}),
        ({"a": {1}}, '{"a":[[1]]}', {"a": [[1]]}),
        ({"a": Size(1)}, '{"a":{"width":2}}', {"a": Size(2)}),
        ({"a": Size(1)}, '{"a":null}', {"a": None}),
        ({1: "a"}, '{"1":"b","x":"c"}', {1: "b", "x": "c"}),
    ],
)
def test_an_edited_part_keeps_its_class_only_if_it_fits(value, text, expected):
    assert repr(decoder(Any)(stored(value, text))) == repr(expected)


def test_a_named_tuple_that_lacks_an_item_is_an_error():
    with pytest.raises(rota.PayloadError, match="Expected the fields of a Point"):
        decoder(Any)(stored(Point(1.0, 2.0), "[1]"))


def test_an_edited_time_keeps_its_offset_if_its_zone_has_another():
    assert decoder(Any)(stored(REPEATED, '"2026-01-02T12:00:00+05:00"')).isoformat() == "2026-01-02T12:00:00+05:00"


def test_another_program_gets_only_the_standard_classes():
    text = stored((Decimal(1), Size(1)))
    assert standard_values(text) == (Decimal(1), {"width": 1, "tags": []})
    assert json_values(text) == ["1", {"width": 1, "tags": []}]
