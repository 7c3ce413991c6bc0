"""Finding the keys of a stored value that its class does not have."""

from dataclasses import dataclass
from typing import Any, TypedDict

import msgspec
import pydantic
import pytest

from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.unknown_fields import find_unknown


@dataclass
class Point:
    x: int


class Tagged(msgspec.Struct, tag=True):
    y: int


class Keys(TypedDict):
    x: int


class Model(pydantic.BaseModel):
    point: Point = pydantic.Field(alias="Point")


class Open(pydantic.BaseModel, extra="allow"):
    x: int


@pytest.mark.parametrize(
    ("annotation", "stored", "path"),
    [
        (Point, {"x": "wrong"}, None),
        (Point, {"z": 1}, "$.z"),
        (Keys, {"z": 1}, "$.z"),
        (list[Point | None], [None, {"x": 1, "z": 1}], "$[1].z"),
        (dict[str, Point], {"any": {"z": 1}}, "$.any.z"),
        (Model, {"Point": {"z": 1}}, "$.Point.z"),
        (Point | Tagged, {"type": "Tagged", "y": 1}, None),
        (Point | dict[str, int], {"z": 1}, None),
        (Open, {"z": 1}, None),
        (pydantic.RootModel[dict[str, int]], {"z": 1}, None),
        (Any, {"z": 1}, None),
        (int, {"z": 1}, None),
    ],
)
def test_only_a_key_that_no_declared_class_takes_is_unknown(annotation, stored, path):
    assert find_unknown(stored, plan_of(annotation)) == path
