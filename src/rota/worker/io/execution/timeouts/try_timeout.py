"""Interrupts a handler at its time limit. Workers, child processes and `rota.testing` share this code.

A coroutine is cancelled, and is never resumed after the grace period. Blocking code in a main thread gets `JobTimeout`
from a signal handler. Either way, the call then raises `JobTimeout`, whatever the handler does with the interruption.
The worker kills a child process that has not reported this by the end of the grace period.
"""

import asyncio
import threading
import types
from collections.abc import Awaitable, Callable, Generator
from contextlib import AbstractContextManager, nullcontext, suppress
from enum import Enum, auto
from math import inf
from typing import Any, Final

from rota.errors import LeaseLost
from rota.io.clock import lease_clock
from rota.io.logs.records import traceback_of
from rota.io.machine_waits import LAPSE_S
from rota.io.native import alarm
from rota.queue.outcomes import Fail, Retry
from rota.worker.completions.time_limit import ABANDONED, NOT_INTERRUPTED, TimeLimit
from rota.worker.completions.tracebacks import application_frames

ALARM_REPEAT_S: Final = 0.1
"""When the signal is repeated. It has no effect if it arrives just before the handler's call or a system call."""

Ended = tuple[Any, BaseException | None]
"""A handler's return value and its exception."""


class Pause(Enum):
    """Why a timeout is paused. It continues once no reason is left."""

    IDLE = auto()
    """The run waits at a step call."""
    THREADS = auto()
    """It waits for the threads of its steps."""
    MACHINE = auto()
    """One of its calls waits for an exec server or a runner. This pause lapses unless it is repeated."""
    RESOURCE = auto()
    """It waits for a resource to load."""


