"""Runs a job in a child process through Celery's own request and tracer, and ends the job as they end the task."""

import os
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime
from functools import cache
from typing import Any, Final

from celery import signals
from celery.app import trace
from celery.exceptions import SoftTimeLimitExceeded
from celery.result import denied_join_result
from kombu.serialization import prepare_accept_content
from kombu.utils.imports import symbol_by_name

from rota.contrib.celery import messages
from rota.contrib.celery.settings import soft_limit
from rota.contrib.celery.worker import outcomes
from rota.contrib.celery.worker.node import Node
from rota.io.clock import lease_clock
from rota.io.process.system.kill_timer import KillTimer
from rota.io.process.system.signals import ignore_signal
from rota.queue.arguments.metadata import REVOKED
from rota.queue.new_job import payload_of
from rota.worker.io.execution.ctx.context import Context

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

    def __init__(
        self, node: Node, kind: str, task_id: str, call: messages.Call, *, tries: int = 1, interrupted: bool = False
    ) -> None:
        task, accept = node.app.tasks[kind], _accepted(node)
        message, body = messages.message_of(
            call, task=kind, task_id=task_id, accept=accept, tries=tries, interrupted=interrupted
        )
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
    delivery = Delivery(node, ctx.job.kind, task_id, call, tries=ctx.job.tries, interrupted=ctx.job._interrupted)
    request = delivery.request
    # Rota's own deadline applies only to the first start.
    expired = bool(request.request_dict.get("retries") and request.expires and request.expires < datetime.now(UTC))
    if expired or REVOKED in metadata:
        request._announce_revoked("expired" if expired else "revoked", False, None, expired)
        raise outcomes.revoked(expired=expired)
    signals.task_received.send(sender=node, request=request)
    with outcomes.holding_retry(node.broker, request.task, request.request_dict) as held:
        value, info = _trace(node, request)
        if info is not None:
            raise outcomes.of_state(info.state, info.retval, held, payload_of(ctx.job) if delivery.requeued else None)
    return None if request.ignore_result else outcomes.readable(value)


def _trace(node: Node, request: Any) -> tuple[Any, Any]:
    """Calls the task. Returns its result, and for any other outcome Celery's `TraceInfo`."""
    request.on_accepted(os.getpid(), time.monotonic())
    with denied_join_result(), _soft_timeout(request):
        value, info, runtime_s, text = trace.trace_task(
            request.task,
            request.id,
            request.args,
            request.kwargs,
            request.request_dict,
            app=node.app,
            hostname=node.hostname,
        )
    if info is None and getattr(value, "internal", None) is True and text is None:
        raise RuntimeError(f"Celery could not start the task: {value.exception!r}")
    request.on_success((0, text, runtime_s) if info is None else (1, value, runtime_s))
    return (value if outcomes.is_short(request.task, text) else None), info


@contextmanager
def _soft_timeout(request: Any) -> Iterator[None]:
    """Raises `SoftTimeLimitExceeded` in the block with Celery's signal, which leaves SIGALRM to the task."""
    if not (limit_s := soft_limit(request.task, request.time_limits[1])):
        yield
        return

    def on_signal(*_: object) -> None:
        request.on_timeout(True, limit_s)
        raise SoftTimeLimitExceeded

    signal.signal(signal.SIGUSR1, on_signal)
    with closing(KillTimer(signal.SIGUSR1)) as timer, ExitStack() as cleanup:
        if not timer.exists:
            # Unlike the kernel's timer, a thread has to wait while the task holds the GIL.
            thread = threading.Timer(limit_s, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1))
            thread.start()
            cleanup.callback(thread.join)
            cleanup.callback(thread.cancel)
        try:
            timer.set(lease_clock() + limit_s)
            yield
        finally:
            signal.signal(signal.SIGUSR1, ignore_signal)
