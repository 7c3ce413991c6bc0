"""A merge replaces the arrays that are one value."""

from collections.abc import Sequence
from dataclasses import make_dataclass
from enum import Enum
from typing import Annotated, Any, NamedTuple

import msgspec
import pydantic
import pytest

from rota.queue.payloads.merging import REPLACE, rules_for

Pair = tuple[int, int]
Format = Enum("Format", {"SMALL": (64, 64)})
Point = msgspec.defstruct("Point", ["x", "y"], array_like=True)


class Size(NamedTuple):
    width: int
    height: int


@pytest.mark.parametrize("annotation", [Pair, Pair | None, Pair | str, Annotated[Pair, ""], Size, Format, Point])
def test_a_value_of_fixed_length_is_replaced(annotation):
    assert rules_for(annotation, None) == REPLACE
    assert rules_for(make_dataclass("Payload", [("size", annotation), ("ids", list)]), None) == {"size": REPLACE}


@pytest.mark.parametrize("annotation", [list[Pair], tuple[int, ...], tuple, set[int], Sequence[int], Any, Pair | list])
def test_a_collection_is_extended(annotation):
    assert rules_for(dict[str, annotation], {"ids": (1, 2)}) == {}


def test_a_named_tuple_needs_no_annotation():
    assert rules_for(Any, {"size": Size(1, 2)}) == {"size": REPLACE}


def test_fields_have_their_stored_names():
    struct = msgspec.defstruct("Payload", [("max_size", Pair)], rename="camel")
    model = pydantic.create_model("Payload", max_size=(Pair, pydantic.Field(alias="maxSize")))
    assert rules_for(struct, None)["maxSize"] == rules_for(model, None)["maxSize"] == REPLACE
