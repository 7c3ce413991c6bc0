"""Follows each job through the main process of Celery's worker, and sends the sidecar what it observes."""

import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import msgspec
from billiard.einfo import ExceptionInfo
from celery import signals, states
from celery.exceptions import Terminated, TimeLimitExceeded, WorkerLostError
from celery.worker import state as worker_state
from kombu.serialization import prepare_accept_content

from rota.contrib.celery import messages
from rota.contrib.celery.broker import Broker
from rota.contrib.celery.consumer import in_pool, protocol
from rota.contrib.celery.consumer.link import Link
from rota.contrib.celery.consumer.protocol import Ended
from rota.contrib.celery.settings import DEFAULT_STRATEGY, acks_on_timeout, retries_crash
from rota.contrib.celery.worker import outcomes
from rota.io import patches
from rota.worker.completions.transitions import report_of

START_WAIT_SHARE: Final = 0.1
START_WAIT_S_MIN: Final = 0.25
"""A task's time limit is already running while its start is stored. After this long, the task is given back."""
NEVER_S: Final = 1e9
"""The gevent pool catches a timeout only if it has a time limit of its own."""
SHUTDOWN_POLL_S: Final = 0.2
"""How often Celery's shutdown flags are read. It sends `worker_shutting_down` late or never in a cold shutdown."""
_LOST: Final = (WorkerLostError, SystemExit, KeyboardInterrupt)
_decode_call: Final = msgspec.json.Decoder(messages.Call).decode


@dataclass(slots=True)
class _Delivery:
    kind: str
    hidden: dict[str, Any] = field(default_factory=dict)
    """The headers that the database has applied, and that only the task sees."""
    in_pool: bool = False
    request: Any = None
    revoked: bool = False
    stopped: bool = False


