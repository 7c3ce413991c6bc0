"""The decisions of a manual retry."""

from datetime import UTC, datetime, timedelta, timezone
from uuid import UUID

import pytest
from msgspec import structs

from rota.errors import JobNotFound, StepError
from rota.queue.history.retry_plan import (
    RetryChanges,
    RetryFacts,
    RetryPlan,
    StepChoice,
    as_retried,
    listed,
    plan_of,
    plan_retries,
)
from rota.queue.history.retry_steps import StepChanges
from rota.queue.job import Retried, State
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
    has_finished_steps = any(one.state is StepState.DONE for one in steps)
    return RetryFacts(steps=list(steps), has_finished_steps=has_finished_steps, **defaults | fields)


def plan(job, *, is_dependent=False, by_filter=False, **choice):
    return plan_retries([job], StepChoice(**choice), dependents=[job.id] * is_dependent, by_filter=by_filter)[job.id]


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
    assert (planned.changes.clears_progress, "Its progress is cleared." in planned.notes) == (is_cleared, is_cleared)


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


@pytest.mark.parametrize("selection", [{"by_filter": True}, {"is_dependent": True}])
@pytest.mark.parametrize("cause", [{"newer": OTHER}, {"undo_jobs": [OTHER]}])
def test_an_outdated_or_undone_job_runs_only_if_it_is_named(cause, selection):
    job = facts(FLIGHT, **cause)
    named, selected = plan(job), plan(job, **selection)
    assert (named.outcome, selected.outcome) == ("queued", "needs_choice")
    assert str(OTHER) in named.notes[0]
    assert selected.notes == [*named.notes, f"To run it anyway, retry it by its ID: `rota jobs retry {JOB}`."]


@pytest.mark.parametrize("choice", [{"restart": True}, {"from_step": "flight"}, {"keep_steps": True}])
def test_a_choice_about_steps_covers_an_undo_but_no_outdated_version(choice):
    assert plan(facts(FLIGHT, undo_jobs=[OTHER]), by_filter=True, **choice).outcome == "queued"
    assert plan(facts(FLIGHT, newer=OTHER), by_filter=True, **choice).outcome == "needs_choice"


def test_a_filter_retries_a_job_that_has_nothing_to_undo():
    assert plan(facts(HOTEL, undo_jobs=[OTHER]), by_filter=True).outcome == "queued"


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


# Outcomes


def test_a_plain_job_is_queued_without_notes():
    assert plan(facts(epoch=7)) == RetryPlan(
        id=JOB,
        kind="trip",
        state=State.FAILED,
        outcome="queued",
        holder=None,
        repeats=[],
        awaited=[],
        signals=[],
        undo_jobs=[],
        newer=None,
        notes=[],
        changes=RetryChanges(JOB, State.FAILED, 7),
    )


@pytest.mark.parametrize(
    ("fields", "choice", "outcome", "has_notes"),
    [
        ({"state": State.LEASED}, {}, "leased", False),
        ({"state": State.DONE}, {}, "done", False),
        ({"for_runner": True}, {}, "runner", False),
        ({"for_runner": True, "state": State.QUEUED}, {}, "queued", True),
        ({"holder": OTHER}, {"from_step": "absent"}, "no_such_step", False),
        ({"holder": OTHER, "after": [OTHER]}, {}, "held", True),
        ({"after": [OTHER]}, {}, "cancelled", True),
    ],
)
def test_the_first_refusal_that_applies_is_the_outcome(fields, choice, outcome, has_notes):
    planned = plan(facts(FLIGHT, newer=OTHER, **fields), **choice)
    assert (planned.outcome, bool(planned.notes)) == (outcome, has_notes)
    assert planned.holder == (OTHER if outcome == "held" else None)


@pytest.mark.parametrize(
    ("state", "choice", "steps", "repeats"),
    [
        (State.FAILED, {}, StepChanges(reopened=["hotel"]), ["hotel"]),
        (State.FAILED, {"from_step": "flight"}, StepChanges(reopened=["hotel"], clears_from=1), []),
        (State.FAILED, {"restart": True}, StepChanges(clears_from=0), []),
        (State.FAILED, {"restart": True, "keep_signals": True}, StepChanges(clears_from=0, keeps_signals=True), []),
        (State.QUEUED, {}, None, []),
        (State.DONE, {}, None, []),
    ],
)
def test_only_a_job_that_has_ended_without_success_continues_at_its_steps(state, choice, steps, repeats):
    planned = plan(facts(FLIGHT, HOTEL, state=state), **choice)
    assert (planned.changes.steps, planned.repeats) == (steps, repeats)


JOIN = step("all", 1, type="join")


@pytest.mark.parametrize(
    ("job", "outcome"),
    [
        (facts(), "queued"),
        (facts(after=[OTHER]), "blocked"),
        (facts(JOIN, joins={"all": []}), "queued"),
        (facts(JOIN, joins={"all": [OTHER]}), "blocked"),
        (facts(JOIN, step("report", 2), joins={"all": []}), "blocked"),
    ],
)
def test_a_dependent_that_would_fail_again_is_blocked(job, outcome):
    assert plan(job, is_dependent=True).outcome == outcome


