"""JSON without notes is validated as its declared type, by the library that the type belongs to."""

import enum
from collections import OrderedDict, deque
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Annotated, NamedTuple, ReadOnly, TypedDict

import msgspec
import pytest
from pydantic import AfterValidator, Field, PositiveInt, StringConstraints

import rota
from rota.queue.payloads.noted import decoder
from rota.queue.payloads.plans import plan_of

type Json = dict[str, Json] | list[Json] | str | int | None


@dataclass
class Line:
    count: PositiveInt
    unit: str = "piece"


@dataclass
class Note:
    text: str


@dataclass
class Remark:
    text: str


class Span(NamedTuple):
    start: PositiveInt
    end: int = 9


class Prices(TypedDict, extra_items=Decimal):
    count: ReadOnly[int]


class Corner(enum.Enum):
    TOP = (0, 1)


@pytest.mark.parametrize(
    ("annotation", "text", "expected"),
    [
        (Annotated[str, StringConstraints(strip_whitespace=True)], '" a "', "a"),
        (list[Annotated[int, AfterValidator(lambda n: 2 * n)]], "[1]", [2]),
        (Line, '{"count":1}', Line(1)),
        (Span, "[1]", Span(1)),
        (Prices, '{"count":1,"pen":"1.50"}', {"count": 1, "pen": Decimal("1.50")}),
        (deque[Decimal], '["1"]', deque([Decimal(1)])),
        (OrderedDict[int, str], '{"1":"a"}', OrderedDict({1: "a"})),
        (frozendict[str, Path], '{"a":"b"}', frozendict(a=Path("b"))),
        (Json, '{"a":[1,{"b":null}]}', {"a": [1, {"b": None}]}),
        (Corner, "[0,1]", Corner.TOP),
        (Path | str, '"a"', "a"),
        (Line | Note, '{"text":"a"}', Note("a")),
    ],
)
def test_json_becomes_its_declared_type(annotation, text, expected):
    assert repr(decoder(annotation)(text)) == repr(expected)


@pytest.mark.parametrize(
    ("annotation", "text", "path", "reason"),
    [
        (PositiveInt, "-1", "$", "greater than 0"),
        (Annotated[str, Field(max_length=1)], '"ab"', "$", "at most 1"),
        (list[Line], '[{"count":1},{"count":0}]', "$[1].count", "greater than 0"),
        (list[Line], "[{}]", "$[0]", "count"),
        (Annotated[deque[int], msgspec.Meta(max_length=1)], "[1,2]", "$", "length <= 1"),
        (Corner, "[1,1]", "$", "Expected one of [0,1]"),
        (Note | Remark, '{"text":"a"}', "$", "fits Note and Remark equally well"),
    ],
)
def test_json_that_does_not_fit_is_refused_with_its_path(annotation, text, path, reason):
    with pytest.raises(rota.PayloadError) as refused:
        decoder(annotation)(text)
    assert refused.value.path == path
    assert reason in str(refused.value)


def test_a_trusted_value_is_converted_without_its_constraints():
    assert decoder(plan_of(list[Line], True))('[{"count":0}]') == [Line(0)]
