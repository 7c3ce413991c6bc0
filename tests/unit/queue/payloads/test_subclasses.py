"""Without notes, a stored record becomes the one subclass that has exactly its fields."""

import json
from dataclasses import dataclass

import pytest

from rota.queue.payloads.classes import descendants
from rota.queue.payloads.noted import decoder
from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.subclasses import rebuilt, with_subclasses


@dataclass
class Event:
    id: int


@dataclass
class Declined(Event):
    why: str


@dataclass
class DeclinedAgain(Declined):
    pass


@dataclass
class Paid(Event):
    cents: int


@dataclass
class Refunded(Event):
    cents: int


def read(annotation, stored):
    return decoder(annotation, finds_subclasses=True)(json.dumps(stored))


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        ({"id": 1}, Event(1)),
        ({"id": 1, "why": "funds"}, Declined(1, "funds")),
        ({"id": 1, "why": 7}, Event(1)),
        ({"id": 1, "why": "funds", "removed": 2}, Event(1)),
    ],
)
def test_the_first_subclass_with_exactly_the_stored_fields_is_chosen(stored, expected):
    assert read(Event, stored) == expected


def test_two_fitting_subclasses_keep_the_base_class():
    assert read(Event, {"id": 1, "cents": 2}) == Event(1)


def test_a_type_without_records_keeps_its_decoder():
    decode = decoder(list[int])
    assert with_subclasses(decode, plan_of(list[int])) is decode


@pytest.mark.parametrize(
    ("skips_json", "paths"), [(False, ["$", "$.1", "$.1[0]", "$.1[0].id"]), (True, ["$", "$.1", "$.1[0]"])]
)
def test_parts_are_visited_from_the_outside(skips_json, paths):
    visited = []

    def change(part, _stored, path):
        visited.append(path)
        return part + 1 if part == 7 else part

    got = rebuilt({1: (Event(7),)}, {"1": [{"id": 7}]}, change, skips_json=skips_json)
    assert visited == paths
    assert got == {1: (Event(7 if skips_json else 8),)}


def test_descendants_are_found_at_all_levels():
    assert list(descendants(Event)) == [Declined, DeclinedAgain, Paid, Refunded]
