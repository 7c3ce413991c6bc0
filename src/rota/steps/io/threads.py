"""Limits the threads of a run's plain step functions, and waits for those that must stop.

A thread cannot be interrupted. If its try times out or is cancelled, the run starts no step and does not end until the
function has returned. Only a cancelled try lets later steps start before that, because it may be waiting for one of
them. Nothing waits for a read-only step.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable, Collection
from concurrent.futures import Future
from typing import Any, Final

from rota.io.logs.log import get_logger
from rota.steps.io.branches import Branches
from rota.steps.io.call import Call
from rota.steps.io.scheduler import QUIET_ITERATIONS
from rota.steps.io.services import StepServices
from rota.steps.tries import risks_deadline

AT_ONCE: Final = 32
"""How many plain functions of a run start without waiting, which is the most that asyncio's own pool allows."""
AT_ONCE_NEAR_DEADLINE: Final = 1000
"""The same if waiting could make the handler miss a deadline of its own."""
FIRST_CHECK_S: Final = 0.02
"""When that is first checked. The interval doubles, because a check reads all tasks of the handler."""
BLOCKED_S: Final = 2.0
"""If none of them returns for this long, `AT_ONCE` more start, because they may be waiting for a later one."""
CANCELLED_WAIT_S: Final = 120.0
"""The longest time for which later steps wait for a cancelled try."""

log = get_logger("rota.worker")


class ThreadLimit:
    """Lets the plain functions of one run on one event loop start, in order.

    The job's timeout is paused while any of them waits, so that the limit cannot make the job fail.
    """

    def __init__(self, branches: Branches) -> None:
        self._branches = branches
        self._most = AT_ONCE
        self._running = self._returned = 0
        self._check: asyncio.TimerHandle | None = None
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._timer: asyncio.TimerHandle | None = None

    async def acquire(self) -> None:
        """Waits until one more function may start."""
        if self._running < AT_ONCE:
            self._running += 1
            return
        self._waiting.append(admitted := asyncio.get_running_loop().create_future())
        if self._timer is None:
            self._most, self._returned = AT_ONCE, 0
            self._admit(0)
            self._check_later(admitted.get_loop().time(), FIRST_CHECK_S)
        try:
            await admitted
        except asyncio.CancelledError:
            if not admitted.cancelled():
                self.release()
            raise

    def release(self, _ended: object = None) -> None:
        """Records that a function has returned."""
        self._running -= 1
        self._returned += 1
        if self._waiting:
            self._admit(self._most - self._running)

    def _check_later(self, since: float, delay_s: float) -> None:
        if self._check is not None:
            self._check.cancel()
        self._check = asyncio.get_running_loop().call_later(delay_s, self._check_deadline, since)

    def _check_deadline(self, since: float) -> None:
        if not self._waiting:
            return
        now = asyncio.get_running_loop().time()
        left_s = self._branches.scheduler.deadline_in_s(now)
        if risks_deadline(left_s, waited_s=now - since, waiting=len(self._waiting), returned=self._returned):
            self._most = AT_ONCE_NEAR_DEADLINE
            self._admit(self._most - self._running)
        else:
            self._check_later(since, now - since)

    def _admit(self, count: int) -> None:
        if self._timer is not None:
            self._timer.cancel()
        while count > 0 and self._waiting:
            if not (admitted := self._waiting.popleft()).done():
                admitted.set_result(None)
                self._running, count = self._running + 1, count - 1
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
        return self._limits.get(loop) or self._limits.setdefault(loop, ThreadLimit(self._branches))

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


def start_watched(
    start: Callable[[Callable[[], Any]], asyncio.Future[Any]], function: Callable[[], Any]
) -> tuple[asyncio.Future[Any], Future[None]]:
    """Passes a function to a pool. Returns the pool's future, and one that a cancellation cannot end early."""
    ended = Future[None]()

    def watched() -> Any:
        if not ended.set_running_or_notify_cancel():
            return None
        try:
            return function()
        finally:
            ended.set_result(None)

    future = start(watched)
    # The pool may never call the function.
    future.add_done_callback(lambda _: ended.cancel())
    return future, ended
