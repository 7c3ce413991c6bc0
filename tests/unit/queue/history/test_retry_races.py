"""How the order of the outcomes shows the races of a job, and what a retry does with them."""

import pytest

from rota.queue.history.retry_races import Races
from rota.queue.history.retry_steps import StepChanges, cleared
from tests.unit.queue.history.test_retry_plan import facts, plan, step

APPROVE = step("approve", 1, type="wait", abandoned=True, turn=2)
REJECT = step("reject", 2, type="wait", turn=1, after_turn=0)
NOTIFY = step("notify", 3, "failed")


@pytest.mark.parametrize(
    ("fields", "has_lost"),
    [({}, True), ({"state": "timed_out"}, True), ({"state": "failed"}, False), ({"state": "cancelled"}, False)],
)
def test_a_call_that_a_failure_has_cancelled_has_lost_no_race(fields, has_lost):
    cause = step("cause", 2, turn=1, after_turn=0, **fields)
    races = Races([APPROVE, cause])
    assert (races.has_lost(APPROVE), races.winners_over([APPROVE])) == (has_lost, [cause] * has_lost)
    assert not races.has_lost(cause)
    assert not Races([APPROVE, cause], ["cause"]).has_lost(APPROVE)


def test_an_outcome_from_before_a_call_has_not_won_against_it():
    slow = step("slow", 2, "waiting", abandoned=True, turn=2)
    assert Races([step("paid", 1, type="wait"), slow]).winners_over([slow]) == []


def test_a_signal_that_a_failure_has_kept_from_its_wait_stays():
    steps = [APPROVE, step("book", 2, "failed", turn=1, after_turn=0)]
    assert cleared(StepChanges(), steps, 2) == StepChanges(restored=["approve"], clears_from=2)


@pytest.mark.parametrize(("type", "deleted"), [("wait", ["approve"]), ("sleep", ["approve"]), ("step", [])])
@pytest.mark.parametrize("called_after_turn", [1, 2])
def test_a_wait_starts_again_if_the_task_went_on_without_it(type, deleted, called_after_turn):
    steps = [step("approve", 1, type=type, turn=2), REJECT, step("notify", 3, after_turn=called_after_turn)]
    assert cleared(StepChanges(), steps, 2).deleted == (deleted if called_after_turn == 1 else [])
    assert cleared(StepChanges(), steps, 3).deleted == []


@pytest.mark.parametrize("choice", [{"from_step": "reject"}, {"from_step": "reject", "keep_signals": True}])
def test_the_plan_names_the_late_signal_and_the_wait_that_starts_again(choice):
    planned = plan(facts(APPROVE, REJECT, NOTIFY, failed_step="notify"), **choice)
    assert "It also waits again at step 'approve', because a race starts again as a whole." in planned.notes
    assert "It discards signal 'approve', which arrived after the race was decided." in planned.notes
    assert "approve" not in planned.signals


def test_a_winner_with_an_effect_is_not_repeated_for_its_loser():
    planned = plan(
        facts(step("charge", 1), step("slow", 2, "waiting", abandoned=True, after_turn=0, turn=2)), from_step="slow"
    )
    assert planned.changes.steps.deleted == []
    assert planned.notes == ["Any race that step 'charge' has won stays decided, unless you retry from there."]


@pytest.mark.parametrize(("type", "state"), [("receive", "waiting"), ("join", "done"), ("step", "done")])
def test_a_retry_is_refused_if_a_loser_would_win_at_once(type, state):
    loser = step("approve", 1, state, type=type, abandoned=True, turn=2)
    job = facts(loser, REJECT, ready={} if type == "step" else {"approve": 0})
    refused = plan(job, from_step="reject")
    assert (refused.outcome, refused.late_winners, refused.signals) == ("needs_choice", ["approve"], ["reject"])
    assert plan(job, from_step="reject", keep_signals=True).outcome == "queued"
    assert plan(job, restart=True).outcome == ("queued" if type == "step" else "needs_choice")


def test_the_plan_names_each_step_that_it_repeats():
    beside = [step(f"charge-{number}", number, after_turn=0) for number in range(3, 7)]
    job = facts(step("kept", 1), step("ship", 2, after_turn=0), *beside, step("mail", 7, type="spawn"))
    names = "'ship', 'charge-3', 'charge-4', 'charge-5', 'charge-6', 'mail'"
    assert plan(job, from_step="ship").notes == [f"It repeats steps {names}."]
    assert plan(job, from_step="mail").notes == []


def test_the_plan_names_the_enqueues_between_the_steps_that_it_clears():
    job = facts(step("pause", 1, type="sleep"), step("ship", 2), step_count=2, sent_after=["", "pause"])
    assert plan(job, from_step="ship").notes == []
    assert plan(job, from_step="pause").notes[1:] == [
        "It repeats the enqueues and messages before its first step.",
        "It repeats the enqueues and messages after step 'pause'.",
    ]
