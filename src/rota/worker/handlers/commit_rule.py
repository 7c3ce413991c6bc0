"""Decides whether the providers of a run see a success, so that they commit, or an exception. Pure."""

from typing import Any

import msgspec

from rota.errors import LeaseLost, PayloadError
from rota.queue.outcomes import Again, Fail, HandlerOutcome, Yield
from rota.queue.payloads.writer import write_result
from rota.steps.suspension import Suspended, Suspension
from rota.worker.completions.raised import raised_outcome
from rota.worker.completions.transitions import describe_error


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


def encoded_result(returned: Any) -> str | Exception:
    """Returns the JSON text of a task's result, or the error because of which it cannot be stored."""
    try:
        return write_result(returned)
    except Exception as error:
        return error


def result_after_teardown(returned: Any, before: str | Exception) -> Any:
    """Returns the value with which the job ends as its providers have assumed, given the `encoded_result` they saw.

    A teardown can change the value: a commit or a rollback expires the objects of an ORM.
    """
    if type(returned) in (str, int, float, bool):
        return returned
    after = encoded_result(returned)
    if isinstance(before, str):
        return returned if isinstance(after, str) else msgspec.json.decode(str(before))
    return returned if isinstance(after, PayloadError) else Fail(describe_error(before))
