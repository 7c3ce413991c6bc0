"""Records the tasks that handlers create, so that a job is not suspended while one of them is working."""

import asyncio
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from types import FrameType
from typing import Any, Final
from zlib import crc32

from rota.io.patches import Undo
from rota.steps.io.step_try import CURRENT_STEP, watch_executors
from rota.steps.io.task_activity import Origin, is_internal
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.host import Host


class _Loop:
    """How many workers and test runs use an event loop, and the undo of its `run_in_executor`."""

    users = 0
    unwatch: Undo | None = None


_LOOPS: Final[dict[asyncio.AbstractEventLoop, _Loop]] = {}


@contextmanager
def using_loop() -> Iterator[None]:
    """Allows `track_tasks` on the running event loop. The last such block to end undoes its changes."""
    loop = asyncio.get_running_loop()
    state = _LOOPS.setdefault(loop, _Loop())
    state.users += 1
    try:
        yield
    finally:
        state.users -= 1
        if not state.users and (unwatch := _LOOPS.pop(loop).unwatch) is not None:
            unwatch()
            # A factory that the application has set since then stays.
            if isinstance(factory := loop.get_task_factory(), partial) and factory.func is _create_task:
                loop.set_task_factory(factory.args[0])


def track_tasks() -> None:
    """Wraps the task factory of the running event loop, unless it is wrapped. The application may set one any time."""
    loop = asyncio.get_running_loop()
    factory = loop.get_task_factory()
    if getattr(factory, "func", None) is not _create_task and (state := _LOOPS.get(loop)):
        loop.set_task_factory(partial(_create_task, factory))
        state.unwatch = state.unwatch or watch_executors(loop)


class _Task(asyncio.Task[Any]):
    """A task with the same hash in every run of its job, so that the sets of `asyncio.wait` keep their order."""

    def __init__(self, coroutine: Any, stable_hash: int, **options: Any) -> None:
        self.stable_hash = stable_hash
        super().__init__(coroutine, **options)

    def __hash__(self) -> int:
        return self.stable_hash


class _Tasks(dict[asyncio.Task[Any], Origin]):
    """`Host.tasks`. `counts` has how many tasks each task has created from each module."""

    def __init__(self) -> None:
        self.counts: dict[tuple[int, int], int] = {}


def _create_task(factory: Any, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> asyncio.Task[Any]:
    context = CURRENT.get()
    task: asyncio.Task[Any]
    if context is None or CURRENT_STEP.get() is not None:
        task = factory(loop, coroutine, **options) if factory else asyncio.Task(coroutine, loop=loop, **options)
        return task
    host, parent, creator = context._host, asyncio.current_task(loop), _creator()
    if not isinstance(tasks := host.tasks, _Tasks):
        tasks = host.tasks = _Tasks()
    if (internal := is_internal(creator)) or factory:
        task = factory(loop, coroutine, **options) if factory else asyncio.Task(coroutine, loop=loop, **options)
    else:
        source = (
            parent.stable_hash if isinstance(parent, _Task) else context.job.lease.job_id.int,
            crc32(creator.encode()),
        )
        count = tasks.counts[source] = tasks.counts.get(source, 0) + 1
        task = _Task(coroutine, hash((*source, count)), loop=loop, **options)
    tasks[task] = Origin(parent, internal)
    task.add_done_callback(partial(_task_ended, host, tasks))
    return task


def _creator() -> str:
    """Returns the module that has asked asyncio for a task."""
    frame: FrameType | None = sys._getframe(2)
    while frame is not None and frame.f_globals.get("__name__", "").startswith("asyncio."):
        frame = frame.f_back
    return "" if frame is None else str(frame.f_globals.get("__name__", ""))


def _task_ended(host: Host, tasks: dict[asyncio.Task[Any], Origin], task: asyncio.Task[Any]) -> None:
    tasks.pop(task, None)
    if host.steps is not None:
        host.steps.branches.scheduler.task_ended(task)
