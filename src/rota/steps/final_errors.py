"""Recognizes the errors that a handler would get from its steps in every run, so that a retry cannot help."""

from typing import Final

from rota.errors import JobEnded, StepError, StepFailed

FROM_JOIN: Final = "_from_join"
"""The attribute that marks an error as the stored outcome of a join. Its value is the name of the join."""
DROPPED: Final = "_dropped_by_step"
"""The attribute of a restored exception that has the name of its step for each attribute that was not stored."""


def final_error(error: BaseException) -> BaseException | None:
    """Returns this error, or the first in this group, if it is final. A `StepError` explains a dropped attribute."""
    if isinstance(error, BaseExceptionGroup):
        return next((found for found in map(final_error, error.exceptions) if found is not None), None)
    if isinstance(error, AttributeError) and isinstance(error.obj, Exception):
        step = vars(error.obj).get(DROPPED, {}).get(error.name)
        return None if step is None else _dropped(error, step)
    is_final = isinstance(error, StepError | StepFailed) or (
        isinstance(error, JobEnded | TimeoutError) and FROM_JOIN in vars(error)
    )
    return error if is_final else None


def failed_step(error: BaseException) -> str | None:
    """Returns the step or join that has raised this error, or the final error in this group."""
    final = final_error(error)
    if isinstance(final, StepFailed):
        return final.step or None
    return None if final is None else vars(final).get(FROM_JOIN)


def _dropped(error: AttributeError, step: str) -> StepError:
    return StepError(
        f"The {type(error.obj).__name__} of step {step!r} is a stored copy without the attribute {error.name!r}, which "
        "JSON cannot restore. Catch the exception in the step's function, and return the data that you need, or raise "
        "an exception of your own with that data."
    ).with_traceback(error.__traceback__)
