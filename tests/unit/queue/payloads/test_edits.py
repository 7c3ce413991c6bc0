"""An enqueue middleware edits the JSON of a payload, and the parts that it leaves keep their classes."""

from datetime import date
from decimal import Decimal

import pytest

import rota
from rota.testing import in_memory
from tests.unit.queue.payloads.test_payload_type import Size

PRICES = [Decimal(1), Decimal(2), Decimal(3)]
DAY = date(2026, 1, 2)


@pytest.mark.parametrize(
    ("value", "edit", "expected"),
    [
        ({"a": Decimal(1)}, lambda it: it.update(b="2"), {"a": Decimal(1), "b": "2"}),
        ({"a": Decimal(1)}, lambda it: it.update(b=DAY), {"a": Decimal(1), "b": DAY}),
        ({"a": Decimal(1)}, lambda it: it.update(a="2.5"), {"a": Decimal("2.5")}),
        ({"a": Decimal(1)}, lambda it: it.update(a=2), {"a": 2}),
        ({"a": Decimal(1)}, lambda it: it.update(a=DAY), {"a": DAY}),
        ({"a": Decimal(1), "b": DAY}, lambda it: it.pop("a"), {"b": DAY}),
        ({1: "a", 2: "b"}, lambda it: it.update({"3": "c"}), {1: "a", 2: "b", "3": "c"}),
        ({1: "a", 2: "b"}, lambda it: it.update({3: "c"}), {1: "a", 2: "b", 3: "c"}),
        (PRICES, lambda it: it.append("4"), [*PRICES, "4"]),
        (PRICES, lambda it: it.append(DAY), [*PRICES, DAY]),
        (PRICES, lambda it: it.pop(), PRICES[:2]),
        ((1, DAY), lambda it: it.append(3), (1, DAY, 3)),
        (Size(1), lambda it: it.update(width=2), Size(2)),
        (["7", Decimal(1)], lambda it: it.insert(0, "new"), ["new", "7", Decimal(1)]),
        ([Decimal(1), "7"], lambda it: it.pop(0), ["7"]),
    ],
)
def test_a_part_keeps_its_class_and_an_added_one_gets_its_own(value, edit, expected):
    app, seen = rota.App(settings=rota.Settings()), []

    @app.enqueue_middleware
    def change(job):
        edit(job.payload["value"])
        yield

    @app.task
    def work(value, other):
        seen.extend([value, other])

    with in_memory(app) as queue:
        work.enqueue(value, (DAY,))
        queue.sync.drain(reraise=True)
    assert repr(seen) == repr([expected, (DAY,)])
