"""The plan of a retry with another payload."""

from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from rota.queue.admin.correction import Missing, plan_correction
from rota.queue.history.retry_plan import NO_CHOICE, PROGRESS_CLEARED, RetryFacts, StepChoice
from rota.queue.job import RetryOutcome, State
from rota.queue.steps import Step, StepState, StepType

NOW = datetime(2030, 1, 1, tzinfo=UTC)
TOMORROW = NOW + timedelta(days=1)
KEEP, RESTART = StepChoice(keep_steps=True), StepChoice(restart=True)


def job(**facts):
    return RetryFacts(**{"id": uuid4(), "kind": "trip", "state": State.FAILED, "now": NOW, "run_after": NOW} | facts)


def trip(*names):
    steps = [
        Step(name, StepType.STEP, StepState.FAILED if name == "hotel" else StepState.DONE, n, turn=n, after_turn=n - 1)
        for n, name in enumerate(names, 1)
    ]
    return job(epoch=1, steps=steps, step_count=len(steps), failed_step="hotel", has_finished_steps=True)


def test_steps_that_may_be_undone_are_kept_only_after_a_confirmation():
    undone = trip("flight", "hotel", "cancel")
    unchosen, kept = plan_correction(undone, NO_CHOICE), plan_correction(undone, KEEP)
    assert (unchosen.missing, kept.missing) == (Missing.STEP_CHOICE, Missing.NOTHING_UNDONE)
    assert all("the task ran step 'cancel'" in plan.question for plan in (unchosen, kept))
    for plan in (
        plan_correction(undone, KEEP, nothing_undone=True),
        plan_correction(undone, RESTART),
        plan_correction(undone, StepChoice("flight")),
        plan_correction(trip("flight", "hotel"), KEEP),
    ):
        assert (plan.missing, plan.retry.outcome) == (None, RetryOutcome.QUEUED)


@pytest.mark.parametrize("state", [State.QUEUED, State.LEASED, State.DONE])
def test_a_job_that_cannot_be_corrected_needs_no_decision(state):
    assert plan_correction(job(state=state, step_count=1), NO_CHOICE).missing is None


def test_a_job_for_tomorrow_keeps_its_start_and_any_deadline_that_lets_it_run():
    later = TOMORROW + timedelta(hours=1)
    plan = plan_correction(job(state=State.CANCELLED, run_after=TOMORROW, expires_at=later), NO_CHOICE)
    assert (plan.retry.changes.run_after, plan.retry.changes.expires_at) == (TOMORROW, later)
    assert plan.notes[0].startswith("It keeps its start time")
    expired = plan_correction(job(state=State.EXPIRED, run_after=TOMORROW, expires_at=NOW), NO_CHOICE)
    assert (expired.retry.changes.run_after, expired.retry.changes.expires_at) == (TOMORROW, None)


def test_a_job_that_has_run_does_not_wait_for_its_backoff():
    assert plan_correction(job(epoch=1, run_after=TOMORROW), NO_CHOICE).retry.changes.run_after is None


@pytest.mark.parametrize(("choice", "count"), [(NO_CHOICE, 1), (RESTART, 1), (KEEP, 0)])
def test_the_plan_names_the_progress_that_it_clears(choice, count):
    assert plan_correction(job(has_progress=True, may_have_run_again=True), choice).notes == [PROGRESS_CLEARED] * count
