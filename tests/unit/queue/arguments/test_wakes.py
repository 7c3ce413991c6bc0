"""The argument and the result of `app.wake`."""

import pytest

from rota.errors import JobNotFound, StepError
from rota.queue.arguments.wakes import checked_sleep_name, wake_result
from rota.queue.steps import NAME_LENGTH_MAX
from tests.unit.queue.stored_job import A


@pytest.mark.parametrize("name", [None, "a", "a" * NAME_LENGTH_MAX], ids=["all", "shortest", "longest"])
def test_a_valid_name_is_returned(name):
    assert checked_sleep_name(name) == name


@pytest.mark.parametrize("name", ["", "a" * (NAME_LENGTH_MAX + 1), 0, "a\0"], ids=["empty", "long", "number", "nul"])
def test_a_name_that_no_sleep_can_have_does_not_wake_them_all(name):
    with pytest.raises(StepError, match="sleep name"):
        checked_sleep_name(name)


def test_a_job_that_does_not_sleep_differs_from_one_that_does_not_exist():
    assert (wake_result(True, A), wake_result(False, A)) == (True, False)
    with pytest.raises(JobNotFound, match=str(A)):
        wake_result(None, A)
