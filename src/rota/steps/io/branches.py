"""Tracks the step calls that a run has in progress, and suspends the run when none of them can continue.

A handler may call steps from several tasks or threads, its branches. A call that must wait does not end the run at
once, because that would interrupt the steps of the other branches. The run is suspended when no step is in progress and
none has started or ended for a moment. While the other branches run steps, a sleep, wait or join asks the store again.

A suspension that is noticed in another task than the handler's cancels the handler's task. An exception from that other
task would look like its outcome to `asyncio.wait`, or to `asyncio.gather` with `return_exceptions`.
"""

import asyncio
import inspect
import math
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Final

from rota.errors import LeaseLost, StepError
from rota.interfaces.suspension import SUSPENDING
from rota.io.logs.log import get_logger
from rota.queue.failures import Failure
from rota.queue.outcomes import HandlerOutcome, Yielded
from rota.queue.steps import Rejected, Step, StepState, StepType
from rota.steps.io.services import StepServices
from rota.steps.replay import RECHECK_S, Replay, check_type
from rota.steps.suspension import Suspended, Suspension

PAUSE_S: Final = 0.005
QUIET_PAUSES: Final = 10
"""For how many pauses the branches must be idle. Counting pauses gives them time even on a busy event loop."""
BUSY_PAUSE_S: Final = 0.05
"""How often a waiting call checks whether the steps of the other branches have ended."""
CONNECTION_PAUSE_S: Final = 0.2
"""The pause while a branch waits for `ctx.connection`, which it may need for its next step."""

log = get_logger("rota.worker")


