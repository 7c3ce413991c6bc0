"""The types that an annotation allows, and those that it declares for items and fields."""

import functools
import inspect
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date, datetime
from types import NoneType
from typing import Annotated, Any, Literal, NamedTuple, NewType, TypedDict, TypeVar

import pytest

from rota.queue.payloads import annotations


class Point(NamedTuple):
    x: int
    label: str


class Options(TypedDict):
    day: date


@dataclass
class Tree:
    options: Options
    children: "list[Tree]"


@dataclass
class Unresolved:
    value: "Missing"  # noqa: F821


@pytest.mark.parametrize(
    ("annotation", "expected"),
    [
        (None, [NoneType]),
        (object, [Any]),
        (TypeVar("T"), [Any]),
        (list[int], [list[int]]),
        (Annotated[int | None, "note"] | str, [int, NoneType, str]),
        (Literal["a", 1], [str, int]),
        (NewType("UserId", int), [int]),
    ],
)
def test_alternatives_are_unwrapped(annotation, expected):
    assert annotations.alternatives(annotation) == expected


def test_members_keep_their_metadata():
    positive = Annotated[int, "positive"]
    assert annotations.members(positive | str) == [positive, str]
    assert annotations.members(list[int | str]) == [list[int | str]]


@pytest.mark.parametrize(
    ("declared", "value", "allowed"),
    [([Any], 1, True), ([str, int], True, True), ([list[int]], ["a"], True), ([datetime], date.min, False)],
)
def test_a_value_is_allowed_by_its_class_or_a_base(declared, value, allowed):
    assert annotations.allows(declared, value) is allowed


@pytest.mark.parametrize(
    ("annotation", "items"),
    [
        (list[int] | Sequence[str], [int, str]),
        (tuple[int, ...], [int]),
        (Point, [int, str]),
        (list[int] | set, [int, Any]),
        (dict[str, int], [Any]),
        (str | list[int], [int]),
    ],
)
def test_the_items_of_all_collections_are_declared(annotation, items):
    assert annotations.of_items([annotation]) == items


@pytest.mark.parametrize(
    ("annotation", "entries"),
    [(dict[int, str] | dict, ([int, Any], [str, Any])), (Options, ([Any], [Any])), (list[int], ([Any], [Any]))],
)
def test_the_entries_of_all_mappings_are_declared(annotation, entries):
    assert annotations.of_entries([annotation]) == entries


def test_a_typed_dict_is_found_in_a_union_but_not_among_items():
    assert annotations.typed_dict_in([dict | Options]) is Options
    assert annotations.typed_dict_in([list[Options]]) is None


def test_fields_that_cannot_be_resolved_are_unknown():
    assert annotations.of_fields(Unresolved) == {}


def test_classes_are_found_through_items_and_fields_of_a_recursive_type():
    assert annotations.classes_in(Tree | None) == {Tree, Options, date, list, NoneType}


def test_an_annotation_is_resolved_in_the_globals_and_the_closure_of_a_wrapped_function():
    class Local:
        pass

    def work():
        return Local

    class Worker:
        def __call__(self): ...

    assert annotations.resolve("dict[date, Local]", function=functools.partial(work)) == dict[date, Local]
    assert annotations.resolve("Point", function=Worker()) is Point
    assert annotations.resolve(inspect.Parameter.empty, function=work) is Any
    with pytest.raises(NameError):
        annotations.resolve("Missing", function=work)


def test_an_annotation_that_cannot_be_hashed_is_not_cached():
    calls = []
    record = annotations.cached(calls.append)
    unhashable = Annotated[int, []]
    for annotation in (int, int, unhashable, unhashable):
        record(annotation)
    assert calls == [int, unhashable, unhashable]
