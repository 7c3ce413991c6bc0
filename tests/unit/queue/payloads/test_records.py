"""What dataclasses, Structs, attrs classes and pydantic models declare, and how they are built without validation."""

import dataclasses
import zlib
from typing import Annotated
from uuid import UUID, uuid4

import attrs
import msgspec
import pytest
from pydantic import AfterValidator, BaseModel, Field, field_validator

from rota.queue.payloads import records
from rota.queue.payloads.plans import plan_of


@dataclasses.dataclass
class Data:
    name: str
    size: int = 1
    id: UUID = dataclasses.field(default_factory=uuid4)


@attrs.define
class Attrs:
    name: str
    size: int = 1
    id: UUID = attrs.Factory(uuid4)


class Struct(msgspec.Struct, frozen=True, rename="upper"):
    name: str
    size: int = 1
    id: UUID = msgspec.field(default_factory=uuid4)


class Model(BaseModel, extra="allow", frozen=True):
    name: str = Field(alias="Name")
    size: int = 1
    id: UUID = Field(default_factory=uuid4)
    _cache: int = 0


class Row(msgspec.Struct, array_like=True, tag=True):
    name: str
    tags: list[str] = msgspec.field(default_factory=list)


@dataclasses.dataclass(frozen=True)
class Hooked:
    name: str
    length: int = dataclasses.field(init=False)

    def __post_init__(self):
        raise ValueError("refused")


class Validated(BaseModel):
    plain: int
    annotated: Annotated[int, AfterValidator(abs)]
    decorated: int
    nested: Hooked

    @field_validator("decorated")
    @classmethod
    def check(cls, value):
        return value


@pytest.mark.parametrize("cls", [Data, Attrs, Struct, Model])
def test_fields_are_required_or_generated_in_every_library(cls):
    found = {name: (field.is_required, field.is_generated) for name, field in records.fields(cls).items()}
    assert found == {"name": (True, False), "size": (False, False), "id": (False, True)}


def test_a_field_outside_the_constructor_is_not_required():
    length = records.fields(Hooked)["length"]
    assert length.parameter is None and not length.is_required


@pytest.mark.parametrize(
    ("annotation", "expected"),
    [
        (int, False),
        (Row, False),
        (list[Data], True),
        (Hooked, True),
        (Model, True),
        (Annotated[int, AfterValidator(abs)], True),
    ],
)
def test_validators_hooks_and_varying_defaults_are_code(annotation, expected):
    assert plan_of(annotation).runs_code is expected


@pytest.mark.parametrize(
    ("cls", "names"), [(Data, set()), (Hooked, {"name", "length"}), (Validated, {"annotated", "decorated", "nested"})]
)
def test_a_hook_may_convert_any_field_and_a_validator_only_its_own(cls, names):
    assert plan_of(cls).converted_fields == names


def test_the_checksum_of_rules_covers_sorted_names_and_constraints():
    rule = list[Annotated[int, msgspec.Meta(gt=0)]] | str
    assert records.rules_checksum(rule, "check") == zlib.crc32(b" check gt=0 int str") & 0xFFFF


def test_a_validator_changes_the_rules_of_its_field():
    rules = records.field_rules(Validated)
    assert rules["plain"] == records.rules_checksum(int)
    assert rules["decorated"] == records.rules_checksum(int, "check")


@pytest.mark.parametrize(("module", "name"), [("shop", "shop:Page"), ("__mp_main__", "__main__:Page")])
def test_the_main_script_has_one_name_in_every_process(module, name):
    assert records.name_of(type("Page", (), {"__module__": module})) == name


def test_a_bare_name_has_no_module_and_no_type_arguments():
    assert records.bare_name("shop:Page[other:Price]") == "Page"


@pytest.mark.parametrize(
    ("cls", "stored", "key"),
    [
        (Model, {"name": "a", "Name": "b"}, "name"),
        (Model, {"Name": "a"}, "Name"),
        (Struct, {"NAME": "a"}, "NAME"),
        (Row, ["Row", "a"], "1"),
        (Data, {}, None),
        (Data, "name", None),
    ],
)
def test_a_field_is_stored_under_its_name_alias_or_index(cls, stored, key):
    assert records.key_of(cls, "name", records.as_object(cls, stored)) == key


def test_a_frozen_record_is_assigned_to():
    struct, model = Struct("a"), Model(Name="a", colour="red")
    records.assign(struct, "name", "b")
    for name, value in (("name", "b"), ("colour", "blue"), ("_cache", 1)):
        records.assign(model, name, value)
    assert (struct.name, model.name, model.model_extra) == ("b", "b", {"colour": "blue"})
    assert records.attributes_of(model) == {"_cache": 1}


def test_a_record_is_constructed_without_its_checks():
    assert vars(records.construct(Hooked, {"name": "a", "length": 1})) == {"name": "a", "length": 1}
    assert records.construct(Model, {"name": 7}).name == 7


def test_a_model_that_lacks_a_required_field_has_skipped_validation():
    assert records.skips_validation(Model.model_construct())
    assert not records.skips_validation(Model(Name="a"))
