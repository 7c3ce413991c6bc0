"""At which steps an ended job has stopped, and what a manual retry changes in them."""

import pytest
from msgspec import structs

from rota.queue.history.retry_steps import StepChanges, called_after, cleared, continued, last_steps, stopped_at
from tests.unit.queue.history.test_retry_plan import FLIGHT, HOTEL, INTERRUPTED, NOW, step


def names(steps):
    return [one.name for one in steps]


def without_turns(*steps):
    return [structs.replace(one, turn=None, after_turn=None) for one in steps]


@pytest.mark.parametrize(
    ("steps", "last"),
    [
        ([HOTEL, FLIGHT], ["hotel"]),
        ([step("slow", 1, ended_at=NOW), HOTEL], ["slow", "hotel"]),
        ([step("open", 1, "waiting"), HOTEL], ["open", "hotel"]),
        ([step("flight", 1, ended_at=HOTEL.started_at), HOTEL], ["hotel"]),
        ([FLIGHT, step("unstarted", 2, "waiting", started_at=None), step("car", 3)], ["unstarted", "car"]),
    ],
)
def test_a_step_is_last_if_no_later_one_has_begun_since_its_end(steps, last):
    assert names(last_steps(steps)) == last


@pytest.mark.parametrize(
    ("steps", "failed_step", "stopped"),
    [
        ([FLIGHT, HOTEL], None, ["hotel"]),
        ([HOTEL, step("tent", 3)], None, []),
        ([HOTEL, step("tent", 3, type="spawn")], None, []),
        ([HOTEL, step("tent", 3)], "hotel", ["hotel"]),
        ([HOTEL, step("tent", 3, abandoned=True)], None, ["hotel"]),
        ([HOTEL, INTERRUPTED], None, ["hotel", "cancel"]),
        ([step("hotel", 2, "failed", result="")], None, []),
        ([step("hotel", 2, "failed", result="")], "hotel", ["hotel"]),
        ([step("hotel", 2, "failed", abandoned=True)], "hotel", []),
        ([step("hotel", 1, "waiting"), step("pause", 2, "waiting", type="sleep")], None, ["hotel"]),
    ],
)
def test_the_steps_that_get_new_tries(steps, failed_step, stopped):
    assert names(stopped_at(steps, failed_step)) == stopped


@pytest.mark.parametrize(
    ("fields", "failed_step", "follows"),
    [
        ({}, "hotel", True),
        ({"type": "spawn"}, "hotel", True),
        ({"type": "spawn"}, None, True),
        ({"type": "sleep"}, "hotel", False),
        ({"type": "wait"}, "hotel", False),
        ({"type": "join"}, "hotel", False),
        ({"after_turn": 1}, "hotel", False),
        ({"missed_turn": 2}, "hotel", False),
        ({"missed_turn": 3}, "hotel", True),
        ({"abandoned": True}, None, True),
        ({"abandoned": True}, "hotel", False),
        ({"abandoned": True, "follows_failure": True}, "hotel", True),
    ],
)
def test_a_step_or_a_spawn_that_the_failure_has_reached_may_be_an_undo(fields, failed_step, follows):
    undo = step("undo", 3, **fields)
    assert called_after([HOTEL], [FLIGHT, HOTEL, undo], failed_step) == [undo] * follows
    assert called_after([], [FLIGHT, HOTEL, undo], failed_step) == []


def test_the_failure_that_the_task_has_received_first_counts():
    late, early = step("late", 1, "failed", turn=4), step("early", 2, "failed", turn=1, after_turn=0)
    assert names(called_after([late, early], [late, early, step("undo", 3, after_turn=1)], None)) == ["undo"]


def test_steps_without_turns_are_ordered_by_time():
    flight, hotel, undo, car = without_turns(FLIGHT, HOTEL, step("undo", 3), step("car", 4, "failed"))
    beside = structs.replace(undo, name="beside", started_at=hotel.started_at)
    assert names(called_after([car, hotel], [flight, hotel, undo, beside, car], None)) == ["undo", "car"]
    assert called_after([HOTEL], [undo], None) == [undo]
    assert names(called_after([hotel], [step("undo", 3)], None)) == ["undo"]


def test_an_interrupted_undo_starts_anew():
    assert continued([FLIGHT, HOTEL, INTERRUPTED], None, []) == StepChanges(reopened=["hotel"], deleted=["cancel"])


def test_an_interrupted_step_that_follows_a_handled_failure_is_tried_again():
    steps = [HOTEL, step("tent", 3), step("car", 4, "waiting", follows_failure=True)]
    assert continued(steps, None, []) == StepChanges(reopened=["car"])


@pytest.mark.parametrize(
    ("fields", "changes"),
    [
        ({}, {"restored": ["car"]}),
        ({"state": "waiting"}, {"deleted": ["car"]}),
        ({"type": "join"}, {"deleted": ["car"]}),
        ({"turn": 2}, {}),
        ({"turn": None}, {}),
    ],
)
def test_a_call_that_was_abandoned_after_the_failure_gets_another_chance(fields, changes):
    car = step("car", 1, abandoned=True, **{"turn": 3} | fields)
    steps = [car, HOTEL, step("undo", 3, turn=4, after_turn=3)]
    assert continued(steps, "hotel", []) == StepChanges(reopened=["hotel"], **changes)


@pytest.mark.parametrize(("later", "deleted"), [([], ["slow"]), ([step("fallback", 2)], [])])
def test_without_a_failure_an_abandoned_call_starts_anew_only_if_no_step_has_followed(later, deleted):
    slow = step("slow", 1, "waiting", abandoned=True, turn=1)
    assert continued([slow, *later], None, []) == StepChanges(deleted=deleted)


@pytest.mark.parametrize(("type", "deleted"), [("sleep", ["all (timeout)"]), ("wait", [])])
def test_a_failed_join_waits_again_without_its_old_timer(type, deleted):
    steps = [
        step("all", 1, type="join", ended_at=NOW),
        step("all (timeout)", 2, "waiting", type=type),
        step("pause", 3, "waiting", type="sleep"),
    ]
    assert continued(steps, None, ["all"]) == StepChanges(deleted=deleted, joins=["all"])


def test_clearing_the_winner_of_a_race_adds_its_losers_to_the_changes():
    steps = [
        step("earlier", 1, abandoned=True),
        step("done", 2, abandoned=True, turn=4),
        step("open", 3, "waiting", abandoned=True, turn=5),
        step("winner", 4, turn=2),
        step("later", 5, abandoned=True, turn=6),
    ]
    before = StepChanges(reopened=["a"], deleted=["b"], restored=["c"])
    assert cleared(before, steps, 4) == StepChanges(["a"], ["b", "open"], ["c", "done"], clears_from=4)
    assert cleared(before, steps, 6) == structs.replace(before, clears_from=6)
    assert cleared(StepChanges(), steps[:3], 3) == StepChanges(clears_from=3)


def test_the_first_cleared_step_is_not_among_the_losers():
    steps = [step("loser", 1, abandoned=True, turn=2), step("winner", 2, turn=1, after_turn=0)]
    assert cleared(StepChanges(), steps, 1) == StepChanges(clears_from=1)


def test_an_interrupted_step_is_left_to_the_clearing_which_gives_it_a_new_key():
    steps = [HOTEL, INTERRUPTED]
    changes = continued(steps, None, ())
    assert changes.deleted == ["cancel"]
    assert cleared(changes, steps, INTERRUPTED.number) == StepChanges(["hotel"], clears_from=INTERRUPTED.number)
