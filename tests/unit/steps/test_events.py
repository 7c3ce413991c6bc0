"""The time at which a step became able to continue, by which concurrent outcomes are ordered."""

from datetime import UTC, datetime

import pytest

from rota.steps.events import Event, event_of, has_event, may_precede
from tests.unit.steps.stored import at, step

LONG_AGO = datetime.min.replace(tzinfo=UTC)
TIMES = {"started_at": at(1), "due_at": at(2), "ended_at": at(3), "after_turn": 0, "number": 7}


@pytest.mark.parametrize(
    ("type", "state", "fields", "event"),
    [
        ("sleep", "waiting", {"due_in_s": 0}, Event(at(2), is_deadline=True, number=7)),
        ("wait", "waiting", {"due_in_s": -1, "number": None}, Event(at(2), is_deadline=True)),
        ("sleep", "waiting", {"due_in_s": 0.5}, None),
        ("wait", "waiting", {}, None),
        ("step", "waiting", {"due_in_s": 0}, None),
        ("sleep", "done", {}, Event(at(2), is_deadline=True, number=7)),
        ("receive", "timed_out", {}, Event(at(2), is_deadline=True, number=7)),
        ("wait", "done", {"arrival": 4}, Event(at(3), arrival=4, number=7)),
        ("receive", "done", {"message_number": 5}, Event(at(3), message_number=5, number=7)),
        ("join", "done", {}, Event(at(2), number=7)),
        ("join", "done", {"due_at": None}, Event(LONG_AGO, number=7)),
        ("step", "failed", {}, Event(at(3), number=7)),
        # Release 0.2.0 stored no order. This signal came before its wait began.
        ("wait", "done", {"after_turn": None, "started_at": at(9)}, Event(at(9), number=7)),
    ],
)
def test_the_event_of_a_step(type, state, fields, event):
    assert event_of(step("a", type, state, **TIMES | fields)) == event


@pytest.mark.parametrize(
    ("type", "state", "after_turn", "expected"),
    [
        ("wait", "done", 0, True),
        ("wait", "timed_out", 0, True),
        ("wait", "cancelled", 0, False),
        ("wait", "done", None, False),
        ("spawn", "done", 0, False),
    ],
)
def test_only_an_ordered_call_that_has_waited_has_an_event(type, state, after_turn, expected):
    assert has_event(step("a", type, state, after_turn=after_turn)) is expected


def test_a_value_that_arrives_at_its_deadline_is_in_time():
    assert Event(at(1), is_deadline=True) < Event(at(2), arrival=9, number=9) < Event(at(2), is_deadline=True)


@pytest.mark.parametrize(
    ("type", "event_s", "expected"),
    [
        ("sleep", 2, True),
        ("sleep", 1.5, False),
        ("join", 1, True),
        ("join", 0.5, False),
        ("wait", 0.5, True),
        ("step", 9, False),
    ],
)
def test_a_sleep_cannot_end_before_it_is_due_nor_a_join_before_it_began(type, event_s, expected):
    assert may_precede(step("a", type, "waiting", **TIMES), Event(at(event_s))) is expected


def test_a_wait_without_a_start_may_precede_any_event():
    assert may_precede(step("a", "wait", "waiting"), Event(at(0)))
