"""The plan of a retry for a dependent that has been deleted."""

from rota.model.ids import JobId
from rota.queue.history.retry_plan import RetryChanges, RetryPlan
from rota.queue.job import RetryOutcome, State


def deleted_plan(job_id: JobId, kind: str, state: State) -> RetryPlan:
    """Returns the plan that reports the job as not retried."""
    return RetryPlan(
        id=job_id,
        kind=kind,
        state=state,
        outcome=RetryOutcome.DELETED,
        holder=None,
        repeats=[],
        awaited=[],
        signals=[],
        undo_jobs=[],
        newer=None,
        notes=[],
        changes=RetryChanges(job_id, state, epoch=0),
    )
