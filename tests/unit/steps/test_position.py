"""Whether a stored step that a replay has not called lies ahead, or was removed by a deployment."""

import pytest

from rota.steps.position import Position
from tests.unit.steps.stored import step


def stored(name, number, after_turn=None, turn=None, **fields):
    return step(name, number=number, after_turn=after_turn, turn=turn, **fields)


def position_after(steps, received=(), *, called=None, by_handler=True, alone=True):
    """Returns the position of a run that has received these steps, and has made the other calls after these turns."""
    position = Position({one.name: one for one in steps})
    for name, turn in dict(received).items():
        position.called[name] = turn - 1
        position.received.append((name, turn, by_handler, alone))
    position.called |= called or {}
    return position


def has_steps_ahead(steps, received=(), *, is_branch=False, **options):
    position = position_after(steps, received, **options)
    position.called["marker"] = 0
    return position.has_steps_ahead("marker", is_branch=is_branch)


A, B, C = stored("a", 1, 0, 1), stored("b", 2, 1, 2), stored("c", 3, 2, 3)


@pytest.mark.parametrize(
    ("received", "expected"),
    [({}, True), ({"a": 1, "b": 2}, True), ({"a": 1, "b": 2, "c": 3}, False), ({"c": 3}, False), ({"b": 2}, True)],
)
def test_the_steps_before_a_received_one_are_not_ahead(received, expected):
    assert has_steps_ahead([A, B, C, step("unreceived signal", "wait")], received) is expected


@pytest.mark.parametrize(
    ("after_turn", "error_class", "expected"),
    [(0, None, False), (1, None, True), (None, None, True), (0, "OSError", True)],
)
def test_a_step_that_began_beside_a_passed_one_is_not_ahead_unless_that_was_retried(after_turn, error_class, expected):
    steps = [stored("a", 1, 0, 1, error_class=error_class), stored("beside", 2, after_turn)]
    assert has_steps_ahead(steps, {"a": 1}) is expected


def test_the_latest_turn_that_has_been_passed_counts():
    steps = [stored("slow", 1, 0, 2), stored("quick", 2, 0, 1), stored("removed", 3, 1)]
    assert not has_steps_ahead(steps, {"quick": 1, "slow": 2})


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"epoch": 2}, False),
        ({"epoch": 1}, True),
        ({"epoch": None}, True),
        ({"epoch": 2, "type": "wait"}, False),
        ({"epoch": 2, "type": "sleep", "state": "waiting"}, False),
        # A later run than the first may have written these.
        ({"epoch": 2, "type": "sleep"}, True),
        ({"epoch": 2, "type": "join"}, True),
        ({"epoch": 2, "type": "receive"}, True),
        ({"epoch": 2, "type": "wait", "state": "timed_out"}, True),
        ({"epoch": 2, "error": "full"}, True),
    ],
)
def test_a_step_that_the_same_run_called_before_a_passed_one_is_not_ahead(fields, expected):
    assert has_steps_ahead([stored("removed", 1, **fields), stored("b", 2, epoch=2)], {"b": 1}) is expected


@pytest.mark.parametrize("fields", [{"epoch": None}, {"epoch": 1, "type": "sleep"}])
def test_an_unknown_run_is_not_the_first(fields):
    assert has_steps_ahead([stored("other", 1, **fields), stored("b", 2, epoch=1)], {"b": 1})


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([stored("before", 1, 0, 1), stored("b", 2, 1, 2)], False),
        # A manual retry or a deployment has put it behind the received step.
        ([stored("b", 1, 1, 2), stored("behind", 2, 2, 1)], True),
        ([stored("old marker", 1, 1, 1), stored("b", 2, 1, 2)], True),
        ([stored("unrelated", 1, None, 1), stored("b", 2, 0, 2)], True),
    ],
)
def test_an_outcome_that_preceded_the_call_of_a_passed_step_has_been_passed(steps, expected):
    assert has_steps_ahead(steps, {"b": 2}) is expected


def test_a_step_that_began_beside_such_a_predecessor_is_not_ahead():
    steps = [stored("removed", 1, 0, 1), stored("beside", 2, 0), stored("b", 3, 1, 2)]
    assert not has_steps_ahead(steps, {"b": 2})


BRANCHES = [A, stored("b", 2, 0, 2, epoch=1)]


@pytest.mark.parametrize(
    ("by_handler", "alone", "is_branch", "expected"),
    [(True, False, False, False), (False, True, True, False), (True, False, True, True), (False, False, False, True)],
)
def test_the_outcome_of_another_branch_proves_nothing_beside_a_new_call(by_handler, alone, is_branch, expected):
    options = {"by_handler": by_handler, "alone": alone, "is_branch": is_branch}
    assert has_steps_ahead(BRANCHES, {"a": 1}, called={"new": 0}, **options) is expected
    assert not has_steps_ahead(BRANCHES, {"a": 1}, **options)


@pytest.mark.parametrize(
    ("inserted", "called_after_turn", "expected"),
    [
        (stored("inserted", 3, 0, 3, epoch=2), 0, True),
        (stored("inserted", 3, epoch=2), 0, True),
        (stored("inserted", 3, 0, 3, epoch=2), 1, False),
        (stored("inserted", 3, 0, 3, epoch=1), 0, False),
        (stored("inserted", 3, 0, 3), 0, False),
        (stored("inserted", 1, 0, 3, epoch=2), 0, False),
        (stored("inserted", 3, 0, 0, epoch=2), 0, False),
    ],
)
def test_a_step_that_a_later_run_has_inserted_may_hold_a_branch_back(inserted, called_after_turn, expected):
    options = {"by_handler": False, "alone": False, "called": {"inserted": called_after_turn}}
    assert has_steps_ahead([*BRANCHES, inserted], {"a": 1}, **options) is expected


@pytest.mark.parametrize(
    ("called", "expected"),
    [([], True), (["a"], True), (["a", "b"], False), (["c"], False), (["new"], False), (["signal"], False)],
)
def test_a_run_is_before_a_step_while_it_has_made_only_earlier_calls(called, expected):
    position = position_after([A, B, C, step("signal", "wait")], called=dict.fromkeys(called, 0))
    assert position.is_before(B) is expected
