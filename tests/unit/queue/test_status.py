"""What the status of a job or of a step shows of the stored row."""

import pytest

from rota.queue.job import State
from rota.queue.monitor.waits import Waiting, WaitType
from rota.queue.status import status_of, step_status_of
from rota.queue.steps import NEVER, Step, StepState, StepType
from tests.unit.queue.stored_job import NOW, at, job_row


def status(waits=(), **fields):
    return status_of(job_row(**fields), result=None, waits=waits)


def step_status(called="step", state="waiting", **fields):
    return step_status_of(Step("charge", StepType(called), StepState(state), **fields))


@pytest.mark.parametrize(
    ("state", "ended", "error"),
    [("queued", False, "boom"), ("leased", False, "boom"), ("failed", True, "boom"), ("done", True, None)],
)
def test_a_job_shows_its_last_error_until_it_succeeds(state, ended, error):
    shown = status(state=State(state), last_error="boom")
    assert (shown.ended, shown.error) == (ended, error)


def test_progress_is_always_a_dict():
    assert status().progress == {}
    assert status(progress='{"fraction": 0.5}').progress == {"fraction": 0.5}


def test_a_job_that_waits_without_a_timeout_has_no_due_time():
    assert status(run_after=at(5)).run_after == at(5)
    assert status(run_after=NEVER).run_after is None


def test_a_wait_at_a_step_is_named_before_a_wait_for_a_key():
    assert status().waiting_for is None
    assert status(key_stage="order").waiting_for == "the earlier jobs of its order key"
    assert status([Waiting(WaitType.SIGNAL, "approval")], key_stage="order").waiting_for == "signal approval"


def test_a_step_shows_its_last_error_until_it_succeeds():
    retrying, done = step_status(error="boom"), step_status(state="done", error="boom", result='{"paid": 5}')
    assert (retrying.error, retrying.result) == ("boom", None)
    assert (done.error, done.result) == (None, {"paid": 5})


@pytest.mark.parametrize(
    ("fields", "due_at"),
    [
        ({"called": "sleep"}, NOW),
        ({"called": "step"}, NOW),
        ({"called": "sleep", "state": "done"}, None),
        ({"called": "sleep", "abandoned": True}, None),
        ({"called": "wait", "due_at": NEVER}, None),
        ({"called": "join"}, None),
    ],
)
def test_only_a_step_that_still_waits_for_a_time_is_due(fields, due_at):
    assert step_status(**{"due_at": NOW, **fields}).due_at == due_at
