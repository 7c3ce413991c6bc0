"""Turns the outcomes of the jobs of a join into the list that the handler gets."""

from collections.abc import Callable, Sequence
from typing import Any

from rota.errors import JobCancelled, JobEnded, JobFailed, PayloadError, StepError
from rota.model.ids import JobId
from rota.queue.job import Enqueued, State
from rota.queue.key_sharing import TaskOf, other_task_problem
from rota.queue.steps import Dependency
from rota.steps.final_errors import FROM_JOIN
from rota.steps.replay import run_again

Decode = Callable[[Dependency], Any]


def join_results(
    name: str, ids: Sequence[JobId], outcomes: Sequence[Dependency], *, check: bool, decode: Decode
) -> list[Any]:
    """Returns the result or the error of each job.

    Args:
        name: The name of the join.
        ids: The jobs that the handler has passed.
        outcomes: The jobs that the join has stored.
        check: Whether to raise the first error.
        decode: Decodes the result of a job.

    Raises:
        StepError: The join was stored with other jobs, or a result does not fit its type.
    """
    by_id = {outcome.id: outcome for outcome in outcomes}
    results: list[Any] = []
    for job_id in ids:
        outcome = by_id.get(job_id)
        if outcome is None:
            raise StepError(
                f"Step {name!r} joins a job that it did not join in an earlier run. Add the jobs with "
                f"ctx.spawn or inside a step, so that every run has the same. To join other jobs, {run_again()}"
            )
        if outcome.state is State.DONE:
            results.append(_result(name, outcome, decode))
        elif check:
            raise _error(name, outcome)
        else:
            results.append(_error(name, outcome))
    return results


def check_tasks(name: str, jobs: Sequence[Any], outcomes: Sequence[Dependency], task_of: TaskOf = str) -> None:
    """Raises `StepError` if one of the jobs is a duplicate whose key was held by a job of another task."""
    kinds = {outcome.id: outcome.kind for outcome in outcomes}
    for job in jobs:
        if (
            isinstance(job, Enqueued)
            and job.id in kinds
            and (problem := other_task_problem(job, kinds[job.id], task_of))
        ):
            raise StepError(f"Step {name!r} cannot join its jobs. {problem}")


def join_timed_out(name: str, timeout_s: float) -> TimeoutError:
    """Returns the error that every run gets from a join whose jobs have not ended in time."""
    error = TimeoutError(f"The jobs of step {name!r} did not end within {timeout_s:g} seconds")
    setattr(error, FROM_JOIN, name)
    return error


def _result(name: str, outcome: Dependency, decode: Decode) -> Any:
    try:
        return None if outcome.result is None else decode(outcome)
    except PayloadError as error:
        detail = outcome.label if outcome.other_tenant else f"job {outcome.id}: {error}"
        raise StepError(f"Step {name!r} cannot read the result of {detail}") from None


def _error(name: str, outcome: Dependency) -> JobEnded:
    job, reason = f"Job {outcome.id} ({outcome.kind}) of step {name!r}", outcome.error or "no reason was given"
    if outcome.other_tenant:
        job, reason = f"A job of step {name!r}", "it belongs to another tenant, so see that job for the reason"
    error: JobEnded
    if outcome.state is State.CANCELLED:
        error = JobCancelled(f"{job} was cancelled: {reason}", job_id=outcome.id)
    else:
        error = JobFailed(f"{job} {outcome.state}: {reason}", job_id=outcome.id)
    setattr(error, FROM_JOIN, name)
    return error
