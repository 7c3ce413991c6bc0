"""Decides which records of `rota.queue.recorded_calls` apply to a call that a task makes between its steps."""

from collections.abc import Mapping

from rota.errors import JobEnded, StepFailed
from rota.queue.steps import Step


def first_run_that_counts(
    after_step: str, *, received: Mapping[str, int | None], stored: Mapping[str, Step]
) -> int | None:
    """Returns the oldest run whose calls at this place are still part of the job's work. None stands for this run.

    Args:
        after_step: The preceding step call, or an empty text.
        received: For each outcome that the run has received, in that order, the run that has stored it.
        stored: The steps of earlier runs.
    """
    if after_step in received:
        return received[after_step]
    if after_step in stored:
        return stored[after_step].epoch
    if after_step and received:
        # The call has lost a race, or has yet to be awaited.
        return [*received.values()][-1]
    return min([step.epoch for step in stored.values() if step.epoch is not None], default=None)


def must_match(*, is_replaying: bool, error: BaseException | None, may_be_reordered: bool) -> bool:
    """Returns whether a request must equal the one that an earlier run has made in its place.

    Args:
        is_replaying: Whether stored steps lie ahead. After the last one, a run may go another way, as any retry may.
        error: The exception that the task is handling. Only that of a step or a join recurs in every run.
        may_be_reordered: Whether concurrent branches make calls here, and the last run may have ended between them.
    """
    if error is not None and not isinstance(error, StepFailed | JobEnded):
        return False
    return is_replaying and not may_be_reordered
