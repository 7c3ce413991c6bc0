"""The parameters of a task, as the enqueue form lists them."""

import inspect
from dataclasses import dataclass
from typing import Literal

import msgspec
import pydantic
import pytest

from rota.console.models.task_parameters import of_class, of_signature


class Renamed(msgspec.Struct, rename="camel"):
    user_id: int
    note: str = "hunter2"


@dataclass
class Plain:
    user_id: int
    note: str = "hunter2"


class Model(pydantic.BaseModel):
    user_id: int = pydantic.Field(alias="userId")
    note: str = "hunter2"


class Sealed(msgspec.Struct):
    user_id: int
    sealed: str = msgspec.field(default="", name="__sealed__")


class Custom:
    pass


def test_a_parameter_is_required_unless_it_has_a_default_or_a_decorator_supplies_it():
    def send(to: list[str], session, mode: Literal["fast"] = "fast", *, note: "Note" = "hunter2"): ...  # noqa: F821

    assert of_signature(inspect.signature(send), optional=["session"]) == [
        ("to", "list[str]", True),
        ("session", "Any", False),
        ("mode", "Literal['fast']", False),
        ("note", "Note", False),
    ]


def test_variadic_parameters_are_described_and_never_required():
    def send(*ids: int, **options: str): ...

    assert of_signature(inspect.signature(send)) == [("ids", "a list", False), ("…", "any other fields", False)]


@pytest.mark.parametrize(("payload_type", "name"), [(Renamed, "userId"), (Plain, "user_id"), (Model, "userId")])
def test_the_fields_of_a_class_have_their_names_in_json(payload_type, name):
    assert of_class(payload_type) == [(name, "int", True), ("note", "str", False)]


def test_the_field_that_only_the_application_sets_is_left_out():
    assert of_class(Sealed) == [("user_id", "int", True)]


@pytest.mark.parametrize("payload_type", [dict, list[int], Custom, Renamed | Plain, Plain | None])
def test_other_types_have_no_known_fields(payload_type):
    assert of_class(payload_type) is None
