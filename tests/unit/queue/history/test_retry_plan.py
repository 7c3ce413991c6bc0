"""The decisions of a manual retry."""

from datetime import UTC, datetime, timedelta
from uuid import UUID

import pytest
from msgspec import structs

from rota.queue.history.retry_plan import RetryFacts, StepChoice, plan_retries
from rota.queue.history.retry_steps import StepChanges
from rota.queue.job import State
from rota.queue.steps import NEVER, Step, StepState, StepType

NOW = datetime(2030, 1, 1, tzinfo=UTC)
LATER = NOW + timedelta(days=3)
JOB, OTHER = UUID(int=2), UUID(int=1)


def step(name, number, state="done", type="step", **fields):
    """Returns a step that was called when the one before it had ended."""
    state = StepState(state)
    started_at = NOW - timedelta(seconds=100 - number)
    has_ended = state is not StepState.WAITING
    defaults = {
        "started_at": started_at,
        "ended_at": started_at + timedelta(seconds=0.5) if has_ended else None,
        "turn": number if has_ended else None,
        "after_turn": number - 1,
        "error_class": "OSError" if state is StepState.FAILED else None,
    }
    return Step(name, StepType(type), state, number, **defaults | fields)


def facts(*steps, **fields):
    defaults = {"id": JOB, "kind": "trip", "state": State.FAILED, "now": NOW, "run_after": NOW, "epoch": 1}
    return RetryFacts(steps=list(steps), has_steps=bool(steps), **defaults | fields)


def plan(job, *, is_dependent=False, **choice):
    return plan_retries([job], StepChoice(**choice), dependents=[job.id] * is_dependent)[job.id]


FLIGHT, HOTEL = step("flight", 1), step("hotel", 2, "failed")
INTERRUPTED = step("cancel", 3, "waiting", follows_failure=True)


@pytest.mark.parametrize(
    ("later", "failed_step", "outcome", "reopened"),
    [
        ([], None, "queued", ["hotel"]),
        ([step("cancel", 3)], "hotel", "needs_choice", ["hotel"]),
        ([step("refund", 3, type="spawn")], "hotel", "needs_choice", ["hotel"]),
        ([step("pause", 3, type="sleep")], "hotel", "queued", ["hotel"]),
        ([step("tent", 3)], None, "queued", []),
        ([step("car", 3, missed_turn=2)], "hotel", "queued", ["hotel"]),
        ([INTERRUPTED], None, "needs_choice", ["hotel"]),
        ([structs.replace(INTERRUPTED, abandoned=True, turn=3)], "hotel", "needs_choice", ["hotel"]),
        ([step("car", 3, "waiting", abandoned=True, turn=3)], "hotel", "queued", ["hotel"]),
        # An undo whose try has failed continues, and then the job fails again.
        ([structs.replace(INTERRUPTED, error_class="OSError", tries=1)], None, "queued", ["cancel"]),
        ([step("tent", 3), step("car", 4, "waiting", follows_failure=True)], None, "queued", ["car"]),
    ],
)
def test_steps_after_a_failure_that_is_taken_back_need_a_choice(later, failed_step, outcome, reopened):
    planned = plan(facts(FLIGHT, HOTEL, *later, failed_step=failed_step))
    assert (planned.outcome, (planned.changes.steps or StepChanges()).reopened) == (outcome, reopened)


@pytest.mark.parametrize(
    ("choice", "is_named"),
    [({"keep_steps": True}, True), ({"from_step": "hotel"}, True), ({"restart": True}, False)],
)
def test_a_choice_that_may_keep_undone_work_names_the_undo(choice, is_named):
    planned = plan(facts(FLIGHT, HOTEL, step("cancel", 3), failed_step="hotel"), **choice)
    assert (planned.outcome, bool(planned.notes)) == ("queued", is_named)


@pytest.mark.parametrize(("later", "joins"), [([], ["all"]), ([INTERRUPTED], []), ([step("cancel", 3)], [])])
def test_a_failed_join_is_reopened_only_if_no_step_has_begun_since(later, joins):
    planned = plan(facts(FLIGHT, step("all", 2, type="join"), *later, joins={"all": []}))
    assert (planned.repeats, bool(planned.notes)) == (joins, not joins)


@pytest.mark.parametrize(
    ("progress_step", "choice", "is_cleared"),
    [
        (2, {}, False),
        (2, {"keep_steps": True}, False),
        (2, {"from_step": "hotel"}, True),
        (1, {"from_step": "hotel"}, False),
        (0, {"from_step": "flight"}, False),
        (0, {"restart": True}, True),
        (None, {"from_step": "hotel"}, True),
    ],
)
def test_progress_is_cleared_with_the_work_that_reported_it(progress_step, choice, is_cleared):
    planned = plan(facts(FLIGHT, HOTEL, has_progress=True, progress_step=progress_step), **choice)
    assert (planned.changes.clears_progress, bool(planned.notes)) == (is_cleared, is_cleared)


