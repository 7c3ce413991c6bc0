"""The types that an annotation allows, and those that it declares for items and fields."""

import functools
import inspect
from dataclasses import dataclass
from datetime import date
from types import NoneType
from typing import Annotated, Any, Literal, NamedTuple, NewType, TypeVar

import pytest

from rota.queue.payloads import annotations
from rota.queue.payloads.plans import plan_of


class Point(NamedTuple):
    x: int
    label: str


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


def test_a_field_that_cannot_be_resolved_takes_any_value():
    assert plan_of(Unresolved).fields["value"].is_any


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
    assert plan_of(annotations.resolve("Missing", function=work)).is_any
    assert plan_of(annotations.resolve("dict[date, Missing]", function=work)).keys.cls is date


def test_an_annotation_that_cannot_be_hashed_is_not_cached():
    calls = []
    record = annotations.cached(calls.append)
    unhashable = Annotated[int, []]
    for annotation in (int, int, unhashable, unhashable):
        record(annotation)
    assert calls == [int, unhashable, unhashable]
