"""Decides whether the providers of a run see a success, so that they commit, or an exception. Pure."""

from typing import Any

from rota.errors import LeaseLost
from rota.queue.outcomes import Again, HandlerOutcome, Yield
from rota.steps.suspension import Suspended, Suspension
from rota.worker.completions.raised import raised_outcome


def error_for_providers(
    returned: Any, error: BaseException | None, *, suspension: Suspension | None, was_stopped: bool
) -> BaseException | None:
    """Returns the exception to raise at each provider's `yield`, or None if the work of the run must be kept.

    It is kept if no later run repeats it: after a result, `Again` and `Yield`, and when the job waits after its steps.

    Args:
        returned: What the task has returned.
        error: What it has raised instead.
        suspension: Why the job's steps end the run, whatever the task has made of that.
        was_stopped: Whether the task has learned that it must stop, so that a plain return value is no result.
    """
    if suspension is not None:
        # A step that has failed, or whose call must start again, may have left half of its changes.
        is_wait = suspension.reason is None and not suspension.is_requeue
        return None if is_wait else error or Suspended(suspension)
    if error is not None:
        return None if isinstance(raised_outcome(error), Again | Yield) else error
    if isinstance(returned, HandlerOutcome):
        return None if isinstance(returned, Again | Yield) else returned
    return LeaseLost("The job had to stop, so its task's return value is not a result.") if was_stopped else None
