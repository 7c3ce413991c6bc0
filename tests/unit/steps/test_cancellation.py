"""A task that has received the cancellation of its own job ends as cancelled, unless it fails or continues."""

from uuid import UUID

import pytest

import rota
from rota.steps.cancellation import as_outcome, instead_of_success, own_cancellation

JOB = UUID(int=1)


def test_the_jobs_own_cancellation_stands_for_the_outcome_cancelled():
    error = own_cancellation(JOB, "late")
    assert (type(error), str(error), error.job_id) == (rota.JobCancelled, f"Job {JOB} was cancelled: late", JOB)
    assert as_outcome(error) == rota.Cancelled("late")


@pytest.mark.parametrize("error", [rota.JobCancelled("of a child", job_id=JOB), KeyError()])
def test_any_other_error_stands_for_itself(error):
    assert as_outcome(error) is error


@pytest.mark.parametrize("returned", [None, {"rows": 3}, rota.Again()])
def test_a_success_after_a_cancellation_is_replaced(returned):
    assert instead_of_success(returned, "late") == rota.Cancelled("late")
    assert instead_of_success(returned, "") == rota.Cancelled("")
    assert instead_of_success(returned, None) is returned


@pytest.mark.parametrize("returned", [rota.Fail(), rota.Retry(), rota.Snooze(1), rota.Cancelled("own")])
def test_any_other_outcome_stays(returned):
    assert instead_of_success(returned, "late") is returned
