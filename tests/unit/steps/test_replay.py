"""What each step call of a run does, given the steps that earlier runs have stored."""

import math
from uuid import UUID, uuid5

import pytest

from rota.errors import StepError
from rota.queue.failures import Failure
from rota.queue.steps import RESULTS_BYTES_MAX, STEPS_MAX, StepType, StoredSteps
from rota.steps.replay import Action, Replay, action_for, idempotency_key, recheck_in_s
from rota.steps.suspension import Suspension
from tests.unit.steps.stored import at, step


def replay_of(*steps, **fields):
    return Replay(StoredSteps(list(steps), **fields))


@pytest.mark.parametrize(
    ("stored", "action"),
    [
        (None, Action.ADVANCE),
        (step("unreceived signal", "wait"), Action.ADVANCE),
        (step(number=1), Action.REPLAY),
        (step(state="failed", number=1), Action.REPLAY),
        (step("a", "join", "waiting", number=1), Action.ADVANCE),
        (step("a", "sleep", "waiting", number=1, due_in_s=0), Action.ADVANCE),
        (step("a", "sleep", "waiting", number=1, due_in_s=0.5), Action.SUSPEND),
        (step("a", "wait", "waiting", number=1), Action.SUSPEND),
    ],
)
def test_the_first_action_of_a_call(stored, action):
    assert action_for(stored) is action


@pytest.mark.parametrize(
    ("type", "due_in_s", "recheck_s"),
    [("step", 9, 9), ("step", None, math.inf), ("sleep", 9, 1), ("sleep", 0.5, 0.5), ("wait", None, 1)],
)
def test_only_a_backoff_cannot_end_early(type, due_in_s, recheck_s):
    assert recheck_in_s(step("a", type, "waiting", due_in_s=due_in_s)) == recheck_s


def test_an_idempotency_key_depends_on_the_job_the_generation_and_the_name():
    assert idempotency_key(UUID(int=1), "pay", generation=2) == str(uuid5(UUID(int=1), "2:pay"))


def test_a_run_starts_with_the_joins_that_have_ended_and_the_cancellation_that_it_received():
    replay = replay_of(
        step("ended", "join"),
        step("not loaded", "join"),
        step("open", "join", "waiting"),
        step("lost", state="cancelled", error="unseen", abandoned=True),
        step("nap", state="cancelled", error="late"),
        generation=3,
        joins={"ended": ["one"], "open": ["two"]},
    )
    assert (replay.generation, replay.joins, replay.cancellation) == (3, {"ended": ["one"]}, "late")


def test_a_first_run_has_no_history():
    replay = replay_of()
    assert (replay.cancellation, replay.last_epoch, replay.longest_run_s, replay.highest_called) == (None, 0, 0, 0)
    assert replay.number("first", None) == 1


def test_the_last_epoch_is_the_highest():
    assert replay_of(step("a", epoch=4), step("b", epoch=2)).last_epoch == 4
    assert replay_of(step("signal", "wait")).last_epoch == 0


@pytest.mark.parametrize(
    ("type", "state", "fields", "longest_s"),
    [
        ("step", "done", {}, 30),
        ("step", "done", {"epoch": 2}, 0),
        ("step", "waiting", {"ended_at": None}, 10),
        ("wait", "done", {}, 10),
        ("wait", "done", {"started_at": None}, 0),
        ("wait", "timed_out", {}, 30),
        ("receive", "waiting", {}, 10),
        ("receive", "done", {}, 0),
    ],
)
def test_the_longest_run_counts_only_the_times_at_which_the_job_was_running(type, state, fields, longest_s):
    later = step("b", type, state, **{"epoch": 1, "started_at": at(10), "ended_at": at(30)} | fields)
    assert replay_of(step("a", epoch=1, ended_at=at(0)), later).longest_run_s == longest_s


def test_a_name_belongs_to_the_call_that_stored_it():
    nap = step("nap", "sleep", number=1)
    replay = replay_of(nap, step("signal", "wait"))
    assert replay.find("nap", StepType.SLEEP) is nap
    assert replay.find("new", StepType.STEP) is replay.find("signal", StepType.STEP) is None
    with pytest.raises(StepError) as refused:
        replay.find("nap", StepType.WAIT)
    assert str(refused.value) == (
        "Step 'nap' was stored by ctx.sleep, but the task uses its name for ctx.wait: give the step another name, or "
        "run it again with `rota jobs retry ID --from-step NAME`."
    )


def test_a_stored_step_keeps_its_number_and_a_new_one_gets_the_next():
    a, b, signal = step("a", number=1), step("b", number=5), step("signal", "wait")
    replay = replay_of(a, b, signal)
    assert (replay.number("b", b), replay.number("a", a), replay.highest_called) == (5, 1, 5)
    assert (replay.number("new", None), replay.number("signal", signal), replay.highest_called) == (6, 7, 7)
    assert replay_of(signal).number("signal", signal) == 1


def test_a_step_has_newer_ones_until_the_run_has_called_them():
    a, b = step("a", number=1), step("b", number=2)
    replay = replay_of(a, b, step("signal", "wait"))
    assert (replay.has_newer_steps(a), replay.has_newer_steps(b)) == (True, False)
    replay.number("b", b)
    assert not replay.has_newer_steps(a)


def test_a_skipped_step_counts_as_called_and_holds_no_turn():
    a, b = step("a", number=1, turn=1, after_turn=0), step("b", number=2, turn=2, after_turn=0)
    replay = replay_of(a, b)
    replay.turns.begin("b")
    replay.turns.receive("b")
    replay.skip(a)
    assert (replay.position.called, replay.highest_called) == ({"a": 2}, 1)
    assert (replay.turns.next(), replay.turns.is_replaying) == (None, False)


def test_the_number_of_steps_is_limited():
    replay = replay_of(step(number=STEPS_MAX - 1))
    assert replay.number("last", None) == STEPS_MAX
    with pytest.raises(StepError, match=r"^Step 'more' is one too many: a job has at most 25,000 steps. Divide"):
        replay.number("more", None)


def test_the_bytes_of_all_results_are_limited():
    replay = replay_of(step("a", result="x" * (RESULTS_BYTES_MAX - 3)), step("b"))
    replay.count_result("c", "é")
    with pytest.raises(StepError, match="step 'd', the job's steps have 33,554,433 bytes of JSON; at most 33,554,432"):
        replay.count_result("d", "é")
    replay.count_result("e", "1")


def test_a_suspension_has_the_calls_that_still_wait_and_their_first_failure():
    replay, failure = replay_of(), Failure("OSError")
    replay.wait_at("nap")
    assert replay.suspension() == Suspension(("nap",))
    for name in ("continued", "pay", "ship"):
        replay.wait_at(name, (f"{name} failed", failure))
    replay.stop_waiting("continued")
    replay.stop_waiting("never waited")
    assert replay.suspension() == Suspension(("nap", "pay", "ship"), "pay failed", failure)
