"""Arguments, payloads, step results, signals and results arrive equal, converted as documented, or are reported."""

import logging
from collections import Counter
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any
from uuid import UUID

import attrs
import msgspec
import numpy as np
import pydantic
import pytest
from django.utils.functional import lazystr
from django.utils.safestring import SafeString

import rota
from rota.queue.arguments.metadata import metadata_of, with_metadata
from rota.queue.arguments.signals import encode_signal
from rota.queue.new_job import payload_of
from rota.queue.payloads.changes import warn_once
from rota.queue.payloads.round_trip import encode_for_unknown_handler, encode_output
from rota.steps.results import decode_result, decoder_of, encode_result, signature_of
from rota.worker.completions.transitions import handler_outcome
from tests.unit.queue.payloads.test_round_trip import Hidden, Loose, Private, Size, box, received, with_user


class Warned(Exception):
    pass


@pytest.fixture(autouse=True)
def raises_warnings():
    def fail(record):
        if "equally well" not in record.msg:
            raise Warned(record.msg)

    warn_once.cache_clear()
    logging.getLogger("rota.payloads").addFilter(fail)
    yield
    logging.getLogger("rota.payloads").removeFilter(fail)


REFUSALS = (rota.PayloadError, rota.StepError, rota.SignalRefused, Warned)
NOON = datetime(2026, 1, 2, 12, tzinfo=UTC)


def argument(annotation, value):
    def work(value: annotation): ...

    app = rota.App(settings=rota.Settings())
    job = app.task(name="work")(work).new(value)
    return app._handlers["work"].decode(payload_of(job))["value"]


def step(annotation, value):
    signature = signature_of("it", lambda: None, annotation)
    text, warning = encode_result("it", value, signature.type)
    if warning:
        raise Warned(warning)
    return decode_result("it", text, signature.decode)


def signal(annotation, value):
    return decode_result("it", encode_signal("it", value), decoder_of("it", annotation))


def result(annotation, value):
    return decoder_of("it", annotation)(encode_output(value))


def metadata(annotation, value):
    return metadata_of(with_metadata(None, value))


NEVER = object()
# A type, a value, and what a reader gets with that type and without it.
LEAVES = [
    *[(type(value), value, value, value) for value in (0, -(10**30), True, 1e23, 5e-324, "", "eA==", "1e308,")],
    (bytes, b"x", b"x", NEVER),
    (bytes, b"", b"", NEVER),
    (bytes, bytearray(b"\xff"), b"\xff", NEVER),
    (float | None, float("nan"), NEVER, NEVER),
    (list[float | None], np.array([1, np.inf]), NEVER, NEVER),
    (dict, {1: "a", "1": "b"}, NEVER, NEVER),
    (dict[int, str], {np.int64(1): "a"}, {1: "a"}, {"1": "a"}),
    (datetime, NOON, NOON, "2026-01-02T12:00:00Z"),
    (UUID, UUID(int=7), UUID(int=7), str(UUID(int=7))),
    (Path, Path("a"), Path("a"), "a"),
    (set[int], {3}, {3}, [3]),
    (Size, Size(1), Size(1), {"width": 1, "tags": []}),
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
    kinds, values, *forms = zip(*(a_sample(random, random.randrange(depth)) for _ in range(2)), strict=True)
    typed, plain = forms
    if random.random() < 0.5:
        return tuple[kinds], values, typed, list(plain)
    return dict[str, kinds[0]], {"k": values[0]}, {"k": typed[0]}, {"k": plain[0]}


@pytest.mark.parametrize(
    ("route", "is_typed"),
    [(route, True) for route in (argument, received, step, signal, result)]
    + [(route, False) for route in (argument, received, step, metadata)],
)
@pytest.mark.filterwarnings("ignore::rota.PayloadWarning")
def test_a_value_is_reported_exactly_if_it_cannot_arrive(route, is_typed):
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
    assert 10 < outcomes["refused"] < 75


class Upload(pydantic.BaseModel):
    data: bytes


@attrs.define
class Uncompared:
    data: Any = attrs.field(eq=False)


@pytest.mark.parametrize("route", [argument, received, step])
@pytest.mark.parametrize(
    ("annotation", "value", "path"),
    [
        (dict, {"file": ("a.pdf", b"%PDF")}, r"\.file\[1\]"),
        (Any, [memoryview(b"a")], r"\[0\]"),
        (list[str], [bytearray(b"a")], r"\[0\]"),
        (set[str], {b"a"}, r"\[0\]"),
        (dict[str, int], {b"a": 1}, r"\.b'a'"),
        (list | None, [b"a"], r"\[0\]"),
        (box(dict), {"value": {"a": b"a"}}, r"\.value\.a"),
        (Upload, {"data": b"a"}, r"\.data"),
        (Loose, Loose(value=b"a"), r"\.value"),
        (Uncompared, Uncompared(b"a"), r"\.data"),
    ],
)
def test_bytes_never_arrive_as_text_silently(route, annotation, value, path):
    with pytest.raises(REFUSALS, match=rf"{path} is (binary|of type bytes)"):
        route(annotation, value)


def test_bytes_are_sent_to_a_handler_that_may_declare_them():
    assert encode_for_unknown_handler({"data": b"x"}) == '{"data":"eA=="}'


def family(decorate, bases):
    event = decorate(type("Event", bases, {"__annotations__": {"id": int}}))
    return event, decorate(type("Declined", (event,), {"__annotations__": {"why": str}}))


@pytest.mark.parametrize("route", [step, signal, result])
@pytest.mark.parametrize(
    ("event", "declined"),
    [
        family(dataclass(frozen=True, slots=True), ()),
        family(attrs.frozen, ()),
        family(lambda cls: cls, (msgspec.Struct,)),
        family(lambda cls: cls, (pydantic.BaseModel,)),
    ],
)
def test_a_subclass_keeps_its_fields(route, event, declined):
    value, outer = declined(id=1, why="funds"), box(dict[int, list[event]])
    assert route(event | None, value) == value
    assert route(outer, outer({1: [event(id=2), value]})) == outer({1: [event(id=2), value]})
    assert route(event, {"id": 1, "removed": 2}) == event(id=1)


def test_a_subclass_that_cannot_be_restored_is_reported():
    event, declined = family(lambda cls: cls, (pydantic.BaseModel,))
    outer = pydantic.create_model("Outer", event=(event, ...))
    for route in (step, signal):
        with pytest.raises(Warned, match=r"\$\.event\.why is lost"):
            route(outer, outer(event=declined(id=1, why="funds")))

    class Refunded(event):
        why: str

    assert step(list[event], [Refunded(id=1, why="late")]) == [Refunded(id=1, why="late")]


def test_a_finished_step_is_not_refused_for_taking_its_json_form():
    assert step(Loose, Loose(value={1: (NOON,)})) == Loose(value={"1": ["2026-01-02T12:00:00Z"]})
    assert step(Private, with_user())._user == 0
    assert step(Any, Hidden(note="a")) == {}
    assert step(set, {Path("a")}) == {"a"}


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
        encode_output({"a": value})
