"""Which jobs an operator's action changes, and why it leaves the others."""

from types import SimpleNamespace

import pytest

from rota.queue.admin.actions import (
    APPLIES_TO,
    CHANGES,
    REFUSALS,
    Action,
    ActionOutcome,
    ActionResult,
    Actor,
    Subject,
    is_built_in,
    is_periodic,
    outlasts_run_now,
    refusal,
    result_of,
)
from rota.queue.job import State
from rota.queue.monitor.waits import Waiting, WaitType
from tests.unit.queue.stored_job import A

OPERATOR, TENANT = Actor("ann", None), Actor("bob", "acme")
STATES = (State.QUEUED, State.LEASED, State.DONE, State.FAILED, State.CANCELLED, State.EXPIRED)
BY_STATE = {
    Action.RETRY: ["queued", "running", "done", None, None, None],
    Action.RUN_NOW: [None, "running", "ended", "ended", "ended", "ended"],
    Action.MOVE: [None, "running", "ended", "ended", "ended", "ended"],
    Action.CANCEL: [None, None, "ended", "ended", "ended", "ended"],
    Action.DELETE: [None, "running", None, None, None, None],
}


@pytest.mark.parametrize("action", Action)
def test_an_action_changes_an_ordinary_job_in_the_states_that_a_bulk_action_selects(action):
    refusals = {state: refusal(action, Subject(state, due=False), actor=OPERATOR) for state in STATES}
    assert list(refusals.values()) == BY_STATE[action]
    assert {state for state, why in refusals.items() if why is None} == set(APPLIES_TO[action])


@pytest.mark.parametrize(
    ("action", "job", "outcome"),
    [
        (Action.RETRY, Subject(State.FAILED, for_runner=True), "runner_job"),
        (Action.RETRY, Subject(State.DONE, for_runner=True), "runner_job"),
        (Action.RETRY, Subject(State.FAILED, built_in=True, periodic=True, batch_open=True), None),
        (Action.RUN_NOW, Subject(State.QUEUED, due=True, waiting=True), "already_due"),
        (Action.RUN_NOW, Subject(State.QUEUED, due=False, waiting=True, periodic=True), "waiting"),
        (Action.RUN_NOW, Subject(State.QUEUED, due=False, periodic=True), "periodic"),
        (Action.MOVE, Subject(State.QUEUED, for_runner=True), "no_queue"),
        (Action.MOVE, Subject(State.QUEUED, built_in=True), "no_queue"),
        (Action.CANCEL, Subject(State.LEASED, for_runner=True, built_in=True, batch_open=True), None),
        (Action.DELETE, Subject(State.CANCELLED, may_still_run=True), "running"),
        (Action.DELETE, Subject(State.DONE, for_runner=True), "runner_job"),
        (Action.DELETE, Subject(State.DONE, batch_open=True), "batch_open"),
    ],
)
def test_the_first_rule_that_applies_gives_the_reason(action, job, outcome):
    assert refusal(action, job, actor=OPERATOR) == outcome


@pytest.mark.parametrize("action", Action)
def test_a_tenant_cannot_change_rotas_own_jobs(action):
    job = Subject(APPLIES_TO[action][0], built_in=True, due=False)
    assert refusal(action, job, actor=TENANT) is ActionOutcome.BUILT_IN


def test_a_tenant_can_cancel_its_job_but_not_move_it():
    assert refusal(Action.CANCEL, Subject(State.QUEUED), actor=TENANT) is None
    assert refusal(Action.MOVE, Subject(State.QUEUED), actor=TENANT) is ActionOutcome.NOT_OWNED


@pytest.mark.parametrize(
    ("kind", "expected"), [("rota.webhook", True), (" ROTA.x", True), ("rotate", False), ("my.rota.x", False)]
)
def test_a_name_that_looks_like_rotas_own_is_built_in(kind, expected):
    assert is_built_in(kind) is expected


def test_only_the_key_of_its_own_schedule_makes_a_job_periodic():
    assert [is_periodic("sync", key) for key in ("pass:sync", "pass:other", "sync", None)] == [
        True,
        False,
        False,
        False,
    ]


@pytest.mark.parametrize(
    ("types", "expected"),
    [([], False), (["retry"], False), (["signal", "retry"], False), (["sleep"], True), (["signal", "join"], True)],
)
def test_running_a_job_now_cuts_short_only_a_backoff(types, expected):
    assert outlasts_run_now([Waiting(WaitType(one)) for one in types]) is expected


@pytest.mark.parametrize(
    ("planned", "outcome"), [("queued", "retried"), ("held", "key_held"), ("blocked", "cancelled_again")]
)
def test_the_result_of_a_retry_has_the_outcome_and_notes_of_its_plan(planned, outcome):
    plan = SimpleNamespace(id=A, outcome=planned, notes=["a note"], pauses=())
    assert result_of(plan) == ActionResult(A, ActionOutcome(outcome), notes=("a note",))


def test_every_outcome_is_either_a_change_or_a_refusal():
    assert sorted([*CHANGES, *REFUSALS]) == sorted(ActionOutcome)