class TryTimeout:
    """The timeout of one try.

    Args:
        cpu_wait_s: Returns how long the try has waited for a CPU, which does not count.

    Attributes:
        limit: The time limit and the grace period.
        exceeded: Whether the try has timed out. Once the handler has ended, this is final.
        awaited: The task or compound future that an async handler awaits, and that this waits for on its behalf.
    """

    def __init__(
        self,
        limit: TimeLimit,
        *,
        clock: Callable[[], float] = lease_clock,
        cpu_wait_s: Callable[[], float] = lambda: 0.0,
    ) -> None:
        self.limit = limit
        self.exceeded = False
        self.awaited: asyncio.Future[Any] | None = None
        self._paused_at: float | None = None
        self._pauses: set[Pause] = set()
        self._lapses_at = inf
        self._lock = threading.RLock()
        self._was_paused = False
        self._clock = clock
        self._cpu_wait_s = cpu_wait_s
        self._ends_at = inf
        self._in_handler = False
        self._interruption: BaseException | None = None
        self._timers: _Timers | None = None

    @property
    def left_s(self) -> float:
        """The seconds until the limit. It is infinite before `start`, and negative after the limit."""
        if self._paused_at is not None and self._clock() >= self._lapses_at:
            self.resume(Pause.MACHINE)
        if (paused_at := self._paused_at) is not None:
            # The timers ask again after this time.
            return max(ALARM_REPEAT_S, self._ends_at + self._cpu_wait_s() - paused_at)
        return self._ends_at + self._cpu_wait_s() - self._clock()

    @property
    def expired(self) -> bool:
        """Whether the limit has passed."""
        return self.exceeded or self.left_s <= 0

    def start(self) -> None:
        """Starts the clock. `call` and `wait` do this themselves."""
        self._ends_at = self._clock() + self.limit.timeout_s

    def extend(self, seconds: float) -> None:
        """Moves the limit, unless the try has already been interrupted."""
        if not self.exceeded:
            self._ends_at += seconds

    def pause(self, reason: Pause = Pause.IDLE) -> None:
        """Stops the clock, unless the limit has passed. Idempotent."""
        with self._lock:
            if self.expired:
                return
            if reason is Pause.MACHINE:
                self._lapses_at = self._clock() + LAPSE_S
            self._pauses.add(reason)
            if self._paused_at is None:
                self._was_paused, self._paused_at = True, self._clock()

    def resume(self, reason: Pause = Pause.IDLE, *, restart: bool = False) -> None:
        """Ends one reason for a pause, if it applies. With `restart`, the try has its whole time again."""
        with self._lock:
            paused_at = self._paused_at
            if paused_at is None or reason not in self._pauses:
                return
            self._pauses.discard(reason)
            if restart:
                self._ends_at = paused_at + self.limit.timeout_s - self._cpu_wait_s()
            if not self._pauses:
                self._ends_at, self._paused_at = self._clock() + self._ends_at - paused_at, None

    def hold(self, reason: Pause, paused: bool) -> None:
        """Calls `pause` or `resume`."""
        if paused:
            self.pause(reason)
        else:
            self.resume(reason)

    def interrupt_blocking(self, *, in_shared_code: bool) -> None:
        """Raises an exception in a coroutine that is blocking past the limit. Call it from a signal handler.

        Raises:
            JobTimeout: The first time, unless the coroutine is in code that it shares with other jobs.
            CancelledError: Each time after the grace period. `except Exception` does not catch it.
        """
        if self.left_s <= -self.limit.grace_s:
            self.exceeded = True
            cancellation = asyncio.CancelledError()
            self._interruption = self._interruption or cancellation
            raise cancellation
        if not in_shared_code:
            self._raise_once()

    def call(self, function: Callable[..., Any], *args: Any) -> Any:
        """Calls a plain handler, and returns its return value. Only in the main thread can it be interrupted.

        Raises:
            JobTimeout: The handler exceeded the limit. Its own exceptions also propagate.
        """
        self.start()
        ended: Ended
        with self._alarm():
            try:
                try:
                    self._in_handler = True
                    ended = function(*args), None
                finally:
                    self._in_handler = False
            except BaseException as error:
                ended = None, error
        self.exceeded = self.expired
        return self._conclude(*ended)

    async def wait(self, start: Callable[[], Awaitable[Any]], *, owns_thread: bool = False) -> Any:
        """Runs an async handler in the current task, and returns its return value.

        If the try has timed out, the task must not run another job: what the handler left behind may still cancel it.

        Args:
            start: Returns the handler's coroutine.
            owns_thread: Whether no other job uses this thread, so that a signal may interrupt blocking code.

        Raises:
            JobTimeout: The handler exceeded the limit. Its own exceptions also propagate.
        """
        self.start()
        ended: Ended
        try:
            with self._alarm() if owns_thread else nullcontext():
                coroutine: Any = start()
                ended = await self._steps(coroutine), None
        except GeneratorExit:
            raise
        except BaseException as error:
            ended = None, error
        finally:
            self.exceeded = self.expired
            cancelled_by_caller = self._timers is not None and self._timers.stop()
        if self._timers is None or not self._timers.abandoned:
            was_cancelled = self._timers is not None and self._timers.has_cancelled
            return self._conclude(*ended, detail="" if owns_thread or was_cancelled else NOT_INTERRUPTED)
        with suppress(Exception, asyncio.CancelledError):
            # This runs the remaining `finally` blocks, each up to its first `await`.
            coroutine.close()
        if cancelled_by_caller:
            raise asyncio.CancelledError
        raise self.limit.error(ABANDONED).with_traceback(self._interrupted_at())

    @types.coroutine
    def _steps(self, coroutine: Any) -> Generator[Any, Any, Any]:
        """Steps the handler's coroutine until it ends or is abandoned."""
        thrown: BaseException | None = None
        while self._timers is None or not self._timers.abandoned:
            try:
                self._in_handler = True
                awaited = coroutine.send(None) if thrown is None else coroutine.throw(thrown)
            except StopIteration as end:
                return end.value
            finally:
                self._in_handler = False
            if self._timers is None:
                self._timers = _Timers(self)
            try:
                # A plain future always accepts a cancellation.
                is_plain = type(awaited) is asyncio.Future or not asyncio.isfuture(awaited)
                self.awaited = None if is_plain else awaited
                thrown = (yield awaited) if is_plain else (yield from self._timers.wait_for(awaited))
            except BaseException as error:
                entry = traceback_of(error)
                thrown = BaseException.with_traceback(error, entry and entry.tb_next)
            if self.exceeded and self._interruption is None:
                self._interruption = thrown
        return None

    def _on_alarm(self, set_timer: Callable[..., object], _number: int, _frame: types.FrameType | None) -> None:
        if self._in_handler and (self._cpu_wait_s() or self._was_paused) and not self.expired:
            set_timer(max(self.left_s, alarm.DELAY_S_MIN), ALARM_REPEAT_S)
        elif self.exceeded or self._in_handler:
            set_timer(0)
            self._raise_once()

    def _raise_once(self) -> None:
        if not self.exceeded:
            self.exceeded = True
            self._interruption = self.limit.error()
            raise self._interruption

    def _alarm(self) -> AbstractContextManager[None]:
        """Sets the process's timer for the limit. A signal can interrupt only the main thread."""
        if threading.current_thread() is not threading.main_thread():
            return nullcontext()
        return alarm.ringing(self._on_alarm, after_s=self.limit.timeout_s, repeat_s=ALARM_REPEAT_S)

    def _interrupted_at(self) -> types.TracebackType | None:
        return None if self._interruption is None else application_frames(self._interruption)

    def _conclude(self, returned: Any, error: BaseException | None, *, detail: str = "") -> Any:
        """Returns or raises what the handler did, unless it was late. A failure of the handler's own choice stands."""
        if self.exceeded and not isinstance(returned if error is None else error, Fail | Retry):
            # After the limit, `ctx.progress` raises LeaseLost.
            interrupted = self._interruption is not None or isinstance(error, LeaseLost)
            timeout = self.limit.error("" if interrupted else detail)
            where = self._interrupted_at() or (None if error is None else application_frames(error))
            cause = error if isinstance(error, Exception) and error is not self._interruption else None
            raise timeout.with_traceback(where) from cause
        if error is not None:
            raise error
        return returned


