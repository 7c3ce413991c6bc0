"""A value whose validation would change it arrives as it was sent."""

from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any
from uuid import UUID, uuid4

import pytest
from pydantic import AfterValidator, BaseModel, Field

import rota
from rota.queue.payloads.note import ANY_VALUE, checksum_of
from rota.queue.payloads.noted import decoder, note_of, noted, notes_of
from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.writer import JOB_RESULT, PAYLOAD, SIGNAL, STEP_RESULT, write
from tests.unit.queue.payloads.test_payload_type import REPEATED
from tests.unit.queue.payloads.test_writer import TYPED_ROUTES, argument, result, step

type ById[T] = dict[int, T]


class Price(BaseModel):
    net: Annotated[int, AfterValidator(lambda euros: euros * 100)]
    name: str = "pen"


class Order(BaseModel):
    price: Price
    id: UUID = Field(default_factory=uuid4)
    count: int = Field(default=1, gt=0)


@dataclass
class Doubled:
    value: int

    def __post_init__(self):
        self.value *= 2
        self.next = self.value + 1


@pytest.mark.parametrize("route", TYPED_ROUTES)
@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (Any, [Price(net=1)]),
        (Order, Order(price=Price(net=1))),
        (ById[Price], {1: Price(net=1)}),
        (frozendict[str, Price], frozendict(a=Price(net=1))),
        (frozendict[str, datetime], frozendict(a=REPEATED)),
    ],
)
def test_a_validator_does_not_convert_a_field_twice(route, annotation, value):
    assert repr(route(annotation, value)) == repr(value)


@pytest.mark.parametrize("route", [route for route in TYPED_ROUTES if route is not result])
def test_an_attribute_that_a_hook_derives_is_restored(route):
    assert vars(route(Doubled, Doubled(1))) == {"value": 2, "next": 3}


@pytest.mark.parametrize("route", TYPED_ROUTES)
def test_a_field_that_was_not_given_stays_unset(route):
    order = Order(price=Price(net=1))
    got = route(Order, order)
    assert (got.id, got.model_fields_set, got.price.model_fields_set) == (order.id, {"price"}, {"net"})


@pytest.mark.parametrize(
    ("use", "checksum"),
    [(PAYLOAD, checksum_of(100)), (SIGNAL, checksum_of(100)), (JOB_RESULT, ANY_VALUE), (STEP_RESULT, ANY_VALUE)],
)
def test_a_converted_field_has_a_checksum_where_it_can_be_edited(use, checksum):
    note = note_of(write(Price(net=1), plan_of(Price), use, what="value"))
    assert note.changed == {"net": checksum}
    assert note.is_final is (use is STEP_RESULT)


@pytest.mark.parametrize(
    ("text", "expected"), [('{"net":100,"name":"ink"}', (100, "ink")), ('{"net":2,"name":"pen"}', (200, "pen"))]
)
def test_only_a_field_that_sql_has_edited_is_validated_again(text, expected):
    notes = notes_of(write(Price(net=1), plan_of(Price), PAYLOAD, what="payload"))
    got = decoder(Price)(noted(text, notes))
    assert (got.net, got.name) == expected


def test_a_model_that_its_class_refuses_is_kept_only_as_a_result():
    order = Order(price=Price(net=1))
    order.count = 0
    assert step(Order, order) == order
    with pytest.raises(rota.PayloadError, match="greater than 0"):
        argument(Order, order)
    with pytest.raises(rota.PayloadError, match=r"\[0\] has fields that its class Order refuses"):
        argument(Any, [order])
