"""A model that refuses its own JSON arrives if it is valid, and is refused in the sender otherwise."""

import dataclasses
import functools
import threading
from datetime import date
from typing import Annotated, Any

import pytest
from pydantic import (
    AfterValidator,
    Base64Bytes,
    Base64Str,
    BaseModel,
    BeforeValidator,
    Field,
    PlainSerializer,
    PrivateAttr,
    StringConstraints,
    WrapValidator,
    model_validator,
)

import rota
from rota.queue.arguments.signals import encode_message, encode_signal
from tests.unit.queue.payloads.test_class_changes import payload, result, signal, step
from tests.unit.queue.payloads.test_noted import model

Day = Annotated[date, BeforeValidator(lambda text: date(*map(int, reversed(text.split(".")))))]
Percent = Annotated[float, Field(ge=1)]
Rate = Annotated[Percent, AfterValidator(lambda rate: rate / 100)]
Hex = Annotated[
    str, AfterValidator(lambda text: bytes.fromhex(text).decode()), PlainSerializer(lambda text: text.encode().hex())
]


class Counted(BaseModel):
    count: int = Field(1, gt=0)


class Ledger(Counted):
    day: Day
    _lock: Any = PrivateAttr(default_factory=threading.Lock)

    @functools.cached_property
    def condition(self):
        return threading.Condition()

    @model_validator(mode="after")
    def check(self):
        with self._lock, self.condition:
            return self


class Ledgers(Ledger):
    earlier: list[Ledger]


class ByValidator(Counted):
    rate: Percent

    @model_validator(mode="after")
    def convert(self):
        self.rate /= 100
        return self


class ByPostInit(Counted):
    rate: Percent

    def model_post_init(self, _context):
        self.rate /= 100


def dated(annotation, value):
    return model(count=(int, Field(1, gt=0)), day=Day, value=annotation)(day="31.12.2026", value=value)


VALID = {
    "rate": lambda: model(count=(int, Field(1, gt=0)), rate=Rate)(rate=5),
    "rates": lambda: dated(list[Rate], [5, 500]),
    "wrap validator": lambda: dated(Annotated[Percent, WrapValidator(lambda rate, check: check(rate) / 100)], 5),
    "model validator": lambda: ByValidator(rate=5),
    "model_post_init": lambda: ByPostInit(rate=5),
    "lock": lambda: Ledger(day="31.12.2026"),
    "inner lock": lambda: Ledgers(day="31.12.2026", earlier=[{"day": "30.12.2026"}]),
    "Base64Bytes": lambda: dated(Base64Bytes, b"aGVsbG8="),
    "Base64Str": lambda: dated(list[Base64Str | None], ["aGVsbG8="]),
    "own serializer": lambda: dated(Hex, "6869"),
    "to_lower": lambda: dated(Annotated[str, StringConstraints(to_lower=True, pattern="^[A-Z]+$")], "AB"),
}
valid_models = pytest.mark.parametrize("make", VALID.values(), ids=VALID)


@valid_models
def test_a_valid_model_arrives(make):
    value = make()
    for route in (payload, signal, step, result):
        assert repr(route(type(value), value)[0]) == repr(value) == repr(make())


@valid_models
def test_a_wrong_value_in_another_field_is_refused_in_the_sender(make):
    value = make()
    value.count = -1
    with pytest.raises(rota.PayloadError):
        payload(type(value), value)
    with pytest.raises(rota.SignalRefused, match=r"\$\.order has fields that its class \w+ refuses"):
        encode_signal("it", {"order": value})


def from_percent(rate):
    if rate < 1:
        raise ValueError("Give at least 1%")
    return rate / 100


@dataclasses.dataclass
class Discount:
    rate: float

    def __post_init__(self):
        self.rate = from_percent(self.rate)


def test_a_dataclass_whose_hook_refuses_its_own_result_arrives():
    assert signal(Discount, Discount(rate=5))[0].rate == signal(Discount, {"rate": 5})[0].rate == 0.05


def test_a_model_whose_validator_refuses_its_own_result_is_sent_as_a_dict():
    cls = model(rate=Annotated[float, AfterValidator(from_percent)])
    with pytest.raises(rota.SignalRefused, match="send the input of the class as a dict"):
        encode_message("it", cls(rate=5), None)
    assert signal(cls, {"rate": 5})[0].rate == 0.05


def test_a_model_that_is_serialized_for_another_reader_is_sent_as_a_dict():
    cls = model(day=Annotated[date, PlainSerializer(lambda day: f"{day:%d.%m.}")])
    value = cls(day=date(2026, 12, 31))
    with pytest.raises(rota.SignalRefused, match=r"would not arrive unchanged: \$"):
        encode_signal("it", value)
    assert encode_signal("it", value.model_dump()) == '{"day":"31.12."}'