def test_a_plan_names_the_awaited_jobs_that_are_not_retried_before_it():
    third, fourth = UUID(int=3), UUID(int=4)
    parent = facts(JOIN, joins={"all": [fourth, OTHER]}, after=[third])
    assert plan(parent).awaited == [OTHER, third, fourth]
    assert plan(parent, from_step="all").awaited == [third]
    plans = plan_retries([parent, facts(id=fourth)], StepChoice())
    assert (list(plans), plans[JOB].awaited) == ([fourth, JOB], [OTHER, third])


@pytest.mark.parametrize(
    ("fields", "retried"),
    [
        ({}, Retried(JOB, "queued")),
        ({"after": [OTHER]}, Retried(JOB, "queued")),
        ({"holder": OTHER}, Retried(JOB, "held", OTHER)),
    ],
)
def test_a_job_that_is_cancelled_again_counts_as_queued(fields, retried):
    assert as_retried(plan(facts(**fields)), StepChoice()) == retried


def test_an_unknown_step_or_job_is_an_error():
    planned = plan(facts(FLIGHT), from_step="car")
    with pytest.raises(StepError, match=f"^Job {JOB} has no step 'car'. `rota jobs show {JOB}` lists its steps.$"):
        as_retried(planned, StepChoice(from_step="car"))
    assert plan_of(JOB, {JOB: planned}) is planned
    with pytest.raises(JobNotFound, match=f"There is no job {OTHER}"):
        plan_of(OTHER, {JOB: planned})


# Notes

UNDONE = "If that has undone a step that stays, retry from that step instead."
STAYS = "The failure of step 'hotel' stays, unless you retry from there or earlier."
REPEATS = "It repeats steps 'hotel', 'refund'."
REFUND = step("refund", 3)


@pytest.mark.parametrize(
    ("steps", "fields", "choice", "notes"),
    [
        ([HOTEL, REFUND], {"failed_step": "hotel"}, {}, ["After step 'hotel' failed, the task ran step 'refund'."]),
        (
            [HOTEL, step("refund", 3, "failed")],
            {"failed_step": "hotel"},
            {"from_step": "flight"},
            ["After step 'hotel' failed, the task ran step 'refund'.", "It repeats steps 'flight', 'hotel', 'refund'."],
        ),
        (
            [step("hotel", 2, "cancelled"), REFUND],
            {"state": State.QUEUED},
            {"from_step": "hotel"},
            ["After step 'hotel' was cancelled, the task ran step 'refund'.", UNDONE, REPEATS],
        ),
        ([HOTEL, step("car", 3, "waiting", abandoned=True, turn=3)], {"failed_step": "hotel"}, {}, []),
        ([HOTEL, REFUND], {}, {}, [STAYS]),
        ([HOTEL, REFUND], {}, {"from_step": "refund"}, [STAYS]),
        ([HOTEL, REFUND], {"state": State.QUEUED}, {}, []),
        ([step("hotel", 2, type="join"), REFUND], {"joins": {"hotel": []}}, {}, [STAYS]),
        # The task has received an exception of `raises`, or has never received the failure.
        ([step("hotel", 2, "failed", result=""), REFUND], {}, {}, []),
        ([step("hotel", 2, "failed", abandoned=True), REFUND], {}, {}, []),
        ([step("hotel", 2, "failed", abandoned=True), REFUND], {}, {"from_step": "hotel"}, [REPEATS]),
    ],
)
def test_the_notes_name_what_followed_a_failure_and_the_failures_that_stay(steps, fields, choice, notes):
    assert plan(facts(FLIGHT, *steps, **fields), **choice).notes == notes


@pytest.mark.parametrize(
    ("fields", "is_named"),
    [
        ({"type": "sleep"}, True),
        ({"type": "wait"}, True),
        ({"type": "receive"}, True),
        ({"type": "join"}, False),
        ({"type": "step"}, False),
        ({"due_at": NOW + timedelta(seconds=1)}, False),
        ({"due_at": None}, False),
        ({"state": "timed_out"}, False),
        ({"abandoned": True}, False),
    ],
)
def test_a_timer_that_has_run_out_is_named(fields, is_named):
    timer = step("paid", 1, **{"state": "waiting", "type": "wait", "due_at": NOW} | fields)
    note = "The time of step 'paid' has run out, unless you retry from there."
    assert plan(facts(timer)).notes == [note] * is_named


PAID = step("paid", 1, type="wait")
DUE = {"epoch": 0, "run_after": LATER.astimezone(timezone(timedelta(hours=2)))}
OLD_PROGRESS = {"has_progress": True, "may_have_run_again": True}


