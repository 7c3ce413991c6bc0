"""Limits the threads of a run's plain step functions, and waits for those that must stop.

A thread cannot be interrupted. If its try times out or is cancelled, the run starts no step and does not end until the
function has returned. Only a cancelled try lets later steps start before that, because it may be waiting for one of
them. Nothing waits for a read-only step.
"""

import asyncio
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Collection
from concurrent.futures import Future
from functools import partial
from typing import Any, Final
from weakref import WeakSet

from rota.io.logs.log import get_logger
from rota.steps.io.branches import Branches
from rota.steps.io.call import Call
from rota.steps.io.scheduler import QUIET_ITERATIONS
from rota.steps.io.services import StepServices
from rota.steps.tries import threads_needed

AT_ONCE: Final = 32
"""How many plain functions of a run start without waiting, which is the most that asyncio's own pool allows."""
AT_ONCE_NEAR_DEADLINE: Final = 1000
"""The most that run at once to meet a timeout which would cancel them."""
FIRST_CHECK_S: Final = 0.02
"""When that is first checked. The interval grows, because a check reads all tasks of the handler."""
CHECKS_PER_DEADLINE: Final = 20
"""The fewest checks before such a timeout."""
BLOCKED_S: Final = 2.0
"""If none of them returns for this long, `AT_ONCE` more start, because they may be waiting for a later one."""
CANCELLED_WAIT_S: Final = 120.0
"""The longest time for which later steps wait for a cancelled try."""
_THREAD: Final = threading.local()

Start = Callable[[Callable[[], Any]], asyncio.Future[Any]]

log = get_logger("rota.worker")


