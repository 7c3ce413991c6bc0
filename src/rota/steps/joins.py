"""Turns the outcomes of the jobs of a join into the list that the handler gets."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from rota.errors import JobCancelled, JobEnded, JobFailed, PayloadError, StepError, StepFailed
from rota.ids import JobId
from rota.queue.job import State
from rota.queue.steps import Dependency
from rota.steps.replay import RUN_AGAIN

Decode = Callable[[JobId, str, str], Any]

_FROM_JOIN: Final = "_from_join"
"""The attribute that marks an error as the stored outcome of a joined job."""


def join_results(
    name: str, ids: Sequence[JobId], outcomes: Sequence[Dependency], *, check: bool, decode: Decode
) -> list[Any]:
    """Returns the result or the error of each job.

    Args:
        name: The name of the join.
        ids: The jobs that the handler has passed.
        outcomes: The jobs that the join has stored.
        check: Whether to raise the first error.
        decode: Decodes a result, given the id and the kind of its job.

    Raises:
        StepError: The join was stored with other jobs, or a result does not fit its type.
    """
    by_id = {outcome.id: outcome for outcome in outcomes}
    results: list[Any] = []
    for job_id in ids:
        outcome = by_id.get(job_id)
        if outcome is None:
            raise StepError(
                f"Step {name!r} joins job {job_id}, which it did not join in an earlier run. Add the jobs with "
                f"ctx.spawn or inside a step, so that every run has the same. To join other jobs, {RUN_AGAIN}"
            )
        if outcome.state is State.DONE:
            results.append(_result(name, outcome, decode))
        elif check:
            raise _error(name, outcome)
        else:
            results.append(_error(name, outcome))
    return results


def final_error(error: BaseException) -> BaseException | None:
    """Returns this error, or the first in this group, if every later run of the handler would get it from its steps."""
    if isinstance(error, BaseExceptionGroup):
        return next((found for found in map(final_error, error.exceptions) if found is not None), None)
    is_final = isinstance(error, StepError | StepFailed) or (isinstance(error, JobEnded) and _FROM_JOIN in vars(error))
    return error if is_final else None


def _result(name: str, outcome: Dependency, decode: Decode) -> Any:
    try:
        return None if outcome.result is None else decode(outcome.id, outcome.kind, outcome.result)
    except PayloadError as error:
        raise StepError(f"Step {name!r} cannot read the result of job {outcome.id}: {error}") from None


def _error(name: str, outcome: Dependency) -> JobEnded:
    job, reason = f"Job {outcome.id} ({outcome.kind}) of step {name!r}", outcome.error or "no reason was given"
    error: JobEnded
    if outcome.state is State.CANCELLED:
        error = JobCancelled(f"{job} was cancelled: {reason}", job_id=outcome.id)
    else:
        error = JobFailed(f"{job} {outcome.state}: {reason}", job_id=outcome.id)
    setattr(error, _FROM_JOIN, True)
    return error
