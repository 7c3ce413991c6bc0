"""Today's class reads a stored record, and its code does not convert a field a second time."""

from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any

import attrs
import msgspec
import pydantic
import pytest

import rota
from rota.queue.payloads.noted import decoder, noted, notes_of
from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.writer import ARGUMENT, write


@dataclass
class Data:
    cents: int

    def __post_init__(self):
        self.cents *= 100


@attrs.define
class Attrs:
    cents: int = attrs.field(converter=lambda euros: euros * 100)


class Struct(msgspec.Struct):
    cents: int

    def __post_init__(self):
        self.cents *= 100


class Model(pydantic.BaseModel):
    cents: int

    @pydantic.model_validator(mode="after")
    def convert(self):
        self.cents *= 100
        return self


@dataclass
class Line:
    price: Decimal
    unit: str = "piece"


def read(value, annotation, text=None):
    """Returns what a worker makes of a value. `text` replaces its JSON."""
    written = write(value, plan_of(annotation), ARGUMENT, what="payload")
    return decoder(annotation)(noted(text or str(written), notes_of(written)))


@pytest.mark.parametrize("cls", [Data, Attrs, Struct, Model])
def test_a_record_of_any_library_is_converted_once(cls):
    for annotation in (list[cls], list[cls | int], Any):
        (got,) = read([cls(cents=1)], annotation)
        assert (type(got), got.cents) == (cls, 100)


@pytest.mark.parametrize("cls", [Data, Struct, Model])
def test_an_edited_field_is_input_for_its_class(cls):
    assert read(cls(cents=1), cls, '{"cents":2}').cents == 200


def test_an_undeclared_record_gets_the_defaults_of_fields_that_are_not_stored():
    assert read(Line(Decimal(1), "box"), Any, '{"price":"1","removed":2}') == Line(Decimal(1))


def test_an_undeclared_record_is_refused_without_a_required_field():
    with pytest.raises(rota.PayloadError, match="A Line lacks the field `price`"):
        read(Line(Decimal(1)), Any, '{"unit":"box"}')


@dataclass
class Events:
    events: list[dict[str, Any]]
    latest: date | None = None

    def __post_init__(self):
        self.latest = max(event["on"] for event in self.events)


def test_a_field_that_a_hook_takes_from_an_untyped_part_keeps_its_type():
    sent = Events([{"on": date(2030, 1, 9)}, {"on": date(2030, 1, 2)}])
    assert read(sent, Events) == sent
