"""A merge needs a list, and replaces the arrays that are one value."""

from collections.abc import Sequence
from dataclasses import make_dataclass
from enum import Enum
from typing import Annotated, Any, NamedTuple

import msgspec
import pydantic
import pytest

from rota.errors import PayloadError
from rota.queue.payloads.merging import REPLACE, rules_for, stored_rules

Pair = tuple[int, int]
Format = Enum("Format", {"SMALL": (64, 64)})
Point = msgspec.defstruct("Point", ["x", "y"], array_like=True)


class Size(NamedTuple):
    width: int
    height: int


def rules(annotation, stored, value=None):
    return stored_rules(rules_for(annotation, stored if value is None else value), stored, kind="work")


@pytest.mark.parametrize("annotation", [Pair, Pair | None, Pair | str, Annotated[Pair, ""], Size, Format, Point])
def test_a_value_of_fixed_length_is_replaced(annotation):
    payload = make_dataclass("Payload", [("size", annotation), ("ids", list)])
    assert rules(payload, {"size": [1, 2], "ids": []}) == {"size": REPLACE}
    with pytest.raises(PayloadError, match="no list to append to"):
        rules(annotation, [1, 2])


@pytest.mark.parametrize("annotation", [list[Pair], tuple[int, ...], tuple, set[int], Sequence[int], Any, Pair | list])
def test_a_collection_is_extended(annotation):
    assert rules(dict[str, annotation], {"ids": [1, 2]}, {"ids": (1, 2)}) == {}


def test_a_named_tuple_needs_no_annotation():
    assert rules(Any, {"size": [1, 2], "ids": []}, {"size": Size(1, 2), "ids": []}) == {"size": REPLACE}


def test_fields_have_their_stored_names():
    struct = msgspec.defstruct("Payload", [("max_size", Pair), ("ids", list)], rename="camel")
    model = pydantic.create_model("Payload", max_size=(Pair, pydantic.Field(alias="maxSize")), ids=(list, ...))
    stored = {"maxSize": [1, 2], "ids": []}
    assert rules(struct, stored) == rules(model, stored) == {"maxSize": REPLACE}


@pytest.mark.parametrize(
    ("annotation", "stored"),
    [(Any, {}), (Any, {"a": {"b": 1}}), (list | str, "a"), (dict[str, list | str], {"a": "b"}), (dict[int, Pair], {})],
)
def test_a_payload_needs_a_list(annotation, stored):
    with pytest.raises(PayloadError, match="no list to append to"):
        rules(annotation, stored)


@pytest.mark.parametrize("stored", [{}, {"a": None}])
def test_a_declared_list_may_be_left_out(stored):
    assert rules(dict[str, list | None], stored) == {}
