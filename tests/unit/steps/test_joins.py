"""The list that a join returns, and the errors in it."""

from uuid import UUID

import pytest

import rota
from rota.queue.job import State
from rota.queue.steps import Dependency
from rota.steps.final_errors import failed_step
from rota.steps.joins import join_results, join_timed_out
from rota.steps.replay import run_again

ONE, TWO = UUID(int=1), UUID(int=2)
JOB = f"Job {ONE} (render) of step 'all'"
HIDDEN = "it belongs to another tenant, so see that job for the reason"


def decode(outcome):
    if not outcome.result.isdigit():
        raise rota.PayloadError("not a number")
    return int(outcome.result)


def joined(*outcomes, ids=(ONE,), check=False):
    return join_results("all", ids, outcomes, check=check, decode=decode)


def test_results_have_the_order_of_the_call():
    outcomes = Dependency(ONE, "render", State.DONE, "7"), Dependency(TWO, "render", State.DONE)
    assert joined(*outcomes, ids=[TWO, ONE, ONE], check=True) == [None, 7, 7]


@pytest.mark.parametrize(
    ("state", "fields", "error_class", "message"),
    [
        (State.FAILED, {"error": "full"}, rota.JobFailed, f"{JOB} failed: full"),
        (State.EXPIRED, {}, rota.JobFailed, f"{JOB} expired: no reason was given"),
        (State.CANCELLED, {"error": "late"}, rota.JobCancelled, f"{JOB} was cancelled: late"),
        (
            State.FAILED,
            {"error": "full", "other_tenant": True},
            rota.JobFailed,
            f"A job of step 'all' failed: {HIDDEN}",
        ),
    ],
)
def test_a_job_without_success_is_returned_or_raised_as_an_error(state, fields, error_class, message):
    outcome = Dependency(ONE, "render", state, **fields)
    with pytest.raises(error_class) as raised:
        joined(outcome, check=True)
    for error in (raised.value, *joined(outcome)):
        assert (type(error), str(error), error.job_id, failed_step(error)) == (error_class, message, ONE, "all")


@pytest.mark.parametrize(
    ("other_tenant", "detail"), [(False, f"job {ONE}: not a number"), (True, "a job of another tenant")]
)
def test_a_result_that_does_not_fit_reveals_nothing_of_another_tenant(other_tenant, detail):
    with pytest.raises(rota.StepError, match=f"^Step 'all' cannot read the result of {detail}$"):
        joined(Dependency(ONE, "render", State.DONE, "x", other_tenant=other_tenant))


def test_a_replay_must_join_the_same_jobs():
    with pytest.raises(rota.StepError, match=r"^Step 'all' joins a job that it did not join") as raised:
        joined(Dependency(TWO, "render", State.DONE))
    assert str(raised.value).endswith(run_again())


def test_the_timeout_of_a_join_names_its_step():
    error = join_timed_out("all", 60.0)
    assert (str(error), failed_step(error)) == ("The jobs of step 'all' did not end within 60 seconds", "all")
