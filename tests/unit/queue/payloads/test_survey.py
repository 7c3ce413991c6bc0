"""What is noted on a value, for each place where it is stored."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import attrs
import freezegun
import msgspec
import pytest

import rota
from rota.queue.payloads.note import NO_NOTE, Note
from rota.queue.payloads.noted import decoder, note_of, notes_of
from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.writer import ARGUMENT, JOB_RESULT, PAYLOAD, SIGNAL, STEP_RESULT, write
from tests.unit.queue.payloads.test_payload_type import nested


@dataclass
class Event:
    id: int


@dataclass
class Declined(Event):
    pass


def written(value, annotation=Any, use=ARGUMENT):
    return write(value, plan_of(annotation), use, what="payload")


@pytest.mark.parametrize(
    ("use", "order"), [(PAYLOAD, ("b", "a")), (JOB_RESULT, ("b", "a")), (SIGNAL, ()), (STEP_RESULT, ())]
)
@pytest.mark.parametrize("item", [1, UUID(int=1)])
def test_the_order_of_keys_is_noted_only_for_jsonb(use, order, item):
    assert note_of(written({"b": item, "a": item}, dict[str, type(item)], use)) == Note(order=order)


@pytest.mark.parametrize("annotation", [datetime, datetime | None])
def test_a_time_zone_is_noted_while_the_clock_is_frozen(annotation):
    berlin = datetime(2026, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))
    with freezegun.freeze_time("2026-01-01"):
        assert note_of(written(berlin, annotation)).zone == "Europe/Berlin"


def test_a_time_zone_is_noted_by_name():
    berlin = datetime(2026, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))
    assert note_of(written(berlin, datetime)) == Note(zone="Europe/Berlin")


def test_a_plain_record_is_named_only_if_it_is_declared_as_its_base():
    assert note_of(written(Event(1), Event)) is note_of(written(Declined(1), Declined)) is NO_NOTE
    assert note_of(written(Declined(1), Event)).type == f"{__name__}:Declined"


def test_the_items_of_a_long_list_share_one_note():
    rows = [{"id": index, "row": (index, Decimal(index))} for index in range(1000)]
    rows[7]["row"] = [7, "7"]
    text = written(rows)
    assert repr(decoder(Any)(text)) == repr(rows)
    assert len(notes_of(text)) < 300


@pytest.mark.parametrize(
    "cls", [Event, msgspec.defstruct("Event", [("id", int)]), attrs.make_class("Event", {"id": attrs.field(type=int)})]
)
def test_a_dict_with_a_key_that_its_class_lacks_is_refused(cls):
    assert written([{"id": 1}], list[cls]) == '[{"id":1}]'
    with pytest.raises(rota.PayloadError, match="is not a field of the declared class") as refused:
        written([{"id": 1}, {"id": 2, "idd": 3}], list[cls])
    assert refused.value.path == "$[1].idd"


def test_only_plain_json_may_be_nested_deeper_than_the_notes():
    deep = nested(90, lambda inner: (inner,))
    assert decoder(Any)(written(deep)) == deep
    assert decoder(Any)(written(nested(400))) == nested(400)
    with pytest.raises(rota.PayloadError, match="is nested over 100 levels deep, and is not plain JSON"):
        written(nested(110, lambda inner: (inner,)))
