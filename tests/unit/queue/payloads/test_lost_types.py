"""A value that arrives as a string, because nothing declares its type, causes a `PayloadWarning`."""

import warnings
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from http import HTTPMethod, HTTPStatus
from itertools import product
from pathlib import Path
from typing import Any, TypedDict
from uuid import UUID, uuid4

import pydantic
import pytest

import rota
from rota.queue.payloads.lost_types import PATHS_MAX
from rota.testing import in_memory

pytestmark = pytest.mark.filterwarnings("error::rota.PayloadWarning")

AT = datetime(2031, 2, 3, tzinfo=UTC)
Colour = Enum("Colour", {"RED": "red"})


class Partly(TypedDict):
    at: datetime
    extra: dict


@dataclass
class Record:
    at: datetime
    extra: dict


class Model(pydantic.BaseModel):
    at: datetime
    extra: dict


@pytest.fixture
def app():
    return rota.App()


def task_of(app, annotation):
    def send(order: annotation):
        return repr(order)

    return app.task(send, name=f"send-{uuid4().hex}")


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (AT, "2031-02-03T00:00:00Z"),
        (date(2031, 2, 3), "2031-02-03"),
        (time(4), "04:00:00"),
        (timedelta(1), "P1D"),
        (Decimal("9.90"), "9.90"),
        (UUID(int=7), str(UUID(int=7))),
        (Path("/a"), "/a"),
        (Colour.RED, "red"),
    ],
)
def test_the_string_arrives_and_the_warning_points_at_the_enqueue(app, value, text):
    task = task_of(app, dict)
    with in_memory(app) as queue:
        with pytest.warns(rota.PayloadWarning, match=f"{type(value).__name__} at order.issuedAt as str") as caught:
            task.enqueue({"issuedAt": value})
        assert queue.sync.drain()[0].result == repr({"issuedAt": text})
    (warning,) = caught
    assert warning.filename == __file__ and task.name in str(warning.message) and text not in str(warning.message)


@pytest.mark.parametrize(
    ("annotation", "value", "path"),
    [
        (list, [1, AT, AT], "order[*]"),
        (dict[str, Any] | None, {"lines": ({"at": AT},)}, "order.lines[*].at"),
        (list[dict], [{"ann@example.com": AT}], "order[*].*"),
        (dict[UUID, dict], {UUID(int=1): {"at": AT}}, "order.*.at"),
        (dict, {UUID(int=1): 1}, "order.keys()"),
        (dict, {"record": Record(AT, {})}, "order.record.at"),
        *((cls, {"extra": {"at": AT}, "at": AT}, "order.extra.at") for cls in (Partly, Record, Model)),
    ],
)
def test_the_path_is_named(app, annotation, value, path):
    with pytest.warns(rota.PayloadWarning) as caught:
        task_of(app, annotation).new(value)
    assert [f" at {path} as str" in str(each.message) for each in caught] == [True]


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (datetime, AT),
        (dict[str, Decimal], {"net": Decimal(1)}),
        (list[UUID], (UUID(int=1),)),
        (dict[str, str], {"id": UUID(int=1)}),
        (dict, {"method": HTTPMethod.GET, "status": HTTPStatus.OK, "size": (1, 2)}),
        *((cls, {"at": AT, "extra": {"size": (1, 2)}}) for cls in (Partly, Record, Model)),
    ],
)
def test_a_declared_type_or_an_equal_value_does_not_warn(app, annotation, value):
    task_of(app, annotation).new(value)


def test_an_untyped_handler_warns_but_another_programs_kind_does_not(app):
    app.job("untyped")(lambda ctx, payload: None)
    with pytest.raises(rota.PayloadWarning, match=r"at \$\.at as"):
        app.new("untyped", {"at": AT})
    app.new("elsewhere", {"at": AT})


def test_a_parameter_without_a_type_refuses_the_value(app):
    with pytest.raises(rota.PayloadError, match="annotate the parameter"):
        task_of(app, Any).new({"at": AT})


def by_default(task, *values):
    with warnings.catch_warnings(record=True) as caught:
        warnings.resetwarnings()
        for value in values:
            task.new(value)
    return len(caught)


def test_it_warns_once_for_each_task_and_path_but_raises_every_time(app):
    task, other = task_of(app, dict), task_of(app, dict)
    assert by_default(task, {"a": AT}, {"a": AT, "b": AT}) == 2
    assert (by_default(task, {"a": AT}), by_default(other, {"a": AT})) == (0, 1)
    with in_memory(app) as queue:
        for _ in range(2):
            with pytest.raises(rota.PayloadWarning):
                task.enqueue({"a": AT})
        assert not queue.jobs


def test_keys_that_are_data_cause_a_bounded_number_of_warnings(app):
    values = [{"".join(letters): AT} for letters in product("abcdef", repeat=3)]
    assert by_default(task_of(app, dict), *values) == PATHS_MAX + 1
