"""Which conditions no value of the declared type can meet. tests/conformance has the part of the stored jobs."""

import enum
import inspect
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any, Literal, get_args
from uuid import UUID

import msgspec
import pydantic
import pytest

from rota.queue.monitor.fields import FieldTests
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.payloads.comparison import EXAMPLES, Form, value_of
from rota.queue.payloads.signatures import read_signature, signature_of_parameters

Channel = enum.Enum("Channel", {"SMS": 1, "MAIL": 2})
Rights = enum.Flag("Rights", ["READ", "WRITE"])


@dataclass
class Order:
    id: int


@dataclass
class Event:
    id: int


@dataclass
class Click(Event):
    button: int


class Tagged(msgspec.Struct, tag=True):
    id: int


class Strict(pydantic.BaseModel):
    id: int


class Loose(pydantic.BaseModel, extra="allow"):
    id: int


class Stamped(pydantic.BaseModel):
    type: datetime

    @pydantic.field_serializer("type")
    def as_number(self, at):
        return at.timestamp()


def described(annotation, layout="rota"):
    parameter = inspect.Parameter("x", inspect.Parameter.KEYWORD_ONLY, annotation=annotation)
    return read_signature(signature_of_parameters(described, [parameter], layout).as_json())


def mistake(match, signatures, kinds=("a",)):
    match = PayloadMatch.parse(match) if isinstance(match, str) else match
    return str(FieldTests(SearchFilter(kinds=kinds, payload=(match,)), signatures).mistakes.get(match, ""))


@pytest.mark.parametrize(
    ("annotation", "wrong", "fix", "right"),
    [
        (timedelta, ["x=1h", "x=3600", "x=1:00:00", "x=01:00:00"], "PT1H", ["x=PT1H", "x=-P1D"]),
        (bool | None, ["x=1", "x=yes"], "true or false", ["x=True", "x=false", "x=null"]),
        (int | Decimal, ["x=abc", "x=9,9"], "9.9", ["x=-7", "x=1e3", "x=NaN"]),
        (datetime, ["x=31/01/2027 09:00"], "2027-01-31T09:00Z", ["x=2027-01-31 09:00+01"]),
        (date, ["x=20270131", "x=2027-01-31T09:00"], "2027-01-31", ["x=2027-01-31"]),
        (UUID, ["x=7"], "UUID", [f"x={'AB' * 16}"]),
        (str | None, ["x=None"], "write null", ['x="None"', "x=null"]),
        (Channel, ["x=sms", "x=3"], "SMS, MAIL", ["x=SMS", "x=2"]),
        (Literal["a", "b"], ["x=c"], '"a", "b"', ["x=a"]),
        (Order | None, ["x.idd=7"], "Its fields: id", ["x.id=7", "id=7"]),
        (Strict, ["x.idd=7"], "Its fields: id", ["x.id=7"]),
        (list[Order], ["x.0.idd=7"], "x.0 has no field", ["x.0.id=7"]),
    ],
)
def test_a_condition_outside_the_type_names_the_fix(annotation, wrong, fix, right):
    signatures = {"a": described(annotation)}
    assert [text for text in wrong if fix not in mistake(text, signatures)] == []
    assert [text for text in right if mistake(text, signatures)] == []


@pytest.mark.parametrize("form", get_args(Form.__value__))
def test_each_form_has_an_example_that_fits(form):
    assert value_of(EXAMPLES[form].split()[0], "typed").has_form(form)


@pytest.mark.parametrize(
    "annotation",
    [Any, int | str, Rights, Channel | str, Annotated[int, "validator"], Event, Tagged, Loose, Stamped, dict],
)
def test_a_type_that_may_have_other_values_refuses_nothing(annotation):
    assert [mistake(text, {"a": described(annotation)}) for text in ("x=other", "x.type=1")] == ["", ""]


def test_a_condition_must_fit_only_one_task_that_may_have_the_argument():
    flag = {"a": described(bool)}
    assert mistake("x=yes", flag, kinds=())
    assert not mistake("x=yes", flag | {"b": described(str)}, kinds=())
    assert not mistake("x=yes", flag, kinds=("a", "undeclared"))
    assert not mistake(PayloadMatch(("x",), "yes", passed_as="text"), flag, kinds=())
    assert not mistake("x=yes", {"a": described(bool, "celery")})
