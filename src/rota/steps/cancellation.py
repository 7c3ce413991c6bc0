"""The error with which the step calls of a handler with `compensate=True` report the cancellation of its own job."""

from typing import Any, Final

from rota.errors import JobCancelled
from rota.model.ids import JobId
from rota.queue.outcomes import Again, Cancelled, HandlerOutcome

_OUTCOME: Final = "_outcome"
"""The attribute that tells this error from one about another job, such as a child."""


def own_cancellation(job_id: JobId, reason: str) -> JobCancelled:
    """Returns the error that a step call raises."""
    error = JobCancelled(f"Job {job_id} was cancelled: {reason}", job_id=job_id)
    setattr(error, _OUTCOME, Cancelled(reason))
    return error


def as_outcome(error: BaseException) -> BaseException:
    """Returns `Cancelled` for the result of `own_cancellation`, and any other error unchanged."""
    outcome: BaseException = vars(error).get(_OUTCOME, error) if isinstance(error, JobCancelled) else error
    return outcome


def instead_of_success(returned: Any, reason: str | None) -> Any:
    """Returns `Cancelled` for a success, if the handler has received a cancellation with this reason."""
    is_success = isinstance(returned, Again) or not isinstance(returned, HandlerOutcome)
    return Cancelled(reason) if is_success and reason is not None else returned
