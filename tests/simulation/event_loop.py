"""An asyncio event loop whose callbacks are events of a simulation, so that real coroutines run in virtual time."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from tests.simulation.checks import InvariantViolation

SHUTDOWN_ROUNDS_MAX = 1000
CALLBACKS_AT_ONCE_MAX = 10_000
"""Callbacks take no virtual time, so without this limit a busy loop would never end."""
RESOLUTION_S = 1e-6
"""How late a timer fires. With rounding, it could otherwise fire just before its time, again and again."""


class _Timer(asyncio.Handle):
    """Like `asyncio.TimerHandle`, but two timers are never equal."""

    due_at: float

    def when(self) -> float:
        return self.due_at


class SimulatedLoop(asyncio.AbstractEventLoop):
    """Supports tasks, futures and timers, but no I/O or threads.

    Args:
        schedule: Runs an event after a delay, unless the process has exited by then.
        clock: The loop's time.
    """

    def __init__(self, schedule: Callable[[float, Callable[[], None]], None], clock: Callable[[], float]) -> None:
        self._schedule = schedule
        self._clock = clock
        self._handles: dict[asyncio.Handle, None] = {}
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._task_factory = None
        self._last_at, self._callbacks = 0.0, 0

    def time(self) -> float:
        return self._clock()

    def get_debug(self) -> bool:
        return False

    def is_closed(self) -> bool:
        return False

    def call_soon(self, callback, *args, context=None):
        return self._add(0, asyncio.Handle(callback, args, self, context))

    call_soon_threadsafe = call_soon

    def call_at(self, when, callback, *args, context=None):
        return self.call_later(when - self.time(), callback, *args, context=context)

    def call_later(self, delay, callback, *args, context=None):
        timer = _Timer(callback, args, self, context)
        timer.due_at = self.time() + delay
        return self._add(delay + RESOLUTION_S, timer)

    def _add(self, delay: float, handle: asyncio.Handle) -> asyncio.Handle:
        self._handles[handle] = None
        self._schedule(delay, partial(self._run, handle))
        return handle

    def create_future(self):
        return asyncio.Future(loop=self)

    def get_task_factory(self):
        return self._task_factory

    def set_task_factory(self, factory):
        self._task_factory = factory

    def create_task(self, coro, *, name=None, context=None, **_options):
        create = partial(asyncio.Task, loop=self) if self._task_factory is None else partial(self._task_factory, self)
        task = create(coro, name=name, context=context)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def call_exception_handler(self, context) -> None:
        """Fails the history if a callback has raised. An exception that no task has retrieved is not an error."""
        if "handle" in context:
            raise context["exception"]

    def shut_down(self) -> None:
        """Cancels the tasks that are left at the end of a history, and lets them end without any delay."""
        for _ in range(SHUTDOWN_ROUNDS_MAX):
            if not self._tasks:
                return
            for handle in list(self._handles):
                self._run(handle)
            for task in self._tasks:
                task.cancel()
        raise AssertionError(f"These tasks ignore their cancellation: {list(self._tasks)}")

    def _run(self, handle: asyncio.Handle) -> None:
        now = self._clock()
        self._last_at, self._callbacks = now, self._callbacks + 1 if now == self._last_at else 0
        if self._callbacks == CALLBACKS_AT_ONCE_MAX:
            raise InvariantViolation(f"liveness: the event loop is in a busy loop, at {handle}")
        del self._handles[handle]
        if not handle.cancelled():
            asyncio._set_running_loop(self)
            try:
                handle._run()
            finally:
                asyncio._set_running_loop(None)
