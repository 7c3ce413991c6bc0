"""A record converts to JSON values, so that a web route can return it."""

from typing import Any
from uuid import UUID

import pydantic
import pytest

from rota.queue.job import State
from rota.queue.record import Record
from tests.unit.queue.stored_job import NOW, A


class Sample(Record, frozen=True):
    id: UUID
    value: Any


def test_dict_gives_json_values():
    expected = {"id": str(A), "value": ["done", "2030-01-01T12:00:00Z"]}
    assert dict(Sample(A, (State.DONE, NOW))) == expected


@pytest.mark.parametrize("name", ["missing", "keys", 0])
def test_only_fields_are_keys(name):
    with pytest.raises(KeyError):
        Sample(A, 1)[name]


def test_a_record_is_not_mistaken_for_a_sequence():
    with pytest.raises(TypeError):
        iter(Sample(A, 1))


def test_pydantic_serializes_it_as_a_return_type():
    assert pydantic.TypeAdapter(list[Sample]).dump_python([Sample(A, 1)], mode="json") == [{"id": str(A), "value": 1}]
