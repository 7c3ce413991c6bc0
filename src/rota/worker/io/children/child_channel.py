"""The calls that a child process makes to its worker, for commands and steps."""

import itertools
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from rota.io.machine_waits import Listeners
from rota.worker.children.child_calls import ExecAbandoned, ExecReply, ExecRequest
from rota.worker.children.child_steps import StepReply, StepRequest


class Channel:
    """Numbers requests, and matches the worker's replies to them. `send` passes a request to the worker."""

    def __init__(self, send: Callable[[ExecRequest | ExecAbandoned | StepRequest], None]) -> None:
        self._send = send
        self._numbers = itertools.count(1)
        self._pending: dict[int, tuple[Future[list[Any]], list[Any], Listeners]] = {}

    def call(
        self, request: Callable[[int], ExecRequest | StepRequest], *, listeners: Listeners = ()
    ) -> Future[list[Any]]:
        """Sends `request(number)`, and returns a future for the parts of its reply. Thread-safe.

        The `listeners` learn when an exec call waits for a slot.
        """
        number, future = next(self._numbers), Future[list[Any]]()
        future.set_running_or_notify_cancel()
        self._pending[number] = future, [], listeners
        self._send(request(number))
        return future

    def deliver(self, reply: ExecReply | StepReply) -> None:
        """Passes a reply to its call."""
        if (pending := self._pending.get(reply.number)) is None:
            return
        future, parts, listeners = pending
        if isinstance(reply, ExecReply) and reply.waits is not None:
            for listener in listeners:
                listener.report(future, waits=reply.waits)
            return
        parts.append(reply)
        if not (isinstance(reply, StepReply) and reply.more):
            del self._pending[reply.number]
            future.set_result(parts)

    def abandon(self, future: Future[list[Any]], *, is_overdue: bool) -> None:
        """Asks the worker to cancel the exec call with this future, unless it has been answered."""
        for number, (pending, *_) in self._pending.copy().items():
            if pending is future:
                self._send(ExecAbandoned(number, is_overdue))

    def forget(self) -> None:
        """Drops the unanswered calls of the previous job."""
        self._pending.clear()
