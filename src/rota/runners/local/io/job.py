"""One local job: it waits for admission, holds a session, and runs its ops one at a time.

Its states, timeouts and errors are those of a job at a gateway, so the engine cannot tell them apart.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from typing import Any, Final
from uuid import uuid4

from rota.errors import OpCancelled, OpInFlight, ProtocolError, SessionLost
from rota.io import timeouts
from rota.runners import ops
from rota.runners.agent import events
from rota.runners.agent.io.sessions.executor import ExecutorCommand
from rota.runners.client.responses import JobView, OpAnswer
from rota.runners.messages import Assign, JsonObject, OpError

GRACE_S: Final = 10.0
"""The protocol's time for a session to stop."""


class LocalJob:
    """A job, from its creation until its session's processes are gone.

    Args:
        assign: What a runner would be assigned.
        admitted: Waits for the job's turn, and holds its slot.
        execute: Passes a command to the executor, whose events must reach `on_event`.
    """

    def __init__(
        self, assign: Assign, *, admitted: AbstractAsyncContextManager[None], execute: Callable[[ExecutorCommand], None]
    ) -> None:
        loop = asyncio.get_running_loop()
        self.id: Final = str(uuid4())
        self._assign, self._execute = assign, execute
        self._running: asyncio.Future[None] = loop.create_future()
        self._session_ended: asyncio.Future[None] = loop.create_future()
        # The final state and its reason. They are decided before the session has stopped.
        self._outcome: asyncio.Future[tuple[str, str]] = loop.create_future()
        self._op: asyncio.Future[events.Answer] | None = None
        self._idle: timeouts.Timer | None = None
        self._progress: JsonObject | None = None
        self._outputs = 0
        self.task: Final = loop.create_task(self._run(admitted))

    def view(self) -> JobView:
        """Returns the job as a gateway would. Its session has the same ID, and it costs no credits."""
        state = "Running" if self._running.done() else "Queued"
        if self.task.done():
            state = self._outcome.result()[0] if self._outcome.done() else "Cancelled"
        return JobView(self.id, state, session_id=self.id, progress=self._progress, credits={})

    async def wait(self, wait_s: float, *, until: str) -> None:
        """Waits until the job has `ended`, or is at least `running`."""
        await asyncio.wait(
            [self.task, *([self._running] if until == "running" else [])],
            timeout=wait_s,
            return_when=asyncio.FIRST_COMPLETED,
        )

    def next_output(self) -> int:
        """Returns a number that no other output of the job has."""
        self._outputs += 1
        return self._outputs - 1

    def end(self, state: str, reason: str) -> None:
        """Starts to end the job with a final state, unless it is already ending."""
        if not self._outcome.done():
            self._outcome.set_result((state, reason))
            if not self._running.done():
                self.task.cancel()

    async def op(self, op_id: str, op: str, args: Mapping[str, Any], timeout_s: int) -> OpAnswer:
        """Runs an op; see `GatewayClient.op`. If the caller is cancelled, the op continues."""
        if self._outcome.done():
            raise self._lost()
        if self._op is not None:
            raise OpInFlight("The session is already running an op. Wait for it, or cancel the session.")
        try:
            parsed = ops.args_of(self._assign.job_type, op, dict(args))
        except ProtocolError as error:
            return OpAnswer(False, error=OpError(code=error.code, message=str(error), retryable=False))
        if op == "close":
            self.end("Succeeded", "closed")
            await asyncio.wait([self.task])
            return OpAnswer(True, {})
        self._op = answered = asyncio.get_running_loop().create_future()
        self._restart_idle_timer()
        self._execute(
            events.RunOp(self.id, self._assign.lease_epoch, self._assign.job_type, op_id, op, parsed, float(timeout_s))
        )
        awaited: list[asyncio.Future[Any]] = [answered, self._outcome]
        await asyncio.wait(awaited, return_when=asyncio.FIRST_COMPLETED)
        if answered.done():
            return OpAnswer(answered.result().error is None, answered.result().result, answered.result().error)
        if self._outcome.result()[0] == "Cancelled":
            raise OpCancelled("The session was cancelled while this op ran.")
        raise self._lost()

    def on_event(self, event: events.Event) -> None:
        """Handles an event of the executor about this job's session."""
        match event:
            case events.OpProgressed():
                self._progress = {
                    "opId": event.op_id,
                    "stage": event.stage,
                    "percent": event.percent,
                    "detail": event.detail,
                    "outputTail": event.output_tail and ops.plain(event.output_tail),
                }
            case events.OpEnded() if self._op is not None and not self._outcome.done():
                answered, self._op = self._op, None
                answered.set_result(event.answer)
                self._restart_idle_timer()
            case events.SessionFailed():
                self.end("Failed", f"{event.code}: {event.message}")
            case events.SessionEnded():
                self._session_ended.set_result(None)
            case _:
                pass

    async def _run(self, admitted: AbstractAsyncContextManager[None]) -> None:
        async with admitted:
            self._running.set_result(None)
            self._execute(events.OpenSession(self.id, self._assign))
            self._restart_idle_timer()
            try:
                await asyncio.wait([self._outcome], timeout=self._assign.timeout_sec)
                self.end("Expired", "session_timeout")
            finally:
                # The task is cancelled if the event loop shuts down with the session open.
                self.end("Cancelled", "the program has stopped")
                self._restart_idle_timer()
                self._execute(events.EndSession(self.id, self._assign.lease_epoch, GRACE_S, self._outcome.result()[1]))
            await asyncio.wait([self._session_ended])

    def _restart_idle_timer(self) -> None:
        if self._idle is not None:
            self._idle.cancel()
        if self._op is None and not self._outcome.done():
            self._idle = timeouts.Timer(
                self._assign.limits.idle_timeout_sec, lambda: self.end("Expired", "session_idle")
            )

    def _lost(self) -> SessionLost:
        reason = self._outcome.result()[1]
        return SessionLost(f"The session is lost: {reason}. Open a new one.", reason=reason)
