"""What is found out about an annotation."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any, Literal, NewType, ReadOnly, TypedDict

import pytest
from pydantic import AfterValidator

from rota.queue.payloads.plans import ANY, Shape, plan_of
from tests.unit.queue.payloads.test_payload_type import Doubled, Level, Point, Prefixed, Size

type ById[T] = dict[int, T]
type Json = dict[str, Json] | list[Json] | str | int | None


class Row(TypedDict, extra_items=Decimal):
    at: ReadOnly[datetime]


@dataclass
class Page[T]:
    items: list[T]


@pytest.mark.parametrize(
    ("annotation", "shape", "cls"),
    [
        (Any, Shape.ANY, object),
        (int | None, Shape.UNION, object),
        (Annotated[NewType("Name", str), "doc"], Shape.SCALAR, str),
        (Level, Shape.SCALAR, Level),
        (Point, Shape.ARRAY, Point),
        (frozendict[str, int], Shape.MAPPING, frozendict),
        (ById[int], Shape.MAPPING, dict),
        (Page[int], Shape.RECORD, Page),
    ],
)
def test_a_type_is_examined_once(annotation, shape, cls):
    plan = plan_of(annotation)
    assert (plan.shape, plan.cls) == (shape, cls)
    assert plan_of(annotation) is plan


def test_type_arguments_reach_the_parts():
    assert (plan_of(ById[Decimal]).keys.cls, plan_of(ById[Decimal]).entry("1").cls) == (int, Decimal)
    assert plan_of(Page[Decimal]).entry("items").item(0).cls is Decimal
    assert [plan_of(tuple[int, str]).item(index).cls for index in (0, 1)] == [int, str]


def test_the_other_keys_of_a_typed_dict_have_the_type_of_its_extra_items():
    assert [plan_of(Row).entry(key).cls for key in ("at", "other")] == [datetime, Decimal]


def test_a_part_of_a_union_is_that_of_the_members_with_its_json_type():
    plan = plan_of(list[int] | set[str] | dict[str, Decimal])
    assert (plan.item().classes.keys(), plan.entry().cls) == ({int, str}, Decimal)


@dataclass
class Tree:
    row: Row
    children: "list[Tree]"


def test_a_type_may_contain_itself():
    assert {plan.cls for plan in plan_of(Tree | None).reached()} >= {Tree, Row, datetime, list}
    assert {plan.cls for plan in plan_of(Json).reached()} >= {dict, list, str, int}
    assert plan_of(Json).keeps_json


@pytest.mark.parametrize(
    ("annotation", "is_open"),
    [(Any, True), (int | str, True), (Sequence[int], True), (int | None, False), (Size, False)],
)
def test_only_some_types_leave_the_class_to_a_note(annotation, is_open):
    assert plan_of(annotation).is_open is is_open


def test_a_type_allows_the_classes_that_need_no_conversion():
    assert ANY.allows(Decimal) and plan_of(Sequence[int]).allows(tuple) and plan_of(Literal["a"]).allows(str)
    assert not plan_of(list[int] | None).allows(tuple)


@pytest.mark.parametrize(
    ("annotation", "runs_code", "keeps_json"),
    [
        (dict[str, list[int | None]], False, True),
        (dict[int, str], False, False),
        (list[Decimal], False, False),
        (list[Annotated[int, AfterValidator(abs)]], True, False),
        (Doubled | None, True, False),
        (Prefixed, True, False),
    ],
)
def test_a_plan_knows_what_decoding_does(annotation, runs_code, keeps_json):
    assert (plan_of(annotation).runs_code, plan_of(annotation).keeps_json) == (runs_code, keeps_json)
