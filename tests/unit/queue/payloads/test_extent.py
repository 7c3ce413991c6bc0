"""A value past a limit is refused before it is encoded."""

import time
from dataclasses import dataclass
from functools import partial
from typing import Any

import pytest

import rota
from rota.queue.payloads.codec import encode
from rota.queue.payloads.extent import extent_of
from rota.queue.payloads.writer import encode_output
from rota.testing import in_memory
from tests.unit.queue.payloads.test_payload_type import Loose, Size, nested
from tests.unit.queue.payloads.test_writer import REFUSALS, argument, metadata, result, signal, step


@dataclass
class Pair:
    left: Any
    right: Any


DOUBLINGS = {
    "lists": lambda inner: [inner, inner],
    "dicts": lambda inner: {"a": inner, "b": inner},
    "dataclasses": lambda inner: Pair(inner, inner),
    "models": lambda inner: Loose(value=(inner, inner)),
}


def event(annotation, value):
    encode_output(value, partial(encode, bytes_max=2**20), what="event")


def progress(annotation, value):
    app = rota.App(settings=rota.Settings())
    app.job("work")(lambda ctx: ctx.progress(0.5, **value))
    with in_memory(app) as queue:
        queue.sync.run_one("work", reraise=True)


@pytest.mark.parametrize(
    ("route", "doubling"),
    [(route, "lists") for route in (argument, result)]
    + [(route, doubling) for route in (step, signal, metadata, event, progress) for doubling in ("lists", "dicts")]
    + [(route, doubling) for route in (metadata, progress) for doubling in ("dataclasses", "models")],
)
def test_a_value_that_doubles_with_each_level_is_refused_quickly(route, doubling):
    started = time.process_time()
    with pytest.raises(REFUSALS, match="bytes of JSON; at most"):
        route(Any, {"v": nested(40, DOUBLINGS[doubling])})
    assert time.process_time() - started < 10


@pytest.mark.parametrize(
    "value", [None, "", "é" * 9, b"abc", [], [[], {}], {"a": (1, 2.5)}, {1, 2}, [Size(1, ["a"])], Loose(value=[1])]
)
def test_the_extent_is_never_more_than_the_size(value):
    assert 0 < extent_of(value, 1000).bytes_min <= len(encode(value).encode())


@pytest.mark.parametrize(("depth", "is_too_deep"), [(5, False), (6, True)])
def test_the_depth_has_a_limit(depth, is_too_deep):
    assert extent_of(nested(depth), 1000, depth_max=5).is_too_deep is is_too_deep


@pytest.mark.parametrize(
    ("number", "is_odd"), [(0.0, False), (1e-5, False), (2.5, False), (1e16, True), (1e-7, True), (float("nan"), True)]
)
@pytest.mark.parametrize("sign", [1, -1])
def test_a_float_that_needs_another_look_is_found(number, sign, is_odd):
    assert extent_of([1.0, {"a": [1.0, sign * number]}], 1000).may_have_odd_floats is is_odd
