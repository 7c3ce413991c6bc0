"""In all six ways, a value arrives equal and of the same type, or is refused."""

import enum
from collections import Counter
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any, TypedDict
from uuid import UUID

import attrs
import msgspec
import numpy as np
import pydantic
import pytest
from django.utils.functional import lazystr
from django.utils.safestring import SafeString

import rota
from rota.queue.arguments.metadata import sent_metadata, with_metadata
from rota.queue.arguments.signals import encode_signal
from rota.queue.new_job import payload_of
from rota.queue.payloads.noted import note_of
from rota.queue.payloads.writer import encode_output, write_result
from rota.steps.results import decode_result, decoder_of, encode_result, signature_of
from rota.worker.completions.transitions import handler_outcome
from tests.unit.queue.payloads.test_payload_type import Level, Loose, Point, Size, box, received

REFUSALS = (rota.PayloadError, rota.StepError, rota.SignalRefused)
NOON = datetime(2026, 1, 2, 12, tzinfo=UTC)


def job_with(annotation, value):
    def work(value: annotation): ...

    app = rota.App(settings=rota.Settings())
    return app, app.task(name="work")(work).new(value)


def argument(annotation, value):
    app, job = job_with(annotation, value)
    return app._handlers["work"].decode(payload_of(job))["value"]


def step(annotation, value):
    signature = signature_of("it", lambda: None, annotation)
    return decode_result("it", encode_result("it", value, signature.plan), signature.decode)


def signal(annotation, value):
    return decode_result("it", encode_signal("it", value), decoder_of("it", annotation))


def result(annotation, value):
    return decoder_of("it", annotation, trusts=True)(write_result(value))


def metadata(annotation, value):
    return sent_metadata(with_metadata(None, value))


TYPED_ROUTES = [argument, received, step, signal, result]
NEVER = object()
UNCHANGED = [
    *(0, -(10**30), True, 1e23, 5e-324, "", "eA==", "1e308,", b"x", b""),
    *(NOON, UUID(int=7), Path("a"), Decimal("1.50"), Size(1), Level.HIGH, Point(1.0, 2.0)),
]
# A type, a value, and what a reader gets with that type and without it.
LEAVES = [
    *[(type(value), value, value, value) for value in UNCHANGED],
    (bytes, bytearray(b"\xff"), b"\xff", bytearray(b"\xff")),
    (float | None, float("nan"), NEVER, NEVER),
    (list[float | None], np.array([1, np.inf]), NEVER, NEVER),
    (dict[int, str], {np.int64(1): "a"}, {1: "a"}, {1: "a"}),
    (set[int], {3}, {3}, {3}),
    (str, SafeString("<b>"), "<b>", "<b>"),
    (str, lazystr("a"), "a", "a"),
    (int, np.int64(3), 3, 3),
    (np.int32, np.int32(3), np.int32(3), 3),
    (float, np.float32(0.5), 0.5, 0.5),
    (bool, np.True_, True, True),
    (list[list[int]], np.array([[1, 2]]), [[1, 2]], [[1, 2]]),
]


def a_sample(random, depth):
    """Returns a row like those of `LEAVES`, nested in containers."""
    if not depth:
        return random.choice(LEAVES)
    kinds, values, typed, plain = zip(*(a_sample(random, random.randrange(depth)) for _ in range(2)), strict=True)
    if random.random() < 0.5:
        return tuple[kinds], values, typed, plain
    return dict[str, kinds[0]], {"k": values[0]}, {"k": typed[0]}, {"k": plain[0]}


@pytest.mark.parametrize(
    ("route", "is_typed"),
    [(route, True) for route in TYPED_ROUTES] + [(route, False) for route in (*TYPED_ROUTES, metadata)],
)
def test_a_value_is_refused_exactly_if_it_cannot_arrive(route, is_typed):
    outcomes = Counter()
    for seed in range(150):
        annotation, value, typed, plain = a_sample(Random(seed), seed % 4)
        expected = repr({"v": typed if is_typed else plain})
        try:
            got = route(dict[str, annotation] if is_typed else dict, {"v": value})
        except REFUSALS as error:
            assert repr(NEVER) in expected and ".v" in str(error), (seed, value)
            outcomes["refused"] += 1
        else:
            assert repr(got) == expected, seed
    assert 3 < outcomes["refused"] < 75


@attrs.define
class Uncompared:
    data: Any = attrs.field(eq=False)


@pytest.mark.parametrize("route", TYPED_ROUTES)
@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (dict, {"file": ("a.pdf", b"%PDF")}),
        (list | None, [b"a"]),
        (Loose, Loose(value=b"a")),
        (Loose, Loose(value={1: (NOON,)})),
        (Uncompared, Uncompared(b"a")),
        (set, {Path("a")}),
    ],
)
def test_an_undeclared_part_of_a_declared_type_is_restored(route, annotation, value):
    assert repr(route(annotation, value)) == repr(value)


@pytest.mark.parametrize("route", [argument, received])
@pytest.mark.parametrize(
    ("annotation", "value", "path"),
    [
        (list[str], [bytearray(b"a")], r"\[0\]"),
        (set[str], {b"a"}, r"\[0\]"),
        (dict[str, int], {b"a": 1}, ""),
    ],
)
def test_bytes_never_arrive_as_text_silently(route, annotation, value, path):
    with pytest.raises(rota.PayloadError, match=rf"{path} is binary"):
        route(annotation, value)


class Upload(pydantic.BaseModel):
    data: bytes


