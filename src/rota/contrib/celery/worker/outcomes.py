"""Turns the outcome of a Celery task into that of its job, for both kinds of worker."""

import json
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

from celery import states
from kombu.utils import json as kombu_json

from rota.contrib.celery import messages
from rota.contrib.celery.broker import Broker
from rota.contrib.celery.messaging import channel
from rota.contrib.celery.settings import hard_limit
from rota.queue.job import NewJob
from rota.queue.new_job import payload_of
from rota.queue.outcomes import Cancelled, Fail, Retry
from rota.worker.completions.reported import Reported
from rota.worker.completions.transitions import describe_error


def of_state(state: str, error: Any, held: list[NewJob], requeued: str | None = None) -> Reported:
    """Returns the outcome of a task that has not succeeded.

    Args:
        held: The list of `holding_retry`. A retry is removed from it.
        requeued: The job's payload, if the task has asked to be delivered again.
    """
    if state == states.RETRY and held:
        retry, cause = held.pop(), getattr(error, "exc", None) or error
        assert retry.conditions is not None, "every message has a queue"
        wait_s = 0.0 if retry.run_after is None else retry.run_after.timestamp() - time.time()
        return _reported(Retry(wait_s, describe_error(cause), retry.conditions.queue), payload_of(retry), cause)
    if requeued is not None:
        return _reported(Retry(0, describe_error(error)), requeued, error)
    if state == states.IGNORED:
        return cancelled(f"Ignored: {error}".removesuffix(": "), state)
    if state == states.RETRY and getattr(error, "sig", None) is not None:
        return cancelled(f"Retried as a new job with the same Celery ID: {error}", state)
    return _reported(Fail(describe_error(error)), json.dumps({"celery_state": state}), error)


def cancelled(reason: str, state: str) -> Reported:
    """Returns the outcome of a task that Celery has dropped."""
    return Reported(Cancelled(reason), json.dumps({"celery_state": state}))


def revoked(*, expired: bool = False) -> Reported:
    """Returns the outcome of a task whose revocation Celery has announced."""
    return cancelled("Expired" if expired else "Revoked", states.REVOKED)


def _reported(outcome: Retry | Fail, text: str, cause: BaseException) -> Reported:
    reported = Reported(outcome, text)
    reported.__cause__ = cause
    return reported


def is_short(task: Any, text: str | None) -> bool:
    """Returns whether Celery's repr of a result is complete. Any other result may be slow to encode."""
    return text is not None and 0 < len(text) < task.resultrepr_maxsize


def readable(result: Any) -> Any:
    """Returns a task's result as its job shows it, or None."""
    with suppress(Exception):
        return messages.readable(kombu_json.dumps(result))
    return None


@contextmanager
def holding_retry(broker: Broker, task: Any, request: Mapping[str, Any]) -> Iterator[list[NewJob]]:
    """Holds back the message of `Task.retry`, so that it can become the job's next try. One that is left is sent."""
    held: list[NewJob] = []
    priority = request["delivery_info"]["priority"] or 0

    def takes(envelope: messages.Envelope, job: NewJob) -> bool:
        if messages.task_id_of(envelope) != str(request["id"]):
            return False
        limit_s = hard_limit(task)
        # A job cannot change these between its tries.
        fixed = (request["task"], priority, (request.get("timelimit") or [None])[0] or limit_s)
        is_retry = envelope["headers"].get("retries") == request.get("retries", 0) + 1
        if is_retry and (job.kind, envelope["properties"]["priority"], job.timeout_s or limit_s) == fixed:
            held.append(job)
        else:
            # Not in the task's transaction, which the exception of `retry` or `replace` rolls back.
            broker.enqueue(job)
        return True

    token = channel.TAKES.set(takes)
    try:
        yield held
    finally:
        channel.TAKES.reset(token)
        for job in held:
            broker.enqueue(job)
