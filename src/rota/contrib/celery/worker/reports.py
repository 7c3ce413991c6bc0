"""Reports to Celery the jobs that ended outside its code, as the main process of a Celery worker does.

Without that, a caller would wait forever for a task that was killed, cancelled or expired, and so would its chord.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec
from billiard.einfo import ExceptionInfo
from celery import signals, states
from celery.backends.base import DisabledBackend
from celery.exceptions import WorkerLostError

from rota.contrib.celery.messages import Call
from rota.contrib.celery.settings import hard_limit
from rota.contrib.celery.worker.node import Node
from rota.contrib.celery.worker.running import Delivery
from rota.io.logs.log import get_logger

POLL_S: Final = 1.0
HOLD_S: Final = 60.0
"""How long a worker may take for one report. After that, as after an error, any worker repeats it."""

log = get_logger("rota.worker")


def report_next(node: Node, eventer: Any = None) -> float:
    """Reports one job, if there is one, also to an event dispatcher. Returns the seconds until the next call."""
    for job in node.broker.fetch("take_unreported.sql", list(node.app.tasks), HOLD_S):
        try:
            _report(node, job, eventer)
        except Exception:
            log.exception("the end of a task could not be reported to Celery", job_id=str(job["id"]), kind=job["kind"])
        else:
            node.broker.fetch("delete_unreported.sql", job["id"])
        return 0.0
    return POLL_S


def _report(node: Node, job: Mapping[str, Any], eventer: Any) -> None:
    task_id, backend = job["execution_id"], node.app.tasks[job["kind"]].backend
    # A task can be stopped just after it has stored its outcome. A stored failure may be that of an earlier run.
    final = (states.SUCCESS,) if job["state"] == "failed" else (states.SUCCESS, states.FAILURE)
    has_outcome = not isinstance(backend, DisabledBackend) and backend.get_state(task_id) in final
    terminated = job["state"] == "cancelled" and job["ended"] in ("killed", "stopped", "lost")
    if has_outcome and not terminated:
        return
    try:
        delivery = Delivery(node, job["kind"], task_id, msgspec.json.decode(job["payload"], type=Call))
    except Exception as error:
        backend.mark_as_failure(task_id, error)
        return
    request = delivery.request
    request.eventer = eventer
    if job["state"] == "expired":
        request._announce_revoked("expired", False, None, True)
    elif has_outcome:
        signum = node.terminate_signal(task_id)
        signals.task_revoked.send(request.task, request=request._context, terminated=True, signum=signum, expired=False)
    elif terminated:
        request._announce_revoked("terminated", True, node.terminate_signal(task_id), False)
    elif job["state"] == "cancelled":
        request._announce_revoked("revoked", False, None, False)
    elif (job["error_class"] or "").endswith(("JobTimeout", ".TimeLimitExceeded")):
        request.on_timeout(False, hard_limit(request.task, request.time_limits[0]))
    else:
        try:
            raise WorkerLostError(job["last_error"])
        except WorkerLostError as error:
            request.on_failure(ExceptionInfo())
            if delivery.requeued:
                # The job has no tries left.
                backend.mark_as_failure(task_id, error, request=request._context, store_result=request.store_errors)
