"""Every run receives the outcomes of its calls in the order of their turns."""

import pytest

from rota.steps.turns import Turns, has_turn
from tests.unit.steps.stored import at, step

A, B = step("a", turn=2, after_turn=0), step("b", turn=1, after_turn=0)


def received_in_order(turns):
    names = []
    while (name := turns.next()) is not None:
        turns.receive(name)
        names.append(name)
    return names


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        (None, False),
        (step(), False),
        (step(turn=1), True),
        (step(state="waiting", turn=1), False),
        (step(state="waiting", turn=1, abandoned=True), True),
    ],
)
def test_a_reopened_step_has_lost_its_turn(stored, expected):
    assert has_turn(stored) is expected


def test_new_outcomes_get_consecutive_turns():
    turns = Turns([])
    turns.begin("a")
    assert (turns.is_replaying, turns.held("a"), turns.next(), turns.received) == (False, None, None, 0)
    assert [turns.take(name) for name in "bab"] == [1, 2, 1]
    assert (turns.held("a"), turns.is_early("a")) == (2, False)
    assert (received_in_order(turns), turns.received, turns.held("a")) == (["b", "a"], 2, None)


def test_a_replay_lasts_until_all_stored_outcomes_are_received():
    turns = Turns([A, B])
    turns.begin("a")
    turns.begin("b")
    assert (turns.take("new"), turns.next()) == (3, "b")
    turns.receive("b")
    assert (turns.is_replaying, turns.next()) == (True, "a")
    turns.receive("a")
    assert not turns.is_replaying


def test_a_replay_lasts_until_all_stored_calls_are_made():
    turns = Turns([step("a", "wait", "waiting", after_turn=0)])
    assert turns.is_replaying
    turns.begin("a")
    assert (turns.is_replaying, turns.held("a")) == (False, None)


def test_events_during_a_suspension_follow_the_stored_turns_by_time():
    late = step("late", "sleep", "waiting", after_turn=0, due_at=at(9), due_in_s=0)
    turns = Turns([A, late, step("paid", "wait", after_turn=0, ended_at=at(5))])
    for name in ("late", "paid", "a"):
        turns.begin(name)
    assert [turns.take(name) for name in ("a", "paid", "late", "new")] == [2, 3, 4, 5]
    turns.receive("a")
    assert not turns.is_replaying


def test_steps_without_turns_are_expected_one_after_the_other():
    turns = Turns([step("second", ended_at=at(2)), step("first", ended_at=at(1))])
    turns.begin("second")
    assert (turns.held("second"), turns.is_early("second")) == (2, True)
    turns = Turns([step("second", ended_at=at(2)), step("first", ended_at=at(1))])
    turns.begin("first")
    assert not turns.is_early("first")


def test_an_outcome_is_early_until_the_calls_that_preceded_it_are_made():
    turns = Turns([A, step("before", turn=3, after_turn=1), step("after", turn=4, after_turn=2)])
    turns.begin("a")
    assert turns.is_early("a")
    turns.begin("before")
    assert not turns.is_early("a")


def test_only_the_calls_before_an_outcome_are_forgotten():
    turns = Turns([A, B, step("removed", turn=3, after_turn=1), step("after", turn=4, after_turn=2)])
    turns.begin("a")
    turns.stop_expecting("a")
    turns.take("new")
    assert (turns.is_early("a"), turns.is_early("new")) == (False, True)


def test_a_turn_that_is_taken_at_once_precedes_all_others_and_uses_no_number():
    turns = Turns([A, B])
    turns.begin("a")
    turns.begin("b")
    turns.receive("b")
    assert (turns.take("marker", at_once=True), turns.take("new")) == (1, 3)
    assert received_in_order(turns) == ["marker", "a", "new"]


def test_the_last_received_turn_never_goes_back():
    turns = Turns([A, B])
    for name in "ab":
        turns.begin(name)
        turns.receive(name)
    assert turns.received == 2


def test_turns_can_be_exchanged_and_dropped():
    turns = Turns([])
    for name in "abc":
        turns.take(name)
    turns.exchange("a", "c")
    turns.drop("b")
    turns.drop("unknown")
    assert ([turns.held(name) for name in "abc"], turns.take("b")) == ([3, None, 1], 4)
    assert received_in_order(turns) == ["c", "a", "b"]


@pytest.mark.parametrize(
    ("received", "next_after_turn", "acted_on", "may_have_lost"),
    [("", 1, False, False), ("b", 1, False, True), ("b", 2, True, False)],
)
def test_a_step_may_have_lost_a_race_until_a_call_follows_it(received, next_after_turn, acted_on, may_have_lost):
    turns = Turns([A, B, step("next", state="waiting", after_turn=next_after_turn)])
    for name in received:
        turns.begin(name)
        turns.receive(name)
    assert (turns.is_acted_on(A), turns.may_have_lost(A)) == (acted_on, may_have_lost)
    assert not turns.may_have_lost(step("called later", turn=3, after_turn=1))
