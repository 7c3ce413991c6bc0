"""pydantic reads and writes the types that msgspec does not support, and only those."""

from dataclasses import dataclass
from pathlib import Path

import pytest
from pydantic import AnyUrl, BaseModel, ConfigDict, Field, computed_field, with_config

from rota.queue.payloads.adapters import adapter_of
from rota.queue.payloads.decoders import needs_pydantic
from rota.queue.payloads.plans import plan_of
from rota.queue.payloads.records import instructs_pydantic


class Box(BaseModel):
    side: int = Field(alias="Side")

    @computed_field
    def area(self) -> int:
        return self.side**2


@dataclass
class Link:
    url: AnyUrl


@dataclass
class Node:
    children: "list[Node]"


@with_config(ConfigDict(str_strip_whitespace=True))
@dataclass
class Upload:
    data: bytes
    chunks: list[bytes]
    by_name: dict[str, bytes]
    distinct: set[bytes]


class Unknown:
    pass


def adapter(annotation):
    return adapter_of(plan_of(annotation))


@pytest.mark.parametrize("annotation", [int, Node, Box, tuple[Box, Path], tuple[Box, Unknown], Link])
def test_pydantic_writes_only_a_class_that_no_other_library_can(annotation):
    assert needs_pydantic(plan_of(annotation)) is (annotation is Link)


def test_an_unsupported_type_is_a_type_error_of_one_line():
    with pytest.raises(TypeError, match=r"^[^\n]+[^.]$"):
        adapter(Unknown)


def test_a_model_is_dumped_first_without_aliases_and_computed_fields():
    forms = list(adapter(Box).dumps(Box(Side=2)))
    assert forms == [{"side": 2}, {"Side": 2}, {"side": 2, "area": 4}, {"Side": 2, "area": 4}]


def test_a_value_that_pydantic_cannot_write_has_no_form():
    assert list(adapter(object).dumps(Unknown())) == []


@pytest.mark.parametrize("text", ['{"side": 2}', '{"Side": 2}'])
def test_a_model_is_read_by_name_or_alias(text):
    assert adapter(Box).read(text) == Box(Side=2)


def test_bytes_are_base64_also_in_a_class_with_its_own_configuration():
    text = '{"data": "YQ==", "chunks": ["Yg=="], "by_name": {"c": "Yw=="}, "distinct": ["ZA=="]}'
    assert adapter(Upload).read(text) == Upload(b"a", [b"b"], {"c": b"c"}, {b"d"})


def test_a_dataclass_instructs_pydantic_only_with_a_configuration():
    assert instructs_pydantic(Upload) and not instructs_pydantic(Link)