class _Timers:
    """Cancels the current task at a try's limit, and wakes it once more when the grace period is over.

    Attributes:
        abandoned: Whether the grace period is over.
    """

    def __init__(self, timeout: TryTimeout) -> None:
        task = asyncio.current_task()
        assert task is not None, "a coroutine runs in a task"
        self.abandoned = False
        self._timeout, self._task = timeout, task
        self._cancellations = 0
        self._timer = task.get_loop().call_later(timeout.left_s, self._interrupt)

    @property
    def has_cancelled(self) -> bool:
        """Whether the task was cancelled at the limit, which shows that the event loop was running."""
        return self._cancellations > 0

    def stop(self) -> bool:
        """Withdraws the timer and its cancellations. Returns whether the task was also cancelled by someone else."""
        self._timer.cancel()
        for _ in range(self._cancellations):
            self._task.uncancel()
        return self._task.cancelling() > 0

    def wait_for(self, awaited: asyncio.Future[Any]) -> Generator[Any, None, asyncio.CancelledError | None]:
        """Waits until another task is done or the handler is abandoned. Returns a cancellation that is left to raise.

        Awaiting that task directly would pass each cancellation on, and never return if it ignores them.
        """
        while not awaited.done() and not self.abandoned:
            try:
                yield from asyncio.wait([awaited]).__await__()
            except asyncio.CancelledError as error:
                if not awaited.cancel(*error.args[:1]):
                    return error.with_traceback(None)
        # A future raises its own error when the handler resumes, but only a thrown one shows where it was waiting.
        return asyncio.CancelledError() if awaited.cancelled() and self._timeout.exceeded else None

    def _interrupt(self) -> None:
        timeout, loop = self._timeout, self._task.get_loop()
        if not timeout.expired:
            self._timer = loop.call_later(timeout.left_s, self._interrupt)
            return
        self._timer = loop.call_later(timeout.limit.grace_s, self._abandon)
        # After the signal, a second interruption would cut the handler's cleanup short.
        if not timeout.exceeded:
            timeout.exceeded = True
            self._cancel()

    def _abandon(self) -> None:
        self.abandoned = True
        self._cancel()

    def _cancel(self) -> None:
        self._cancellations += 1
        self._task.cancel()