class Branches:
    """The step calls of one run, from their creation to the end of the handler.

    Attributes:
        unstarted: The calls of an async handler that have not been awaited yet, by name.
        threads: The steps whose plain functions are running for an async handler, each with what waits for it.
    """

    def __init__(self, services: StepServices) -> None:
        self.unstarted: dict[str, Coroutine[Any, Any, Any]] = {}
        self.threads: dict[str, asyncio.Future[Any]] = {}
        self._services = services
        self._active: dict[str, asyncio.Task[Any] | None] = {}
        self._calling: set[str] = set()
        """Those of the active calls that have a function."""
        self._waiting: set[asyncio.Task[Any]] = set()
        self._locks: dict[asyncio.AbstractEventLoop, asyncio.Lock] = {}
        self._task = services.handler_task()
        self._thread = services.handler_thread()
        self._changes = 0
        self._branch_tasks: set[asyncio.Task[Any] | None] = set()
        """The tasks other than the handler's that have called a step. None stands for any threads."""
        self._suspension: Suspension | None = None
        self._cancellations = 0
        """How often the handler's task had been cancelled before the suspension."""
        self._has_cancelled = False
        self._stopped = False
        self._handler_ended = False
        self._run_ended = False

    def lock(self) -> asyncio.Lock:
        """Returns the run's lock on the running event loop."""
        return self._locks.setdefault(asyncio.get_running_loop(), asyncio.Lock())

    def enter(self, name: str, *, blocking: bool, has_function: bool = False) -> None:
        """Records that a call has started, or raises the exception that ends its branch if the run is over."""
        task = None
        if blocking:
            is_branch = threading.get_ident() != self._thread
        else:
            self.unstarted.pop(name, None)
            task = asyncio.current_task()
            is_branch = task is not self._task
        if self._suspension is not None:
            raise self._interruption(self._suspension, task)
        if self._run_ended or (self._handler_ended and is_branch):
            if blocking:
                raise LeaseLost(f"Step {name!r} cannot start, because the handler of its job has ended.")
            raise asyncio.CancelledError
        if is_branch:
            self._branch_tasks.add(task)
        self._active[name] = task
        if has_function:
            self._calling.add(name)

    def check_not_suspended(self) -> None:
        """Raises `Suspended` again if the handler has caught it."""
        if self._suspension is not None:
            raise Suspended(self._suspension)

    def leave(self, name: str) -> None:
        """Records that a call has ended or waits."""
        self._active.pop(name, None)
        self._calling.discard(name)
        self._changes += 1

    def must_stop(self, name: str) -> LeaseLost:
        """Returns the error for a step that was not recorded because the job must stop."""
        self._stopped = True
        return LeaseLost(
            f"Job {self._services.job.id} must stop at step {name!r}: it has lost its lease or was cancelled."
        )

    def accepted(self, name: str, called: StepType, written: Step | Rejected) -> Step:
        """Returns the step that a write has stored, or raises why the store has rejected it."""
        if isinstance(written, Rejected):
            if written.reason is None:
                raise self.must_stop(name)
            raise StepError(f"Step {name!r} cannot be stored: {written.reason.rstrip('.')}.")
        check_type(written, called)
        if written.state is not StepState.WAITING or called is StepType.STEP:
            # A call that keeps waiting must not hide a stalled step.
            self._services.progressed()
        return written

    async def suspend(
        self,
        replay: Replay,
        name: str,
        failed: tuple[str, Failure] | None = None,
        *,
        blocking: bool,
        recheck_in_s: float = math.inf,
    ) -> None:
        """Waits for the other branches, and ends the run. The call must have left.

        It returns only if another branch is running a step after `recheck_in_s`. The call must then enter again.
        """
        replay.wait_at(name, failed)
        task = None if blocking else asyncio.current_task()
        clock = time.monotonic if task is None else task.get_loop().time
        recheck_at = clock() + recheck_in_s

        def is_due() -> bool:
            return bool(self._calling) and clock() >= recheck_at

        try:
            if task is None:
                for pause_s in self._pauses() if self._has_branches() else ():
                    time.sleep(pause_s)  # noqa: ASYNC251 - a blocking call has no event loop
                    if is_due():
                        return
            elif not await self._wait_for_branches(task, is_due):
                return
        except BaseException:
            replay.stop_waiting(name)
            raise
        if self._suspension is None:
            self._suspension = replay.suspension()
            if self._task is not None:
                self._cancellations = self._task.cancelling()
                self._has_cancelled = task is not None and task is not self._task and self._task.cancel(SUSPENDING)
        raise self._interruption(self._suspension, task)

    async def _wait_for_branches(self, task: asyncio.Task[Any], is_due: Callable[[], bool]) -> bool:
        """Returns True when the run can be suspended, or False as soon as `is_due`."""
        if self._handler_ended and task is not self._task:
            raise asyncio.CancelledError
        self._waiting.add(task)
        try:
            # This starts the tasks that the handler has just created.
            await asyncio.sleep(0)
            if task is self._task and not self._has_branches():
                return True
            # One call watches for all of them, because there may be thousands.
            lock = self.lock()
            while lock.locked() and self._suspension is None:
                await asyncio.sleep(RECHECK_S / 4)
                if is_due():
                    return False
            async with lock:
                for pause_s in self._pauses():
                    await asyncio.sleep(pause_s)
                    if is_due():
                        return False
            return True
        finally:
            self._waiting.discard(task)

    def _has_branches(self) -> bool:
        return any(task is None or not task.done() for task in list(self._branch_tasks))

    def _pauses(self) -> Iterator[float]:
        """Yields the seconds to pause, until the run can be suspended."""
        quiet, seen = 0, self._changes
        while self._suspension is None and quiet < QUIET_PAUSES:
            yield (
                BUSY_PAUSE_S if self._active else CONNECTION_PAUSE_S if self._services.awaits_connection() else PAUSE_S
            )
            quiet, seen = 0 if self._active or seen != self._changes else quiet + 1, self._changes

    def _interruption(self, suspension: Suspension, task: asyncio.Task[Any] | None) -> BaseException:
        if task is None or self._task is None or task is self._task:
            return Suspended(suspension)
        return asyncio.CancelledError(SUSPENDING)

    async def end(self, returned: Any, error: BaseException | None, *, last: bool = True) -> Any:
        """Ends the branches that an async handler has left behind, and then does what `conclude` does.

        Their steps in progress finish and are recorded, unless the job must stop.
        """
        if self.unstarted and error is None:
            # This starts the tasks that the handler has created last.
            try:
                await asyncio.sleep(0)
            except asyncio.CancelledError as cancellation:
                error = cancellation
        self._handler_ended = True
        stopped = not isinstance(error, Exception | Suspended | Yielded | BaseExceptionGroup | None)
        if self._suspension is not None and self._task is not None:
            if self._has_cancelled:
                self._has_cancelled = False
                self._task.uncancel()
            stopped = stopped and self._task.cancelling() > self._cancellations
        for task in list(self._waiting):
            task.cancel()
        if stopped or self._services.must_stop():
            self._cancel_steps()
        try:
            while self._active or self._waiting or self.threads:  # noqa: ASYNC110 - rare, and threads leave too
                await asyncio.sleep(PAUSE_S)
        except asyncio.CancelledError:
            self._cancel_steps()
            raise
        if stopped:
            self._suspension = None
        return self.conclude(returned, error, last=last)

    def _cancel_steps(self) -> None:
        for task in list(self._active.values()):
            if task is not None and not task.cancelling():
                task.cancel()

    def conclude(self, returned: Any, error: BaseException | None, *, last: bool = True) -> Any:
        """Returns or raises what the handler did, unless that would hide a suspension or a step that did not run.

        Args:
            returned: The handler's return value.
            error: Its exception, if it raised one.
            last: False if middleware follows, which may call more steps.
        """
        self._run_ended = last
        forgotten = [name for name, call in self.unstarted.items() if inspect.getcoroutinestate(call) == "CORO_CREATED"]
        for name in forgotten if error is None else ():
            # The error below replaces Python's warning.
            self.unstarted.pop(name).close()
        if self._suspension is not None and not isinstance(error, KeyboardInterrupt):
            if isinstance(error, Suspended):
                raise error
            if isinstance(error, Exception) and not isinstance(error, HandlerOutcome):
                job = self._services.job
                log.warning("error of a suspended handler ignored", job_id=str(job.id), kind=job.kind, exc_info=error)
            raise Suspended(self._suspension)
        if error is not None:
            raise error
        if isinstance(returned, HandlerOutcome):
            return returned
        if self._stopped:
            raise LeaseLost(f"Job {self._services.job.id} had to stop before all of its steps had run.")
        for name in forgotten:
            raise StepError(f"Step {name!r} was never awaited, so it did not run. Add `await` in an async handler.")
        return returned
