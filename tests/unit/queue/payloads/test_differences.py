"""Which differences between a sent and a decoded value count, and which are conversions that were asked for."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Any, TypedDict
from uuid import UUID

import pytest
from pydantic import BaseModel, Field, SecretStr

from rota.queue.payloads.codec import MASKED
from rota.queue.payloads.differences import (
    count_records,
    find_base64,
    find_differences,
    find_losses,
    find_non_json,
    find_unreadable,
    parts,
)

ID = UUID(int=7)


@dataclass
class Box:
    value: Any


@dataclass
class Labelled(Box):
    label: str


@dataclass
class Positive:
    value: int

    def __post_init__(self):
        if self.value <= 0:
            raise ValueError("not positive")


class Size(TypedDict):
    width: int


@dataclass
class Picture:
    size: Size


class Login(BaseModel):
    token: SecretStr


class Draft(BaseModel):
    note: str = Field("", exclude=True)


@pytest.mark.parametrize(
    ("sent", "got", "annotation"),
    [
        ((1, 2), [1, 2], list[int]),
        ([1], {1}, set[int]),
        ({ID}, {str(ID)}, set[str]),
        (ID, str(ID), str),
        ("1.50", Decimal("1.5"), Decimal),
        ({"value": 1}, Box(1), Box),
        ({1: "a"}, {"1": "a"}, dict[str, str]),
        ({1: ID}, {"1": str(ID)}, dict),
        ({"width": 1, "depth": 2}, {"width": 1}, Size),
    ],
)
def test_a_conversion_that_the_annotation_asks_for_is_no_difference(sent, got, annotation):
    assert list(find_differences(sent, got, annotation)) == []


@pytest.mark.parametrize(
    ("sent", "got", "annotation", "path", "reason", "of_type", "minor"),
    [
        ([1, 2], [1, 3], list[int], "$[1]", "changes", False, False),
        ([1, 2], [1], list[int], "$", "changes", False, False),
        ({1}, {2}, set[int], "$", "changes", False, False),
        ({ID}, {str(ID)}, set[UUID | str], "$", "changes", False, True),
        ({"a": 1}, {"A": 1}, dict[str, int], "$.a", "changes", False, False),
        ({"a": 1}, {}, dict[str, int], "$", "changes", False, False),
        (2**53 + 1, float(2**53), float, "$", "changes", True, False),
        (Box(ID), Box(str(ID)), Box, "$.value", "is of type UUID and would arrive as str", True, True),
        (Box({1: 1}), Box({"1": 1}), Box, "$.value", "has a key of type int that would arrive as str", True, True),
        (Labelled(1, "a"), Box(1), Box, "$.label", "is lost, because Box", False, False),
        (Picture({"depth": 2}), Picture({}), Picture, "$.size.depth", "is lost, because its TypedDict", True, True),
        (Draft(note="a"), Draft(), Draft, "$.note", "is left out", False, False),
    ],
)
def test_a_difference_has_its_path_and_reason(sent, got, annotation, *, path, reason, of_type, minor):
    found = next(find_differences(sent, got, annotation))
    assert found.reason.startswith(reason)
    assert (found.path, found.of_type, found.minor) == (path, of_type, minor)


def test_colliding_keys_are_a_loss_only_if_their_values_differ():
    (loss,) = find_losses([{1: "a", "1": "b"}])
    assert (loss.path, loss.is_collision) == ("$[0]", True)
    assert list(find_losses({1: "a", "1": "a"})) == []


def test_of_what_a_model_leaves_out_only_a_secret_is_not_minor():
    value = [Login(token="hunter2"), Draft(note="a"), Draft()]
    secret, excluded = find_losses(value)
    assert (secret.path, secret.reason, secret.minor) == ("$[0].token", MASKED, False)
    assert (excluded.path, excluded.minor) == ("$[1].note", True)
    assert list(find_losses(value, in_models=False)) == []


def test_a_record_that_its_class_refuses_is_unreadable():
    edited = Positive(1)
    edited.value = -1
    assert [one.path for one in find_unreadable([Positive(1), Box(edited)])] == ["$[1].value"]


def test_bytes_that_arrive_as_base64_are_minor_only_in_a_record():
    found = find_base64([b"a", Box(b"b"), b"c"], ["YQ==", Box("Yg=="), b"c"])
    assert [(one.path, one.is_base64, one.minor) for one in found] == [
        ("$[0]", True, False),
        ("$[1].value", True, True),
    ]


@pytest.mark.parametrize(
    ("value", "path"), [({"a": (1, None)}, None), ({"a": [ID]}, "$.a[0]"), ([{1: 2}], "$[0]"), ({1}, "$")]
)
def test_the_first_part_that_json_does_not_preserve_is_found(value, path):
    assert find_non_json(value) == path


def test_parts_come_depth_first_with_each_key_before_its_value():
    found = list(parts({"a": Box([1]), "b": 2}, "$", skip=()))
    assert found[1:] == [
        ("$.a", "a", False),
        ("$.a", Box([1]), False),
        ("$.a.value", "value", True),
        ("$.a.value", [1], True),
        ("$.a.value[0]", 1, True),
        ("$.b", "b", False),
        ("$.b", 2, False),
    ]


def test_a_record_that_contains_itself_is_entered_once():
    box = Box(None)
    box.value = box
    assert count_records(box) == 2