@pytest.mark.parametrize(
    ("job", "choice", "note"),
    [
        (facts(FLIGHT, undo_jobs=[OTHER]), {}, f"Its failure has enqueued job {OTHER}, which may undo its work."),
        (facts(PAID), {"restart": True}, "It discards signal 'paid', which the job must then receive again."),
        (
            facts(PAID, HOTEL, REFUND, failed_step="hotel"),
            {},
            "A restart would discard signal 'paid', which the job must then receive again.",
        ),
        (facts(has_progress=True), {"restart": True}, "Its progress is cleared."),
        (facts(FLIGHT), {"restart": True}, None),
        (
            facts(**OLD_PROGRESS),
            {"restart": True},
            "Its progress stays, because an older release has not stored which work reported it.",
        ),
        (facts(**OLD_PROGRESS), {}, None),
        (facts(HOTEL, **OLD_PROGRESS), {}, None),
        (
            facts(newer=OTHER),
            {},
            f"Job {OTHER} is a newer version with the same key. This job may overwrite its work with older data.",
        ),
        (
            facts(celery_group="g1"),
            {},
            "It is part of the Celery group g1. If that is a chord which has failed, its callback does not run: "
            "send the chord again.",
        ),
        (facts(**DUE), {}, "It was due at 2030-01-04 00:00:00 UTC, but runs at once."),
        (facts(**DUE, ended_with_dependency=True), {}, "It keeps its start time, 2030-01-04 00:00:00 UTC."),
        (facts(**DUE, state=State.QUEUED), {}, None),
        (facts(epoch=1, run_after=LATER), {}, None),
        (facts(epoch=0, run_after=NOW), {}, None),
        (facts(expires_s=60), {}, "Its deadline is removed."),
        (facts(expires_s=60, ended_with_dependency=True, after=[OTHER]), {}, None),
        (
            facts(expires_at=NOW, ended_with_dependency=True, after=[OTHER]),
            {},
            "Its deadline, 2030-01-01 00:00:00 UTC, has passed, so it expires. Another retry removes that.",
        ),
    ],
)
def test_each_other_difference_from_a_fresh_job_has_a_note(job, choice, note):
    assert plan(job, **choice).notes[-1:] == ([] if note is None else [note])


@pytest.mark.parametrize(
    ("items", "text"),
    [
        (["a"], "step 'a'"),
        (["a", 2], "steps 'a', 2"),
        (["a", "b", "c"], "steps 'a', 'b', 'c'"),
        (range(1003), "steps 0, 1, 2 and 1,000 more"),
    ],
)
def test_a_note_names_three_items_and_counts_the_others(items, text):
    assert listed("step", items) == text


@pytest.mark.parametrize(
    ("first", "second", "outcome"),
    [
        ({"key": "open k"}, {"key": "open k"}, "held"),
        ({"key": "open k", "order_key": "a"}, {"key": "open k", "order_key": "b"}, "held"),
        ({"key": "open k", "order_key": "a"}, {"key": "open k", "order_key": "a"}, "queued"),
        ({"key": "open k"}, {"key": "queued k"}, "queued"),
        ({"key": "open k", "state": State.DONE}, {"key": "open k"}, "queued"),
        ({}, {}, "queued"),
    ],
)
def test_the_first_job_that_is_queued_takes_a_shared_key(first, second, outcome):
    planned = plan_retries([facts(id=OTHER, **first), facts(**second)], StepChoice())[JOB]
    assert (planned.outcome, planned.holder) == (outcome, OTHER if outcome == "held" else None)


CANCELLED_AT = step("hotel", 2, "cancelled")


@pytest.mark.parametrize(
    ("steps", "state", "choice", "outcome", "stays_cancelled"),
    [
        ([CANCELLED_AT, REFUND], "cancelled", {}, "needs_choice", True),
        ([CANCELLED_AT, REFUND], "cancelled", {"keep_steps": True}, "queued", True),
        ([CANCELLED_AT, REFUND], "cancelled", {"from_step": "refund"}, "queued", True),
        ([CANCELLED_AT, REFUND], "cancelled", {"from_step": "hotel"}, "queued", False),
        ([CANCELLED_AT, REFUND], "cancelled", {"restart": True}, "queued", False),
        # A forced cancellation before the compensation and during it, and a compensation that has failed.
        ([step("hotel", 2, "waiting")], "cancelled", {}, "queued", False),
        ([CANCELLED_AT, step("refund", 3, "waiting")], "cancelled", {}, "queued", True),
        ([CANCELLED_AT, step("refund", 3, "failed")], "failed", {}, "queued", False),
    ],
)
def test_a_job_that_has_compensated_needs_a_choice(steps, state, choice, outcome, stays_cancelled):
    planned = plan_retries([facts(*steps, state=State(state))], StepChoice(**choice))[JOB]
    assert (planned.outcome, planned.stays_cancelled) == (outcome, stays_cancelled)
    assert any("--restart" in note for note in planned.notes) == stays_cancelled