class Deliveries:
    """The jobs that a worker has received and not ended. It puts itself between Celery's strategies and the pool."""

    def __init__(self, consumer: Any, broker: Broker, link: Link) -> None:
        self._celery, self._pool, self._broker, self._link = consumer.app, consumer.pool, broker, link
        self._limits = consumer.controller.time_limit, consumer.controller.soft_time_limit
        self._accept = prepare_accept_content(self._celery.conf.accept_content)
        self._open: dict[str, _Delivery] = {}
        self._call_soon, self._shutting_down = consumer.call_soon, False
        self._apply, self._drop = self._pool.apply_async, consumer.on_decode_error
        patches.install(self._pool, "apply_async", lambda _: self._submit, reason="record each task's start and end")
        patches.install(consumer, "on_decode_error", lambda _: self._on_decode_error, reason="fail an invalid message")
        in_pool.APPS[link.address] = self._celery
        signals.task_revoked.connect(self._on_revoked, dispatch_uid=link.address)

    def receive(self, job: protocol.Deliver, deliver: Callable[[messages.Envelope], None]) -> None:
        """Passes a job to Celery's consumer."""
        delivery = self._open[job.tag] = _Delivery(job.kind)
        try:
            call = _decode_call(job.payload)
            envelope = messages.envelope_of(
                call,
                task=job.kind,
                task_id=job.task_id,
                accept=self._accept,
                tries=job.tries,
                interrupted=job.interrupted,
            )
        except Exception as error:
            self._end([job.tag], Ended(internal_error=in_pool.final_report(error)))
            return
        headers, envelope["properties"]["delivery_tag"] = envelope["headers"], job.tag
        # Rota's own deadline applies only to the first start.
        for name in ("eta",) if headers.get("retries") else ("eta", "expires"):
            if headers.get(name):
                delivery.hidden[name], headers[name] = headers[name], None
        if job.revoked:
            worker_state.revoked.add(job.task_id)
        deliver(envelope)

    def on_settled(self, tag: str, requeue: bool | None) -> None:
        """Ends a job whose message Celery has acknowledged or rejected without passing it to the pool."""
        if (delivery := self._open.get(tag)) is None or delivery.in_pool:
            return
        end = partial(self._end, [tag], Ended(handled=True, requeue=requeue))
        if requeue is None and self._celery.tasks[delivery.kind].Strategy == DEFAULT_STRATEGY:
            self._call_soon(end)  # Celery acknowledges a revoked task before it sends `task_revoked`.
        else:
            end()

    def _on_decode_error(self, message: Any, error: Exception) -> None:
        """Fails a job whose message Celery is about to acknowledge and drop."""
        self._end([message.delivery_tag], Ended(internal_error=in_pool.final_report(error)))
        self._drop(message, error)

    def stop(self, tag: str) -> None:
        """Interrupts a task, if its pool can. `reports` tells Celery when the job has ended."""
        if (delivery := self._open.get(tag)) is not None:
            delivery.stopped = True
            if delivery.request is not None and delivery.request.worker_pid:
                with suppress(RuntimeError):  # The pool cannot terminate tasks.
                    self._pool.terminate_job(delivery.request.worker_pid, signal.SIGTERM)

    def drop_prefetched(self) -> None:
        """Forgets the jobs that have not reached the pool."""
        for tag, delivery in list(self._open.items()):
            if not delivery.in_pool:
                self._open.pop(tag, None)

    def has_running(self) -> bool:
        """Returns whether a task has started and not ended."""
        return any(one.request and one.request.time_start for one in list(self._open.values()))

    def watch_shutdown(self) -> float:
        """Notifies the sidecar once a signal has begun a shutdown. Returns the seconds until the next call."""
        flags = worker_state.should_stop, worker_state.should_terminate  # Each may be the exit status 0.
        if not self._shutting_down and any(flag is not None and flag is not False for flag in flags):
            self._shutting_down = True
            self._link.send(protocol.Signalled())
        return SHUTDOWN_POLL_S

    def _on_revoked(self, request: Any, **_: Any) -> None:
        if delivery := self._open.get(tag := (request.properties or {}).get("delivery_tag", "")):
            delivery.revoked = True
            if not delivery.in_pool:
                self._end([tag], Ended())

    def _submit(self, target: Any, args: Any = None, kwargs: Any = None, **options: Any) -> Any:
        """Stands in for the pool's `apply_async`."""
        request = getattr(options.get("accept_callback"), "__self__", None)
        if _is_trace(args) and options.get("callback"):
            dicts, single = [args[2]], args[2]
        elif getattr(target, "__name__", None) == "apply_batches_task":  # Of celery-batches.
            dicts, single = [one.request_dict for one in args[1][0]], None
        else:
            return self._apply(target, args, kwargs, **options)
        tags = [one["properties"]["delivery_tag"] for one in dicts]
        for tag, one in zip(tags, dicts, strict=True):
            delivery = self._open.setdefault(tag, _Delivery(one["task"]))
            delivery.in_pool, delivery.request = True, request
            one.update(delivery.hidden)
        target = partial(target, **kwargs) if kwargs else target
        limits = [options.get("timeout") or self._limits[0], options.get("soft_timeout") or self._limits[1]]
        wait_s = min((max(START_WAIT_S_MIN, START_WAIT_SHARE * float(one)) for one in limits if one), default=None)
        callbacks: dict[str, Any] = {
            "callback": partial(self._on_return, tags, delivery, options),
            "error_callback": partial(self._on_error, tags, delivery, options),
            "timeout_callback": partial(self._on_timeout, tags, delivery, options),
        }
        if request is not None and not self._pool.uses_semaphore:
            callbacks["accept_callback"] = partial(_on_accepted, request)
        if self._pool.is_green:
            # Other tasks run while a greenlet waits for its start, so that must not count against its time limit.
            wait_s = None
            if limits[0] and self._pool.Timer.__module__ == "celery.concurrency.gevent":
                target = partial(_with_gevent_timeout, limits[0], target)
                callbacks["timeout"] = NEVER_S
                callbacks["timeout_callback"] = lambda *_: self._on_timeout(tags, delivery, options, False, limits[0])
        start = (self._link.address, tags, wait_s)
        return self._apply(in_pool.run, (start, delivery.kind, single, target, args), **options | callbacks)

    def _on_return(self, tags: list[str], delivery: _Delivery, options: Mapping[str, Any], returned: Any) -> None:
        if not isinstance(returned, in_pool.Returned):
            # Its greenlet was killed, or it has exited from its thread. Celery may still be announcing a revocation.
            delivery.revoked |= (
                isinstance(returned, tuple) and getattr(delivery.request, "id", None) in worker_state.revoked
            )
            self._on_error(tags, delivery, options, _info(WorkerLostError("The task was interrupted")))
        elif not returned.ended.started:
            _forget(delivery)
            self._end(tags, returned.ended)
        else:
            try:
                options["callback"](returned.value)
            finally:
                self._end(tags, returned.ended)

    def _on_timeout(
        self, tags: list[str], delivery: _Delivery, options: Mapping[str, Any], soft: bool, timeout: float
    ) -> None:
        tell = options.get("timeout_callback", lambda *_, **__: None)
        if self._pool.is_green:
            self._fail(tags, delivery, TimeLimitExceeded(timeout), partial(tell, soft, timeout))
        else:
            tell(soft=soft, timeout=timeout)  # The prefork pool also reports an error.

    def _on_error(self, tags: list[str], delivery: _Delivery, options: Mapping[str, Any], info: Any) -> None:
        error = getattr(info.exception, "exc", info.exception)
        if delivery.stopped or delivery.revoked or isinstance(error, Terminated):
            _forget(delivery)
            self._end(tags, Ended())
        else:
            self._fail(tags, delivery, error, lambda: options["error_callback"](info))

    def _fail(self, tags: list[str], delivery: _Delivery, error: BaseException, tell: Callable[[], None]) -> None:
        """Ends a run that has timed out or lost its process. If `tell` fails, `reports` tells Celery later."""
        task, request = self._celery.tasks[delivery.kind], delivery.request
        ended = Ended(lost=report_of(error)) if isinstance(error, _LOST) else Ended(error=report_of(error))
        try:
            if request is None or (task.acks_late and _runs_again(task, error)):
                _forget(delivery)
                return
            with outcomes.holding_retry(self._broker, task, request.request_dict) as held:
                tell()
                ended.error = report_of(outcomes.of_state(states.RETRY if held else states.FAILURE, error, held))
        finally:
            self._end(tags, ended)

    def _end(self, tags: Sequence[str], ended: Ended) -> None:
        for tag in tags:
            if (delivery := self._open.pop(tag, None)) is not None:
                self._link.send(msgspec.structs.replace(ended, tag=tag, revoked=delivery.revoked))


def _is_trace(args: Any) -> bool:
    """Recognizes a call of Celery's tracer by its arguments, because monitoring libraries wrap the function."""
    match args:
        case (_, _, {"properties": {"delivery_tag": _}}, *_):
            return True
    return False


def _on_accepted(request: Any, *args: Any) -> None:
    """A task that is terminated here would never call back. The database refuses the start of a revoked one."""
    request._terminate_on_ack = None
    request.on_accepted(*args)


def _with_gevent_timeout(limit_s: float, target: Callable[..., Any], *args: Any) -> Any:
    with sys.modules["gevent"].Timeout(limit_s):
        return target(*args)


def _runs_again(task: Any, error: BaseException) -> bool:
    """Returns whether a task with `acks_late` uses one of Rota's tries, of which Celery learns only the last."""
    if isinstance(error, TimeLimitExceeded):
        return not acks_on_timeout(task)
    return isinstance(error, _LOST) and not retries_crash(task)


def _forget(delivery: _Delivery) -> None:
    """Makes Celery drop a request without storing a state."""
    if delivery.request is not None:
        worker_state.task_ready(delivery.request)


def _info(error: Exception) -> Any:
    try:
        raise error
    except Exception:
        return ExceptionInfo()
