"""The errors that every run would get again, and the steps that they come from."""

from uuid import UUID

import pytest

import rota
from rota.steps.final_errors import DROPPED, FROM_JOIN, failed_step, final_error

FAILED = rota.StepFailed("full", step="pay")


def from_join(error):
    setattr(error, FROM_JOIN, "all")
    return error


@pytest.mark.parametrize(
    ("error", "step"),
    [
        (FAILED, "pay"),
        (rota.StepFailed("made by the task"), None),
        (rota.StepError("invalid"), None),
        (from_join(TimeoutError()), "all"),
        (from_join(rota.JobFailed("full", job_id=UUID(int=1))), "all"),
    ],
)
def test_the_error_of_a_step_or_a_join_is_final_also_in_a_group(error, step):
    group = ExceptionGroup("", [KeyError(), ExceptionGroup("", [error]), rota.StepFailed("later", step="ship")])
    assert final_error(error) is final_error(group) is error
    assert failed_step(error) == failed_step(group) == step


@pytest.mark.parametrize(
    "error",
    [
        TimeoutError(),
        rota.JobFailed("from app.result", job_id=UUID(int=1)),
        ExceptionGroup("", [KeyError()]),
        AttributeError(name="lock", obj=7),
        AttributeError(name="lock", obj=KeyError()),
    ],
)
def test_any_other_error_may_pass(error):
    assert (final_error(error), failed_step(error)) == (None, None)


def test_reading_an_attribute_that_was_not_stored_is_explained():
    restored = LookupError()
    setattr(restored, DROPPED, {"lock": "find"})
    with pytest.raises(AttributeError) as raised:
        restored.lock.acquire()
    final = final_error(raised.value)
    assert (type(final), final.__traceback__) == (rota.StepError, raised.value.__traceback__)
    assert str(final) == (
        "The LookupError of step 'find' is a stored copy without the attribute 'lock', which JSON cannot restore. "
        "Catch the exception in the step's function, and return the data that you need, or raise an exception of "
        "your own with that data."
    )
    assert final_error(AttributeError(name="misspelt", obj=restored)) is None