def test_every_discarded_signal_is_named():
    waits = [step(f"signal-{number}", number, type="wait") for number in range(1, 6)]
    job = facts(*waits, step("silent", 6, "timed_out", type="wait"))
    planned = plan(job, from_step="signal-2")
    assert planned.signals == ["signal-2", "signal-3", "signal-4", "signal-5"]
    assert all(name in planned.notes[0] for name in planned.signals)
    assert plan(job).signals == plan(job, restart=True, keep_signals=True).notes == []


def test_undo_jobs_matter_only_to_a_job_that_keeps_work():
    assert plan(facts(undo_jobs=[OTHER])).notes == []
    for job in (facts(FLIGHT, undo_jobs=[OTHER]), facts(has_progress=True, undo_jobs=[OTHER])):
        planned = plan(job)
        assert planned.outcome == "queued" and str(OTHER) in planned.notes[0]


def test_a_newer_job_is_named_and_refuses_nothing():
    planned = plan(facts(newer=OTHER))
    assert planned.outcome == "queued" and str(OTHER) in planned.notes[0]


@pytest.mark.parametrize(
    ("is_dependent", "fields", "kept", "notes"),
    [
        (True, {}, (LATER, None), ["keeps its start time"]),
        (True, {"expires_at": LATER}, (LATER, LATER), ["keeps its start time"]),
        (True, {"run_after": NOW, "expires_at": NOW}, (NOW, NOW), ["has passed"]),
        (False, {"expires_at": LATER}, (LATER, None), ["keeps its start time", "deadline is removed"]),
        # It is cancelled again, and a later retry needs the deadline.
        (False, {"expires_at": LATER, "after": [OTHER]}, (LATER, LATER), ["keeps its start time"]),
        (False, {"ended_with_dependency": False}, (None, None), ["runs at once"]),
        (False, {"ended_with_dependency": False, "run_after": NEVER}, (None, None), []),
    ],
)
def test_a_job_that_ended_with_a_dependency_keeps_its_time(is_dependent, fields, kept, notes):
    defaults = {"state": State.CANCELLED, "epoch": 0, "run_after": LATER, "ended_with_dependency": True}
    planned = plan(facts(**defaults | fields), is_dependent=is_dependent)
    assert (planned.changes.run_after, planned.changes.expires_at) == kept
    assert all(words in note for words, note in zip(notes, planned.notes, strict=True))


@pytest.mark.parametrize(("holder", "outcomes"), [(None, ["queued", "queued"]), (UUID(int=9), ["held", "blocked"])])
def test_a_dependent_counts_only_on_jobs_that_are_really_retried(holder, outcomes):
    jobs = [facts(state=State.CANCELLED, after=[OTHER]), facts(id=OTHER, holder=holder)]
    plans = plan_retries(jobs, StepChoice(restart=True), dependents=[JOB])
    assert [(job_id, one.outcome) for job_id, one in plans.items()] == list(zip([OTHER, JOB], outcomes, strict=True))
    assert plans[JOB].changes.steps is None, "the choice is not for dependents"


@pytest.mark.parametrize("state", [State.FAILED, State.QUEUED])
@pytest.mark.parametrize(("from_step", "deleted"), [("paid", ["deadline"]), ("ship", [])])
def test_a_race_whose_winner_is_cleared_starts_again_as_a_whole(state, from_step, deleted):
    loser = step("deadline", 1, "waiting", type="sleep", abandoned=True, turn=2)
    winner = step("paid", 2, type="wait", turn=1, after_turn=0)
    job = facts(loser, winner, step("ship", 3, "failed"), state=state, failed_step="ship")
    assert plan(job, from_step=from_step).changes.steps.deleted == deleted


def test_a_refusal_names_the_signals_that_the_advised_restart_would_discard():
    planned = plan(facts(step("paid", 1, type="wait"), HOTEL, step("refund", 3), failed_step="hotel"))
    assert (planned.outcome, planned.signals) == ("needs_choice", ["paid"])


def test_a_join_that_waits_again_gets_its_whole_timeout():
    join = step("all", 1, type="join", ended_at=NOW)
    timer = step("all (timeout)", 2, "waiting", type="sleep", due_at=NOW)
    planned = plan(facts(join, timer, joins={"all": []}))
    assert (planned.changes.steps, planned.notes) == (StepChanges(deleted=[timer.name], joins=["all"]), [])


@pytest.mark.parametrize(
    ("cause", "joins"),
    [(step("hotel", 2, type="join"), {"hotel": []}), (step("hotel", 2, "cancelled", type="wait"), {}), (HOTEL, {})],
)
def test_a_retry_from_any_handled_failure_names_the_steps_that_followed_it(cause, joins):
    planned = plan(facts(cause, step("refund", 3), joins=joins), from_step="hotel")
    assert "retry from that step instead" in planned.notes[1]
    assert planned.outcome == "queued" and "the task ran step 'refund'" in planned.notes[0]
