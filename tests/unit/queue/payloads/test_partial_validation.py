"""The given fields of a record skip their validators, while its other fields and its hooks are validated."""

import threading
from dataclasses import dataclass, field
from typing import Annotated, Any

import pytest
from pydantic import AfterValidator, BaseModel, Field, RootModel, ValidationError, model_validator

from rota.queue.payloads.partial_validation import copied, validate_rest

Cents = Annotated[int, AfterValidator(lambda euros: euros * 100)]


class Price(BaseModel, str_to_upper=True):
    net: Cents
    tax: Cents = Field(0, alias="Tax")
    name: str = ""
    _gross: int

    @model_validator(mode="after")
    def add(self):
        self._gross = self.net + self.tax
        return self


class Chain(BaseModel):
    net: Cents
    next: "Chain | None" = None


@dataclass
class Tags:
    names: list[str]
    limit: int = 5
    count: int = field(init=False)

    def __post_init__(self):
        self.names.append("new")
        self.count = len(self.names)


def test_a_model_validates_only_its_other_fields_and_then_runs_its_hook():
    price = validate_rest(Price, {"net": 100}, {"net": 100, "tax": 2, "name": "pen"})
    assert (price.net, price.tax, price.name, price._gross) == (100, 200, "PEN", 300)


def test_an_invalid_other_field_is_an_error():
    with pytest.raises(ValidationError):
        validate_rest(Price, {"net": 100}, {"tax": "much"})


def test_an_inner_model_of_the_same_class_is_validated_in_full():
    chain = validate_rest(Chain, {"net": 7}, {"net": 7, "next": {"net": 2}})
    assert (chain.net, chain.next.net) == (7, 200)


@pytest.mark.parametrize(("given", "root"), [({"root": 7}, 7), ({}, 700)])
def test_a_root_model_is_either_given_or_validated(given, root):
    assert validate_rest(RootModel[Cents], given, 7).root == root


def test_a_model_with_its_own_constructor_cannot_be_validated_in_part():
    class Custom(BaseModel):
        net: int

        def __init__(self, **values):
            super().__init__(**values)

    with pytest.raises(TypeError, match="Custom can only be validated as a whole"):
        validate_rest(Custom, {"net": 1}, {"net": 1})


def test_a_dataclass_gets_copies_of_its_parameters_and_defaults_for_the_rest():
    names = ["old"]
    tags = validate_rest(Tags, {"names": names, "count": 9}, {"limit": 1})
    assert vars(tags) == {"names": ["old", "new"], "limit": 5, "count": 2}
    assert names == ["old"]


@dataclass
class Holder:
    value: Any


def test_a_copy_shares_no_list():
    original = Holder([[1]])
    copied(original).value[0].append(2)
    assert original == Holder([[1]])


@pytest.mark.parametrize("wrap", [Holder, lambda lock: {"a": lock}, lambda lock: [(lock,)], lambda lock: {lock}])
def test_only_the_lock_in_a_record_or_container_is_shared(wrap):
    original = [wrap(threading.Lock()), bytearray(b"a")]
    copy = copied(original)
    assert copy == original
    assert copy[0] is not original[0] and copy[1] is not original[1]


def test_a_lock_beside_the_fields_of_a_record_that_contains_itself_is_shared():
    original = Holder([])
    original.value.append(original)
    original.lock = threading.Lock()
    copy = copied(original)
    assert copy is not original and copy.value[0] is copy and copy.lock is original.lock
