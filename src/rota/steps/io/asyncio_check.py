"""Tests once per process that `task_activity` understands this Python's asyncio, whose internals it reads.

Otherwise a job would silently lose a timeout at a suspension, or be suspended while it is working. The test runs small
handlers on a loop of its own that has no clock, sockets or threads, so no load, sandbox or frozen time affects it.
"""

import asyncio
import platform
from asyncio import locks, taskgroups, tasks, timeouts  # A test or a tracer may replace the names in `asyncio`.
from collections import deque
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextvars import Context
from functools import cache, partial
from typing import Any, Final

from rota.errors import SettingsError
from rota.steps.idle import Work
from rota.steps.io.task_activity import Origin, Task, task_activity


class _Loop(asyncio.BaseEventLoop):
    """Runs callbacks when asked, and never a timer."""

    def __init__(self) -> None:
        super().__init__()
        self._calls: deque[Callable[[], object]] = deque()

    def time(self) -> float:
        return 0.0

    def call_soon(self, callback: Any, *args: Any, context: Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        self._calls.append(partial((context or Context()).run, callback, *args))
        return asyncio.Handle(callback, args, self)

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Ignores the errors of the handlers, which are all timed out or cancelled."""

    def settle(self) -> None:
        while self._calls:
            self._calls.popleft()()


async def _await(start: Callable[..., Awaitable[Any]], *args: Any) -> None:
    await start(*args)


async def _in_timeout(step: Task) -> None:
    async with timeouts.timeout(1):
        await step


async def _in_group(step: Task) -> None:
    async with taskgroups.TaskGroup() as group:
        group.create_task(_await(lambda: step))


_WAITS: Final[dict[str, tuple[Callable[[Task], Awaitable[Any]], set[str]]]] = {
    "Task": (lambda step: step, {"idle", "awaits step"}),
    "Future": (lambda step: step.get_loop().create_future(), set()),
    "Event": (lambda _: locks.Event().wait(), {"awaits branch"}),
    "wrap_future": (lambda _: asyncio.futures.wrap_future(Future()), {"idle"}),
    "shield": (tasks.shield, {"idle"}),
    "gather": (tasks.gather, {"idle", "awaits step"}),
    "as_completed": (lambda step: next(iter(tasks.as_completed([step]))), {"idle", "awaits step"}),
    "TaskGroup": (_in_group, {"idle", "awaits step"}),
    "wait": (lambda step: tasks.wait([step], timeout=1), {"idle", "awaits step", "timer"}),
    "wait_for": (lambda step: tasks.wait_for(step, 1), {"idle", "awaits step", "timer", "cancels"}),
    "timeout": (_in_timeout, {"idle", "awaits step", "timer", "cancels"}),
}
"""The ways in which a handler waits beside a task that is parked at a step, and what must be found out about each."""
_NEED_CURRENT_TASK: Final = ("TaskGroup", "wait_for", "timeout")
"""Under nest_asyncio there is no current task. These then fail, so no handler waits in them."""


@cache
def check_asyncio() -> None:
    """Raises SettingsError if durable steps cannot work on this Python. It takes a few milliseconds, once."""
    outer = asyncio._get_running_loop()
    # A thread has one current task for all loops.
    if caller := outer and asyncio.current_task(outer):
        tasks._leave_task(caller.get_loop(), caller)
    asyncio._set_running_loop(loop := _Loop())
    try:
        unusable = () if Context().run(_has_current_task, loop) else _NEED_CURRENT_TASK
        for name, (wait, expected) in _WAITS.items():
            if name in unusable:
                continue
            if (found := Context().run(_observe, loop, wait)) != expected:
                raise ValueError(f"{name} should show {sorted(expected)}, but shows {sorted(found)}")
    except Exception as error:
        raise SettingsError(
            f"Durable steps cannot run on Python {platform.python_version()}: Rota does not understand its "
            f"asyncio ({error}). Upgrade Rota, or use an earlier Python."
        ) from error
    finally:
        asyncio._set_running_loop(outer)
        if caller:
            tasks._enter_task(caller.get_loop(), caller)
        loop.close()


def _has_current_task(loop: _Loop) -> bool:
    async def ask() -> bool:
        return tasks.current_task() is not None

    task = asyncio.Task(ask(), loop=loop)
    loop.settle()
    return task.result()


def _observe(loop: _Loop, wait: Callable[[Task], Awaitable[Any]]) -> set[str]:
    step = asyncio.Task(_await(loop.create_future), loop=loop)
    handler = asyncio.Task(_await(wait, step), loop=loop)
    try:
        loop.settle()
        activity = task_activity(
            handler,
            None,
            handler_awaits=None,
            created={step: Origin(handler, False)},
            callers=[step],
            parked=[step],
            has_parked_threads=True,
        )
        facts = {
            "idle": activity.work is Work.NONE,
            "awaits step": activity.waits_for(handler, [step]),
            "awaits branch": activity.awaits_branch,
        }
        for timer in activity.timers:
            timer.fire()
            loop.settle()
            facts |= {"timer": timer.left_s == 1 and handler.done() and not timer.is_active(), "cancels": timer.cancels}
        return {fact for fact, holds in facts.items() if holds}
    finally:
        handler.cancel()
        step.cancel()
        loop.settle()
