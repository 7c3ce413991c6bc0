"""Runs a job in a child process through Celery's own request and tracer, and ends the job as they end the task."""

import json
import os
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from functools import cache
from typing import Any, Final, NoReturn

from celery import signals, states
from celery.app import trace
from celery.exceptions import SoftTimeLimitExceeded
from celery.result import denied_join_result
from kombu.serialization import prepare_accept_content
from kombu.utils import json as kombu_json
from kombu.utils.imports import symbol_by_name

from rota.contrib.celery import messages, transport
from rota.contrib.celery.node import Node
from rota.contrib.celery.settings import hard_limit, soft_limit
from rota.queue.job import NewJob
from rota.queue.metadata import REVOKED
from rota.queue.new_job import payload_of
from rota.queue.outcomes import Cancelled, Fail, Retry
from rota.worker.io.execution.context import Context
from rota.worker.reported import Reported
from rota.worker.transitions import describe_error

# Celery's worker also looks these up only once. Reading one of its settings takes about twenty Python calls.
_class_named: Final = cache(symbol_by_name)


@cache
def _accepted(node: Node) -> Any:
    return prepare_accept_content(node.app.conf.accept_content)


class Delivery:
    """Celery's request for one run of a job.

    Attributes:
        request: An instance of the task's `Request` class.
        requeued: Whether the request has asked the broker to deliver it again.
    """

    def __init__(self, node: Node, kind: str, task_id: str, call: messages.Call, *, tries: int = 1) -> None:
        task, accept = node.app.tasks[kind], _accepted(node)
        message, body = messages.message_of(call, task=kind, task_id=task_id, accept=accept, tries=tries)
        self.requeued = False
        self.request = _class_named(task.Request)(
            message, body=body, decoded=True, app=node.app, task=task, hostname=node.hostname, on_reject=self._reject
        )
        self.request.request_dict.update(body[2] or {}, is_eager=False)

    def _reject(self, _logger: object, _errors: object, requeue: bool) -> None:
        self.requeued = requeue


def run(node: Node, ctx: Context, call: messages.Call) -> Any:
    """Runs a task, and returns its result. Raises `Reported` for any other outcome."""
    # Celery does not interrupt a task at its hard time limit. The worker kills this process instead.
    signal.setitimer(signal.ITIMER_REAL, 0)
    metadata = ctx.metadata
    task_id = metadata.get(messages.ID) or str(ctx.id)
    delivery = Delivery(node, ctx.job.kind, task_id, call, tries=ctx.job.tries)
    request = delivery.request
    # Rota's own deadline applies only to the first start.
    expired = bool(request.request_dict.get("retries") and request.expires and request.expires < datetime.now(UTC))
    if expired or REVOKED in metadata:
        request._announce_revoked("expired" if expired else "revoked", False, None, expired)
        _end(Cancelled("Expired" if expired else "Revoked"), states.REVOKED)
    signals.task_received.send(sender=node, request=request)
    with _holding_retry(node, request) as held:
        value, info = _trace(node, request)
        if info is not None and info.state == states.RETRY and held:
            retry, cause = held.pop(), info.retval.exc or info.retval
            assert retry.conditions is not None, "every message has a queue"
            wait_s = 0.0 if retry.run_after is None else retry.run_after.timestamp() - time.time()
            raise Reported(Retry(wait_s, describe_error(cause), retry.conditions.queue), payload_of(retry)) from cause
    if info is None:
        return None if request.ignore_result else _readable(value)
    if delivery.requeued:
        raise Reported(Retry(0, describe_error(info.retval)), payload_of(ctx.job)) from info.retval
    if info.state == states.IGNORED:
        _end(Cancelled(f"Ignored: {info.retval}".removesuffix(": ")), info.state)
    if info.state == states.RETRY and getattr(info.retval, "sig", None) is not None:
        _end(Cancelled(f"Retried as a new job with the same Celery ID: {info.retval}"), info.state)
    _end(Fail(describe_error(info.retval)), info.state, info.retval)


def _trace(node: Node, request: Any) -> tuple[Any, Any]:
    """Calls the task. Returns its result, and for any other outcome Celery's `TraceInfo`."""
    request.on_accepted(os.getpid(), time.monotonic())
    with denied_join_result(), _soft_timeout(request):
        value, info, runtime_s, text = trace.trace_task(
            request.task, request.id, request.args, request.kwargs, request.request_dict,
            app=node.app, hostname=node.hostname,
        )  # fmt: skip
    if info is None and getattr(value, "internal", None) is True and text is None:
        raise RuntimeError(f"Celery could not start the task: {value.exception!r}")
    request.on_success((0, text, runtime_s) if info is None else (1, value, runtime_s))
    # A result whose repr is cut short may be slow to encode.
    return (value if text and len(text) < request.task.resultrepr_maxsize else None), info


@contextmanager
def _holding_retry(node: Node, request: Any) -> Iterator[list[NewJob]]:
    """Holds back the message of `Task.retry`, so that it can become the job's next try. One that is left is sent."""
    held: list[NewJob] = []
    priority = request.delivery_info["priority"] or 0

    def takes(envelope: messages.Envelope, job: NewJob) -> bool:
        if messages.task_id_of(envelope) != str(request.id):
            return False
        limit_s = hard_limit(request.task)
        # A job cannot change these between its tries.
        fixed = (request.type, priority, request.time_limits[0] or limit_s)
        is_retry = envelope["headers"].get("retries") == request.request_dict.get("retries", 0) + 1
        if is_retry and (job.kind, envelope["properties"]["priority"], job.timeout_s or limit_s) == fixed:
            held.append(job)
        else:
            # Not in the task's transaction, which the exception of `retry` or `replace` rolls back.
            node.broker.enqueue(job)
        return True

    token = transport.TAKES.set(takes)
    try:
        yield held
    finally:
        transport.TAKES.reset(token)
        for job in held:
            node.broker.enqueue(job)


@contextmanager
def _soft_timeout(request: Any) -> Iterator[None]:
    """Raises `SoftTimeLimitExceeded` in the block with Celery's signal, which leaves SIGALRM to the task."""
    if not (limit_s := soft_limit(request.task, request.time_limits[1])):
        yield
        return

    def on_signal(*_: object) -> None:
        request.on_timeout(True, limit_s)
        raise SoftTimeLimitExceeded

    timer = threading.Timer(limit_s, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1))
    signal.signal(signal.SIGUSR1, on_signal)
    timer.start()
    try:
        yield
    finally:
        signal.signal(signal.SIGUSR1, lambda *_: None)
        timer.cancel()
        timer.join()


def _readable(result: Any) -> Any:
    with suppress(Exception):
        return messages.readable(kombu_json.dumps(result))
    return None


def _end(outcome: Fail | Cancelled, state: str, cause: BaseException | None = None) -> NoReturn:
    raise Reported(outcome, json.dumps({"celery_state": state})) from cause
