"""What is noted on a value, for each place where it is stored."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from pydantic import AfterValidator, BaseModel, Field, field_serializer

from rota.queue.payloads.codec import encode
from rota.queue.payloads.note import ANY_VALUE, NO_NOTE, Note, checksum_of
from rota.queue.payloads.note_writer import Use, note_on

Cents = Annotated[int, AfterValidator(lambda euros: euros * 100)]


class Price(BaseModel):
    net: Cents
    name: str = "pen"


class Offer(Price):
    discount: int


class Order(BaseModel):
    price: Price
    id: UUID = Field(default_factory=uuid4)
    total: Decimal = Decimal(1)
    weight: float = 0.25

    @field_serializer("weight")
    def rounded(self, weight):
        return round(weight)


@dataclass
class Event:
    id: int


@dataclass
class Declined(Event):
    pass


@dataclass
class Doubled:
    value: int

    def __post_init__(self):
        self.value *= 2
        self.next = self.value + 1


def note(value, use=Use.PAYLOAD, valid_as=Any):
    return note_on(value, encode(value), use, valid_as=valid_as)


@pytest.mark.parametrize(
    ("use", "order"), [(Use.PAYLOAD, ("b", "a")), (Use.JOB_RESULT, ("b", "a")), (Use.SIGNAL, ()), (Use.REPLAYED, ())]
)
@pytest.mark.parametrize("item", [1, UUID(int=1)])
def test_the_order_of_keys_is_noted_only_for_jsonb(use, order, item):
    assert note({"b": item, "a": item}, use) == Note(order=order)


def test_a_time_zone_is_noted_by_name():
    assert note(datetime(2026, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))) == Note(zone="Europe/Berlin")


def test_a_plain_record_is_named_only_if_it_may_be_declared_as_its_base():
    assert note(Event(1)) is NO_NOTE
    assert note(Declined(1)) == Note(type=f"{__name__}:Declined")
    assert note(Declined(1), valid_as=Declined) is NO_NOTE


@pytest.mark.parametrize(
    ("use", "checksum"),
    [
        (Use.PAYLOAD, checksum_of(100)),
        (Use.SIGNAL, checksum_of(100)),
        (Use.JOB_RESULT, ANY_VALUE),
        (Use.REPLAYED, ANY_VALUE),
    ],
)
def test_a_converted_field_has_a_checksum_where_it_can_be_edited(use, checksum):
    written = note(Price(net=1), use)
    assert written.changed == {"net": checksum}
    assert written.rules.keys() == {"net", "name"}
    assert written.checksum == checksum_of({"net": 100, "name": "pen"})
    assert written.is_final is (use is Use.REPLAYED)


def test_a_value_is_known_to_be_valid_only_as_a_given_annotation():
    assert note(Price(net=1)).valid_as is None
    assert note(Price(net=1), valid_as=Price).valid_as is not None


def test_an_unset_field_has_the_checksum_of_its_default_unless_that_is_generated():
    written = note(Order(price=Price(net=0), weight=1))
    assert written.unset == {"id": ANY_VALUE, "total": checksum_of("1")}


def test_a_field_whose_serializer_loses_data_cannot_be_restored_without_validation():
    written = note(Order(price=Price(net=0)))
    assert written.rules.keys() == {"price", "id", "total"}
    assert written.part("total") == Note(type="decimal:Decimal")


def test_a_subclass_inside_a_model_is_noted_as_the_class_that_pydantic_has_written():
    offer = Offer(net=0, discount=1)
    assert note(offer).type == f"{__name__}:Offer"
    assert note(Order(price=offer)).part("price").type == f"{__name__}:Price"


@pytest.mark.parametrize("use", [Use.PAYLOAD, Use.SIGNAL, Use.REPLAYED])
def test_an_attribute_that_a_hook_derives_is_stored(use):
    assert note(Doubled(1), use).attributes == {"next": (3, NO_NOTE)}
