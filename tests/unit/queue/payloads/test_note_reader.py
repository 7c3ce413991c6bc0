"""How a stored value is restored from its notes: scalars, containers, and each class of record."""

from collections import defaultdict
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, Any, NamedTuple, TypedDict

import pytest
from pydantic import AfterValidator, BaseModel, model_validator

from rota.errors import PayloadError
from rota.queue.payloads.decoders import INVALID
from rota.queue.payloads.note import Note
from rota.queue.payloads.note_reader import from_notes
from rota.queue.payloads.noted import decoder, note_of, noted
from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.writer import PAYLOAD, SIGNAL, write

Cents = Annotated[int, AfterValidator(lambda euros: euros * 100)]


class Price(BaseModel):
    net: Cents
    name: str = "pen"


class Offer(Price):
    discount: int = 0


class Tagged(BaseModel):
    name: str = "pen"


class Taxed(BaseModel):
    net: Cents
    _tax: int

    @model_validator(mode="after")
    def derive(self):
        self._tax = self.net // 10
        return self


@dataclass
class Doubled:
    value: int

    def __post_init__(self):
        self.value *= 2
        self.next = self.value + 1


class Pair(NamedTuple):
    price: Price
    count: int


class Line(TypedDict):
    price: Price


def read(value, annotation, use=PAYLOAD, edited=None):
    text = write(value, plan_of(annotation), use, what="value")
    return decoder(annotation)(noted(edited or text, note_of(text)))


@pytest.mark.parametrize(
    ("zone", "expected"), [("Europe/Berlin", "Europe/Berlin"), ("Asia/Tokyo", "UTC+01:00"), ("No/Where", "UTC+01:00")]
)
def test_a_time_gets_its_zone_if_that_still_has_the_stored_offset(zone, expected):
    got = decoder(datetime)(noted('"2026-01-01T12:00:00+01:00"', Note(zone=zone)))
    assert got == datetime(2026, 1, 1, 11, tzinfo=UTC) and str(got.tzinfo) == expected


@pytest.mark.parametrize(("annotation", "keys"), [(Any, ["2", "1"]), (dict[int, int], [2, 1])])
def test_keys_get_their_order_also_if_they_are_converted(annotation, keys):
    assert list(decoder(annotation)(noted('{"1": 0, "2": 0}', Note(order=("2", "1"))))) == keys


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (list[Price], [Price(net=1), Offer(net=2)]),
        (tuple[Price, ...], (Price(net=1),)),
        (Pair, Pair(Price(net=1), 2)),
        (dict[int, Price], {1: Price(net=1)}),
        (Line, {"price": Price(net=1)}),
    ],
)
def test_records_in_a_container_are_not_converted_again(annotation, value):
    got = read(value, annotation)
    assert got == value and type(got) is type(value)


def test_converted_containers_and_scalars_keep_their_types():
    class Basket(BaseModel):
        sizes: Annotated[set[int], AfterValidator(lambda sizes: {size + 1 for size in sizes})]
        counts: Annotated[defaultdict[str, int], AfterValidator(lambda old: defaultdict(int, {f"{len(old)}!": 1}))]
        total: Annotated[Decimal, AfterValidator(lambda total: total * 2)]

    basket = Basket(sizes={1}, counts={}, total="1.5")
    got = read(basket, Basket)
    assert got == basket and got.counts.default_factory is int


def test_the_items_of_a_list_keep_their_unset_fields():
    assert [item.model_fields_set for item in read([Tagged(), Tagged()], list[Tagged])] == [set(), set()]


def test_an_unset_field_that_was_edited_counts_as_set():
    assert read(Price(net=1), Price).model_fields_set == {"net"}
    assert read(Price(net=1), Price, edited='{"net": 100, "name": "ink"}').model_fields_set == {"net", "name"}


@pytest.mark.parametrize("use", [PAYLOAD, SIGNAL])
def test_a_hook_that_keeps_the_fields_runs_again_on_the_right_ones(use):
    got = read(Taxed(net=1), Taxed, use)
    assert (got.net, got._tax) == (100, 10)


@pytest.mark.parametrize("use", [PAYLOAD, SIGNAL])
def test_a_record_whose_hook_converts_its_fields_is_restored_as_it_was_sent(use):
    assert vars(read(Doubled(1), Doubled, use)) == {"value": 2, "next": 3}


def test_such_a_record_is_refused_if_a_derived_attribute_cannot_be_stored():
    @dataclass
    class Span:
        end: int

        def __post_init__(self):
            self.end *= 2
            self.indexes = range(self.end)

    with pytest.raises(PayloadError, match="Span converts its fields whenever it is built, and derives `indexes`"):
        read(Span(1), Span)


def test_a_stored_attribute_applies_only_while_its_own_record_is_unedited():
    @dataclass
    class Item:
        cents: int
        count: int

        def __post_init__(self):
            self.cents *= 100
            self.total = self.cents * self.count

    items = [Item(1, 2), Item(1, 3)]
    got = read(items, list[Item], edited='[{"cents": 100, "count": 2}, {"cents": 5, "count": 3}]')
    assert [(item.cents, item.total) for item in got] == [(100, 200), (500, 1500)]
    with pytest.raises(PayloadError, match="derives `total`"):
        read(items, list[Item], edited='[{"cents": 100, "count": 2}, {"cents": 100, "count": 4}]')


def test_a_record_that_has_become_invalid_is_built_unless_it_was_edited():
    free = ["A1"]

    class Ticket(BaseModel):
        seat: Annotated[str, AfterValidator(lambda seat: free[free.index(seat)])]

    ticket, text = Ticket(seat="A1"), '{"seat": "A1"}'
    note = note_of(write(ticket, plan_of(Ticket), PAYLOAD, what="value"))
    free.clear()
    assert decoder(Ticket)(noted(text, note)) == ticket
    assert from_notes('{"seat": "B2"}', note, plan_of(Ticket)) is INVALID
    with pytest.raises(PayloadError, match=r"\$\.seat"):
        decoder(Ticket)(noted('{"seat": "B2"}', note))


class Scaled(dict):
    def __getitem__(self, key):
        return super().__getitem__(key) * 2


class Stock(BaseModel):
    counts: Annotated[dict[str, int], AfterValidator(Scaled)]


def test_a_mapping_that_converts_its_values_on_access_keeps_the_stored_ones():
    stock = Stock(counts={"bb": 1, "a": 2})
    restored = read(stock, Stock)
    assert list(restored.counts.items()) == [("bb", 1), ("a", 2)]
