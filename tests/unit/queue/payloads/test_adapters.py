"""pydantic reads and writes the types that msgspec does not support, and only those that refer to it."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, NewType

import pytest
from pydantic import AnyUrl, BaseModel, ConfigDict, Field, computed_field, with_config

from rota.queue.payloads.adapters import Adapter, instructs_pydantic, parts_of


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


@pytest.mark.parametrize(
    ("annotation", "takes", "applies"),
    [
        (int, "pydantic", False),
        (Node, "pydantic", False),
        (list[Box], "pydantic", True),
        (Link, "pydantic", True),
        (Annotated[int, Field(gt=0)], "pydantic", True),
        (int, "all", True),
        (Box, "none", False),
    ],
)
def test_by_default_only_a_type_that_refers_to_pydantic_is_taken(annotation, takes, applies):
    assert Adapter(annotation, takes=takes).applies is applies


@pytest.mark.parametrize(
    ("annotation", "fills_gap"), [(Link, True), (Box, False), (tuple[Box, Path], False), (tuple[Box, Unknown], False)]
)
def test_a_gap_is_a_class_that_only_pydantic_reads(annotation, fills_gap):
    assert Adapter(annotation).fills_gap is fills_gap


def test_an_unsupported_type_is_a_type_error_of_one_line():
    with pytest.raises(TypeError, match=r"^[^\n]+[^.]$"):
        Adapter(Unknown).check()


def test_a_model_is_dumped_first_without_aliases_and_computed_fields():
    forms = list(Adapter(Box).dumps(Box(Side=2)))
    assert forms == [{"side": 2}, {"Side": 2}, {"side": 2, "area": 4}, {"Side": 2, "area": 4}]


def test_a_value_that_pydantic_cannot_write_has_no_form():
    assert list(Adapter(object).dumps(Unknown())) == []


@pytest.mark.parametrize("text", ['{"side": 2}', '{"Side": 2}'])
def test_a_model_is_read_by_name_or_alias(text):
    assert Adapter(Box).read(text) == Box(Side=2)


def test_bytes_are_base64_also_in_a_class_with_its_own_configuration():
    text = '{"data": "YQ==", "chunks": ["Yg=="], "by_name": {"c": "Yw=="}, "distinct": ["ZA=="]}'
    assert Adapter(Upload).read(text) == Upload(b"a", [b"b"], {"c": b"c"}, {b"d"})


def test_the_parts_of_a_type_include_fields_and_metadata_but_not_the_fields_of_a_model():
    parts = list(parts_of(tuple[Annotated[NewType("Name", str), "note"], Link, Box]))
    assert all(part in parts for part in (tuple, "note", str, AnyUrl, Box))
    assert int not in parts


def test_a_dataclass_instructs_pydantic_only_with_a_configuration():
    assert instructs_pydantic(Upload) and not instructs_pydantic(Link)
