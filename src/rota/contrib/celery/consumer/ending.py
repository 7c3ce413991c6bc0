"""Decides how a delivery ends its job, from what the pool, Celery's worker and the sidecar have observed. Pure."""

from typing import Final, Literal

from celery import states
from msgspec import structs

from rota.contrib.celery.consumer.protocol import Ended
from rota.contrib.celery.worker import outcomes
from rota.queue.job import ClaimedJob
from rota.queue.new_job import payload_of
from rota.queue.outcomes import Retry
from rota.worker.children.child_messages import RunEnded
from rota.worker.completions.reported import Reported
from rota.worker.completions.transitions import report_of

Unfinished = Literal["unstarted", "stopped", "interrupted", "abandoned"]
"""An interrupted job is requeued without using a try, or fails without `acks_late`. A sweep judges an abandoned one."""
UNSEEN: Final = "The task's Strategy or Request has bypassed Celery's tracer. Rota cannot see the outcome."


def decide(
    job: ClaimedJob, ended: Ended | None, *, allowed: bool, stopped: bool, shutting_down: bool
) -> RunEnded | Unfinished:
    """Returns the outcome of a delivery, or why it has none. The first rule that applies wins.

    Args:
        ended: What Celery's worker has observed, or None if it has died or has not answered.
        allowed: Whether the sidecar has stored the start, and allowed the pool to call the task.
        stopped: Whether the job was cancelled or has lost its lease.
        shutting_down: Whether a signal has begun the shutdown of Celery's worker.
    """
    match ended:
        case Ended(started=False) | Ended(requeue=True, error=None):
            return "unstarted"
        case Ended(revoked=True):
            return report_of(outcomes.revoked())
        case Ended(internal_error=RunEnded() as error):
            return error
        case Ended(requeue=True, error=RunEnded() as error):
            retry = report_of(Reported(Retry(0, error.facts["reason"]), payload_of(job)))
            return structs.replace(retry, failure=error.failure)
        case Ended(error=RunEnded() as error):
            return error
        case Ended(succeeded=True, result=result):
            return RunEnded(result)
        case Ended(lost=RunEnded() as error) if not shutting_down:
            return error
        case Ended(requeue=False):
            return RunEnded(error="Celery has rejected the message", final=True)
        case Ended(handled=True):
            return report_of(outcomes.cancelled(UNSEEN, states.IGNORED))
    if not allowed:
        return "unstarted"
    if stopped:
        return "stopped"
    return "abandoned" if ended is None and not shutting_down else "interrupted"
