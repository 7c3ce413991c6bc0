"""Delivers the cancellation of a job to its step calls, for a handler with `compensate=True`.

Such a job is not stopped. Each call asks the store for a request before it starts or continues, and stores the request
as its outcome, so that every replay raises it there. The calls that the handler makes after it has received the error
are its compensation, and run as usual.
"""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable
from types import FrameType
from typing import Final

from rota.queue.steps import Interrupt, Step, StepState, StepType
from rota.steps.io.branches import Branches
from rota.steps.io.call import Call
from rota.steps.io.job_clock import PAUSE_S
from rota.steps.io.services import StepServices
from rota.steps.replay import Replay

_HOSTS: Final = ("asyncio.base_events", "rota.worker.io.execution.host", "rota.worker.io.execution.job_run")
"""The modules that call a handler. An exception that is being handled beyond them is not the handler's."""


class _Interrupted(Exception):
    """Ends the wait of a call, whose step has been stored as cancelled."""

    def __init__(self, step: Step) -> None:
        self.step = step


class Compensation:
    """The cancellation of one run's job."""

    def __init__(self, services: StepServices, branches: Branches) -> None:
        self._services = services
        self._branches = branches
        branches.on_wait = self._on_wait
        self._reason: str | None = None
        self._exempt: set[str] = set()
        """The calls that clean up, and so never raise the cancellation."""
        self._after_errors: set[str] = set()
        """Those of them that clean up after another error."""
        self._has_reported_error = False
        self._started: set[str] = set()
        """The calls in progress that have started their function before the request."""
        self._queries = self._answered = 0
        self._locks: dict[asyncio.AbstractEventLoop, asyncio.Lock] = {}

    def add(self, name: str) -> None:
        """Records that the handler makes a call. The caller must be on the handler's stack."""
        if self._branches.cancelled is not None:
            self._exempt.add(name)
        elif _is_handling_error():
            self._exempt.add(name)
            self._after_errors.add(name)

    async def advance(self, call: Call, replay: Replay, advance: Callable[[Call, Replay], Awaitable[Step]]) -> Step:
        """Returns the step of a call once it has ended, by `advance` or because the job is cancelled."""
        has_ended = call.stored is not None and call.stored.state is not StepState.WAITING
        if not has_ended and (step := await self._interrupt(call, replay)) is not None:
            return step
        try:
            return await advance(call, replay)
        except _Interrupted as interrupted:
            return interrupted.step

    async def _on_wait(self, call: Call, replay: Replay, continues: bool) -> None:
        # A request that came after this run's first query makes the job due as soon as it is suspended.
        may_wait = not continues and self._answered and self._reason is None
        if not may_wait and (step := await self._interrupt(call, replay)) is not None:
            raise _Interrupted(step)

    async def _interrupt(self, call: Call, replay: Replay) -> Step | None:
        """Ends a call that is about to start or to continue, and returns its step. Returns None if it may go on."""
        branches, services = self._branches, self._services
        self._started.discard(call.name)
        # If new code has added the call, the handler must first learn which of the later steps have run.
        is_inserted = (
            call.type is StepType.STEP
            and call.stored is None
            and branches.scheduler.is_alone(call)
            and replay.position.has_steps_ahead(call.name, is_branch=False)
        )
        if call.is_timeout or call.name in self._exempt or is_inserted:
            if call.name in self._after_errors and not self._has_reported_error:
                # The store must know that, so that it spares the children of this call.
                await self._query(blocking=call.blocking)
            elif not self._answered:
                # The query also records that the job compensates.
                await self._request(blocking=call.blocking)
            return None
        reason = self._reason = self._reason or replay.cancellation or await self._request(blocking=call.blocking)
        if reason is None:
            if call.type is StepType.STEP:
                self._started.add(call.name)
            return None
        # The error would make a task group cancel the running steps, and leave their effects unrecorded.
        while self._has_running_steps():
            if services.must_stop():
                raise branches.must_stop(call.name)
            if call.type not in (StepType.STEP, StepType.SPAWN):
                # It may be the deadline of a running step. If the job is suspended there, it is due at once.
                return None
            await _pause(blocking=call.blocking)
        # The turn is stored afterwards, because the step may hold a signal that the call has yet to check.
        branches.take_turn(call)
        write = Interrupt(services.job.lease, call.name, call.number, call.type, reason, after_turn=call.after_turn)
        step = branches.accepted(call.name, call.type, await services.write(write, blocking=call.blocking))
        return step if step.state is StepState.CANCELLED else None

    async def _request(self, *, blocking: bool) -> str | None:
        """Returns the reason of the request, if there is one. Concurrent tasks share a query."""
        if blocking:
            await self._query(blocking=True)
            return self._reason
        earlier = self._queries
        async with self._locks.setdefault(asyncio.get_running_loop(), asyncio.Lock()):
            if self._reason is None and self._answered <= earlier:
                await self._query(blocking=False)
        return self._reason

    async def _query(self, *, blocking: bool) -> None:
        number = self._queries = self._queries + 1
        with self._branches.scheduler.lock:
            handles_error = not self._after_errors.isdisjoint(self._branches.scheduler.calls)
        reason = await self._services.compensation_request(handles_error=handles_error, blocking=blocking)
        if reason is not None:
            self._reason = reason or "no reason was given"
        self._has_reported_error = handles_error
        self._answered = number

    def _has_running_steps(self) -> bool:
        scheduler = self._branches.scheduler
        with scheduler.lock:
            return any(name in self._started and name not in scheduler.parked for name in scheduler.calls)


async def _pause(*, blocking: bool) -> None:
    if blocking:
        time.sleep(PAUSE_S)  # noqa: ASYNC251 - a blocking call has no event loop
    else:
        await asyncio.sleep(PAUSE_S)


def _is_handling_error() -> bool:
    """Returns whether the handler is in an `except` or `finally` block, or leaves a `with` block, after an error."""
    error = sys.exception()
    if isinstance(error, ExceptionGroup) and error.__traceback__ is None:
        # `except*` has wrapped a single exception.
        error = error.exceptions[0]
    if not isinstance(error, Exception) or error.__traceback__ is None:
        return False
    frame: FrameType | None = sys._getframe()
    while frame is not None and frame.f_globals.get("__name__") not in _HOSTS:
        if frame is error.__traceback__.tb_frame:
            return True
        frame = frame.f_back
    return False