@pytest.mark.parametrize("route", [argument, received, step])
def test_bytes_in_the_input_of_a_model_never_arrive_as_base64(route):
    try:
        assert route(Upload, {"data": b"a"}).data == b"a"
    except REFUSALS as error:
        assert "is binary" in str(error)


def test_bytes_are_sent_to_a_task_that_may_declare_them():
    assert rota.App(settings=rota.Settings()).new("elsewhere", {"data": b"x"}).payload == '{"data":"eA=="}'


def family(decorate, bases):
    event = decorate(type("Event", bases, {"__annotations__": {"id": int}}))
    return event, decorate(type("Declined", (event,), {"__annotations__": {"why": str}}))


@pytest.mark.parametrize("route", [step, signal, result])
@pytest.mark.parametrize(
    ("decorate", "bases"),
    [
        (dataclass(frozen=True, slots=True), ()),
        (attrs.frozen, ()),
        (lambda cls: cls, (msgspec.Struct,)),
        (lambda cls: cls, (pydantic.BaseModel,)),
    ],
)
def test_a_subclass_keeps_its_fields(route, decorate, bases):
    event, declined = family(decorate, bases)
    value, outer = declined(id=1, why="funds"), box(dict[int, list[event]])
    assert route(event | None, value) == value
    assert route(outer, outer({1: [event(id=2), value]})) == outer({1: [event(id=2), value]})
    assert route(event, {"id": 1, "removed": 2}) == event(id=1)


class Pet(pydantic.BaseModel):
    name: str


class Dog(Pet):
    tricks: int


class Owner(pydantic.BaseModel):
    pet: Pet


@pytest.mark.parametrize("route", [step, result])
def test_a_result_never_silently_lacks_the_fields_of_a_subclass_in_a_model(route):
    pet = route(Owner, Owner(pet=Dog(name="Rex", tricks=2))).pet
    assert (type(pet), pet.name) == (Dog, "Rex")
    assert repr(pet.tricks) in ("2", "<not stored>")


class Response(TypedDict):
    id: UUID


@pytest.mark.parametrize("route", TYPED_ROUTES)
def test_a_typed_dict_keeps_its_other_keys(route):
    value = {"id": UUID(int=7), "price": Decimal("1.50"), "more": [1]}
    assert route(Response, value) == value


@pytest.mark.parametrize("route", [argument, signal])
def test_the_constraints_of_pydantic_apply_to_input(route):
    assert route(pydantic.PositiveInt, 1) == 1
    with pytest.raises(REFUSALS, match="greater than 0"):
        route(pydantic.PositiveInt, -1)


@pytest.mark.parametrize("route", [step, result])
def test_the_constraints_of_pydantic_do_not_apply_to_results(route):
    assert route(pydantic.PositiveInt, -1) == -1


@dataclass
class Invoice:
    id: UUID
    total: Decimal
    sizes: list[Size]
    due: datetime | None = None


class Customer(pydantic.BaseModel):
    id: UUID
    since: datetime
    pets: list[Pet] = []
    extra: dict[str, Any] = {}


class Color(enum.StrEnum):
    RED = "red"


@pytest.mark.parametrize(
    ("annotation", "value", "is_new"),
    [
        (Any, {"b": [1, 2.5, None], "a": {"c": "text"}}, False),
        (list[dict], [{"b": 1, "a": True}], False),
        (Invoice, Invoice(UUID(int=7), Decimal("1.50"), [Size(1)], NOON), False),
        (Invoice | None, Invoice(UUID(int=7), Decimal(1), []), False),
        (Customer, Customer(id=UUID(int=7), since=NOON, pets=[Pet(name="Rex")], extra={"a": [1]}), False),
        (list[Pet], [Pet(name="Rex")], False),
        (dict[int, tuple[Color, Decimal]], {1: (Color.RED, Decimal(1))}, False),
        (Any, Decimal(1), True),
        (dict, {1: "a"}, True),
        (list, [(1, 2)], True),
        (Any, Size(1), True),
        (Loose, Loose(value=NOON), True),
    ],
)
def test_only_an_argument_that_the_previous_release_would_misread_is_marked_as_new(annotation, value, is_new):
    note = note_of(payload_of(job_with(annotation, value)[1]))
    assert (note.is_new or note.part("value").is_new) is is_new


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (np.uint64(2**64 - 1), str(2**64 - 1)),
        ([np.array(3), np.array([]), np.array(["a", "b"]), None], '[3,[],["a","b"],null]'),
        (Loose(value=np.int8(3)), '{"value":3}'),
        (np.datetime64("2026-01-02"), '"2026-01-02"'),
        (np.array(["2026-01-02T03:04"], "M8[ns]"), '["2026-01-02T03:04:00"]'),
        (np.timedelta64(10**9, "ns"), '"PT1S"'),
    ],
)
def test_a_numpy_result_is_stored_as_a_plain_value(value, text):
    assert handler_outcome(value) == text


@pytest.mark.parametrize(
    "value", [np.datetime64(1, "ns"), np.timedelta64(1, "M"), np.longdouble(1), np.complex64(1), np.zeros(1, "i4,i4")]
)
def test_a_numpy_value_without_a_plain_equal_is_refused(value):
    with pytest.raises(rota.PayloadError, match=r"\$\.a is a "):
        write_result({"a": value})


def test_an_event_is_plain_json_whose_keys_must_not_collide():
    assert encode_output({1: (Decimal("1.5"),)}, what="event") == '{"1":["1.5"]}'
    with pytest.raises(rota.PayloadError, match=r"^The event .* \$\[0\] has keys that become the same string"):
        encode_output([{1: "a", "1": "b"}], what="event")