class ThreadLimit:
    """Lets the plain functions of one run on one event loop start, in order.

    The default limit must not make a job fail, so it can rise, and the job's timeout is paused while a function waits.
    Neither applies to a `fixed` limit, under which only that timeout ends a job whose functions hang.
    """

    def __init__(self, branches: Branches, fixed: int | None) -> None:
        self._branches = branches
        self._is_fixed = fixed is not None
        self._most = self._usual = fixed or AT_ONCE
        self._running: dict[asyncio.Future[None], float] = {}
        """When each function was admitted, oldest first."""
        self._returned, self._returned_s = 0, 0.0
        """How many have returned since the waiting began, and their total duration."""
        self._callers: WeakSet[Any] = WeakSet()
        self._check: asyncio.TimerHandle | None = None
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._timer: asyncio.TimerHandle | None = None

    async def acquire(self) -> Callable[..., None]:
        """Waits until one more function may start. Call the result when that function has returned."""
        admitted = asyncio.get_running_loop().create_future()
        release = partial(self._release, admitted)
        if caller := asyncio.current_task():  # There is none under nest_asyncio.
            self._callers.add(caller)
        if len(self._running) < self._usual:
            self._running[admitted] = time.monotonic()
            return release
        self._waiting.append(admitted)
        if self._timer is None and not self._is_fixed:
            self._most, self._returned, self._returned_s = AT_ONCE, 0, 0.0
            self._admit(0)
            self._check_later(time.monotonic(), FIRST_CHECK_S)
        try:
            await admitted
        except asyncio.CancelledError:
            if not admitted.cancelled():
                release()
            raise
        return release

    def _release(self, admitted: asyncio.Future[None], _ended: object = None) -> None:
        self._returned += 1
        self._returned_s += time.monotonic() - self._running.pop(admitted)
        if self._waiting:
            self._admit(self._most - len(self._running))

    def _check_later(self, since: float, delay_s: float) -> None:
        if self._check is not None:
            self._check.cancel()
        self._check = asyncio.get_running_loop().call_later(delay_s, self._check_deadline, since)

    def _check_deadline(self, since: float) -> None:
        if not self._waiting:
            return
        now = time.monotonic()
        left_s = self._branches.scheduler.deadline_in_s(self._callers, asyncio.get_running_loop().time())
        waited_s, running_s = now - since, [now - began for began in self._running.values()]
        # The quick functions return first, so the running ones count too, except for a few stragglers.
        each_s = max(self._returned_s / max(self._returned, 1), running_s[AT_ONCE // 2])
        waiting = sum(not admitted.done() for admitted in self._waiting)
        needed = threads_needed(left_s, waited_s=waited_s, waiting=waiting, running_s=running_s, each_s=each_s)
        self._most = min(max(self._most, needed), AT_ONCE_NEAR_DEADLINE)
        if self._most > len(running_s):
            self._admit(self._most - len(running_s))
        self._check_later(since, max(FIRST_CHECK_S, min(waited_s / 2, (waited_s + left_s) / CHECKS_PER_DEADLINE)))

    def _admit(self, count: int) -> None:
        if self._timer is not None:
            self._timer.cancel()
        while count > 0 and self._waiting:
            if not (admitted := self._waiting.popleft()).done():
                admitted.set_result(None)
                self._running[admitted], count = time.monotonic(), count - 1
        if self._is_fixed:
            return
        if bool(self._waiting) != (self._timer is not None):
            self._branches.clock.hold(paused=bool(self._waiting))
        self._timer = self._waiting[0].get_loop().call_later(BLOCKED_S, self._admit, AT_ONCE) if self._waiting else None


class StepThreads:
    """The threads of the steps of one run.

    Attributes:
        is_used: Whether a step of a coroutine has started a thread.
    """

    def __init__(self, services: StepServices, branches: Branches) -> None:
        self.is_used = False
        self._busy: dict[Future[None], Call] = {}
        """The running functions that the run must wait for, each with its call."""
        self._cancellable: set[Future[None]] = set()
        """The running functions that the handler has had a chance to cancel."""
        self._passed: set[Future[None]] = set()
        """The cancelled functions for which later steps have stopped waiting."""
        self._services = services
        self._branches = branches
        self._limits: dict[asyncio.AbstractEventLoop, ThreadLimit] = {}

    def limit(self) -> ThreadLimit:
        """Returns the limit of the running event loop."""
        loop = asyncio.get_running_loop()
        if loop not in self._limits:
            self._limits[loop] = ThreadLimit(self._branches, self._services.step_threads)
        return self._limits[loop]

    def started(self, ended: Future[None], loop: asyncio.AbstractEventLoop) -> None:
        """Records that a step has passed a function to a thread."""
        self.is_used = True
        loop.call_soon(self._note_cancellable, ended)

    def _note_cancellable(self, ended: Future[None]) -> None:
        self._cancellable.add(ended)
        ended.add_done_callback(self._cancellable.discard)

    def add(self, ended: Future[None], call: Call) -> None:
        """Keeps the run from ending before a function has returned, even if the call's event loop closes."""
        self._busy[ended] = call
        self._branches.threads.add(ended)
        ended.add_done_callback(self._remove)

    def _remove(self, ended: Future[None]) -> None:
        self._busy.pop(ended, None)
        self._branches.threads.discard(ended)

    def begin_wait(self, call: Call, reason: str) -> None:
        """Logs that the job waits for the thread of a step, and keeps its next run from overtaking that thread."""
        if not self._services.must_stop():
            job = self._services.job
            log.warning(
                "job waits for a step to stop", job_id=str(job.id), kind=job.kind, step=call.name, reason=reason
            )
            for ended in [ended for ended, owner in self._busy.copy().items() if owner is call]:
                self._services.hold_job_until(ended)

    async def wait_for_cancelled(self, *, blocking: bool) -> None:
        """Waits for the functions whose calls the handler has cancelled, even if their tasks have yet to notice."""
        # A cancellation takes some iterations of the event loop to pass through nested tasks.
        for _ in range(QUIET_ITERATIONS if self._cancellable and not blocking else 0):
            await asyncio.sleep(0)
        while cancelled := [
            ended
            for ended, call in self._busy.copy().items()
            if (call.cancellation is not None or call.task_was_cancelled)
            and not ended.done()
            and ended not in self._passed
        ]:
            await self.wait_for_all(cancelled, blocking=blocking, most_s=CANCELLED_WAIT_S)
            for ended in set(cancelled) - self._passed:
                if (call := self._busy.get(ended)) is not None and not ended.done():
                    self._passed.add(ended)
                    job = self._services.job
                    log.warning(
                        "job goes on beside a cancelled step", job_id=str(job.id), kind=job.kind, step=call.name
                    )

    async def wait_for_all(self, ended: Collection[Future[Any]], *, blocking: bool, most_s: float = math.inf) -> None:
        """Waits until the functions of abandoned tries have returned, or for `most_s`."""
        await self._branches.clock.wait_until(lambda: all(map(Future.done, ended)), blocking=blocking, most_s=most_s)


class Abandonment:
    """Shows a function in a pool whether its caller has stopped waiting."""

    _future: asyncio.Future[Any] | None = None

    def start(self, start: Start, function: Callable[[], Any]) -> asyncio.Future[Any]:
        """Passes the function to the pool, and returns the pool's future."""
        self._future = start(partial(self._call, function))
        return self._future

    def is_set(self) -> bool:
        """Returns whether the pool's future has been cancelled."""
        return self._future is not None and self._future.done()

    def _call(self, function: Callable[[], Any]) -> Any:
        _THREAD.abandonment = self
        try:
            return function()
        finally:
            _THREAD.abandonment = None


def start_watched(start: Start, function: Callable[[], Any]) -> tuple[asyncio.Future[Any], Future[None]]:
    """Passes a function to a pool. Returns the pool's future, and one that a cancellation cannot end early."""
    ended = Future[None]()

    def watched() -> Any:
        if not ended.set_running_or_notify_cancel():
            return None
        try:
            return function()
        finally:
            ended.set_result(None)

    future = Abandonment().start(start, watched)
    # The pool may never call the function.
    future.add_done_callback(lambda _: ended.cancel())
    return future, ended


def abandonment() -> Abandonment | None:
    """Returns the `Abandonment` that has started the calling function, if any."""
    return getattr(_THREAD, "abandonment", None)
