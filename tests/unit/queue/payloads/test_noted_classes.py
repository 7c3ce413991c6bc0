"""A note chooses only among the declared classes and their imported subclasses."""

from collections import OrderedDict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypedDict

import pytest

from rota.queue.payloads.noted_classes import container_class, find_class, takes_only_records


@dataclass
class Event:
    pass


@dataclass
class Declined(Event):
    pass


@dataclass
class Other:
    pass


class Options(TypedDict):
    pass


@pytest.mark.parametrize(
    ("name", "declared", "expected"),
    [
        (None, Event, None),
        (f"{__name__}:Event", Any, Event),
        (f"{__name__}:Declined", Event, Declined),
        (f"{__name__}:Other", Event | Other, Other),
        (f"{__name__}:Other", Event, None),
        ("moved:Other", Event | Other, Other),
        ("moved:Declined", Event, None),
        ("__main__:Declined", Event, Declined),
    ],
)
def test_the_noted_class_is_found_by_its_name(name, declared, expected):
    assert find_class(name, Event, [declared]) is expected


def test_the_last_subclass_of_a_name_counts():
    base = dataclass(type("Base", (), {}))
    replaced, last = (type("Child", (base,), {"__module__": "shop"}) for _ in range(2))
    assert find_class("shop:Child", base, [base]) is last is not replaced


@pytest.mark.parametrize(
    ("declared", "stored", "expected"),
    [
        (Any, [], list),
        (Sequence[int], [], list),
        (Options, {}, dict),
        (OrderedDict[str, int] | deque[int], [], deque),
        (deque[int] | OrderedDict[str, int], {}, OrderedDict),
        (Event, {}, None),
        (str, [], None),
    ],
)
def test_a_container_gets_its_declared_class(declared, stored, expected):
    assert container_class([declared], stored, keep=False) is expected


def test_a_kept_container_need_not_be_declared():
    assert container_class([str], [], keep=True) is list


@pytest.mark.parametrize(
    ("declared", "expected"),
    [(Event | None, True), (Event | list[int], True), (Event | Mapping[str, int], False), (int, False)],
)
def test_an_object_stands_for_a_record_unless_a_mapping_is_allowed(declared, expected):
    assert takes_only_records((declared,)) is expected
