"""Wraps the call of a task, wherever Celery's pool runs it: waits until its start is stored, and observes its end."""

import os
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache, partial
from typing import Any, Final, NamedTuple

from billiard.einfo import ExceptionInfo
from celery import current_app, signals, states
from celery.exceptions import Reject, SoftTimeLimitExceeded
from msgspec import structs

from rota.contrib.celery.backend import ON_RETURN
from rota.contrib.celery.broker import IN_TASK, Broker, broker_of
from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.worker import outcomes
from rota.formats.framing import encode_frame
from rota.io.logs.log import get_logger
from rota.queue.job import NewJob
from rota.queue.payloads.codec import encode
from rota.worker.children.child_messages import RunEnded
from rota.worker.completions.transitions import report_of

SOCKETS_MAX: Final = 64
"""How many threads or greenlets of a process wait for the sidecar at once. Each needs a file descriptor."""
APPS: Final[dict[str, Any]] = {}
"""The Celery app of each sidecar's address. A pool process that was not forked uses its current app."""
_SEEN: Final = ContextVar["_Signals | None"]("rota_celery_signals", default=None)

log = get_logger("rota.worker")


class Returned(NamedTuple):
    """What Celery's tracer has returned, and what the pool has observed."""

    value: Any
    ended: protocol.Ended


@dataclass(slots=True)
class _Signals:
    """The arguments of `task_postrun` and `task_internal_error`."""

    state: str | None = None
    retval: Any = None
    internal_error: BaseException | None = None


class _Process:
    """What the tasks of one process share."""

    def __init__(self, address: str, pid: int) -> None:
        self.celery = APPS.get(address) or current_app
        self.broker: Broker = broker_of(self.celery.connection_for_write())
        self._address, self._pid = address, pid
        self._idle: list[socket.socket] = []
        self._turns = threading.Semaphore(SOCKETS_MAX)

    def may_start(self, tags: list[str], *, once: bool, timeout_s: float | None) -> bool:
        with self._socket(timeout_s) as sock:
            sock.sendall(encode_frame(protocol.Start(tags, once, self._pid)))
            return sock.recv(1) == protocol.ALLOWED

    def on_return(self, tag: str, request: Any, task_id: str) -> None:
        if request is not None and task_id == request["id"]:
            with suppress(OSError), self._socket(None) as sock:
                sock.sendall(encode_frame(protocol.Storing(tag)))

    @contextmanager
    def _socket(self, timeout_s: float | None) -> Iterator[socket.socket]:
        with self._turns:
            try:
                sock, is_new = self._idle.pop(), False
            except IndexError:
                sock, is_new = socket.socket(socket.AF_UNIX), True
            try:
                sock.settimeout(timeout_s)
                if is_new:
                    sock.connect(self._address)
                yield sock
            except BaseException:
                sock.close()
                raise
            self._idle.append(sock)


_process: Final = cache(_Process)


def run(
    start: tuple[str, list[str], float | None], kind: str, request: Any, target: Callable[..., Any], args: Sequence[Any]
) -> Returned:
    """Calls one of Celery's tracers.

    Args:
        start: The sidecar's address, the tags, and how long to wait for its reply.
        request: The task's request as a dict, or None for a batch.
    """
    address, tags, timeout_s = start
    process = _process(address, os.getpid())
    task = process.celery.tasks[kind]
    try:
        if not process.may_start(tags, once=not task.acks_late, timeout_s=timeout_s):
            return Returned(None, protocol.Ended(started=False))
    except (OSError, SoftTimeLimitExceeded) as error:
        log.warning("job goes back: it cannot run now", kind=kind, reason=repr(error))
        return Returned(None, protocol.Ended(started=False))
    seen = _Signals()
    tokens = _SEEN.set(seen), IN_TASK.set(True), ON_RETURN.set(partial(process.on_return, tags[0], request))
    holding: Any = nullcontext([]) if request is None else outcomes.holding_retry(process.broker, task, request)
    try:
        with holding as held:
            try:
                value = target(*args)
            except Exception as error:
                # Only the prefork pool would call back.
                value = (1, ExceptionInfo(), 0.0)
                if not isinstance(error, Reject):
                    return Returned(value, protocol.Ended(internal_error=final_report(error)))
                seen.state, seen.retval = states.REJECTED, error
            return Returned(value, _observed(task, request, value, seen, held))
    finally:
        _SEEN.reset(tokens[0])
        IN_TASK.reset(tokens[1])
        ON_RETURN.reset(tokens[2])


def final_report(error: Exception) -> RunEnded:
    """Describes an error that Celery has not stored, and that another try would repeat."""
    return structs.replace(report_of(error), final=True)


def _observed(task: Any, request: Any, value: Any, seen: _Signals, held: list[NewJob]) -> protocol.Ended:
    failed, text, _ = value if request and isinstance(value, tuple) and len(value) == 3 else (None, None, None)
    ended = protocol.Ended(handled=True)
    if seen.internal_error is not None:
        ended.internal_error = report_of(outcomes.of_state(states.FAILURE, seen.internal_error, []))
    # Celery sends no signal for a task that it skips because it has succeeded before.
    if seen.state == states.SUCCESS or (seen.state is None and failed == 0):
        ended.succeeded = True
        ended.result = _result_text(task, request, seen.retval, text) if isinstance(text, str) else None
    elif seen.internal_error is None and (seen.state or failed):
        cause = seen.retval if isinstance(seen.retval, BaseException) else RuntimeError("It has failed: see the log")
        ended.error = report_of(outcomes.of_state(seen.state or states.FAILURE, cause, held))
        ended.requeue = bool(task.acks_late and cause.requeue) if isinstance(cause, Reject) else None
    return ended


def _result_text(task: Any, request: Any, result: Any, text: str | None) -> str | None:
    if result is None or request.get("ignore_result") or not outcomes.is_short(task, text):
        return None
    return None if (shown := outcomes.readable(result)) is None else encode(shown)


def _on_postrun(task: Any, state: str, retval: Any, **_: Any) -> None:
    if (seen := _SEEN.get()) is not None and not task.request.is_eager:
        seen.state, seen.retval = state, retval


def _on_internal_error(exception: BaseException, request: Any, **_: Any) -> None:
    if (seen := _SEEN.get()) is not None and not (request or {}).get("is_eager"):
        seen.internal_error = exception


signals.task_postrun.connect(_on_postrun)
signals.task_internal_error.connect(_on_internal_error)
