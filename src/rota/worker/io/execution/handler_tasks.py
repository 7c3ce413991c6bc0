"""Records the tasks that handlers create, so that a job is not suspended while one of them is working."""

import asyncio
import sys
from collections import Counter
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import Any
from zlib import crc32

from rota.steps.io.step_try import CURRENT_STEP, watch_executors
from rota.steps.io.task_activity import Origin, is_internal
from rota.worker.io.execution.current import CURRENT
from rota.worker.io.execution.host import Host


def track_tasks() -> None:
    """Adds the recording to the task factory of the running event loop, once."""
    loop = asyncio.get_running_loop()
    factory = loop.get_task_factory()
    if getattr(factory, "func", None) is not _create_task:
        loop.set_task_factory(partial(_create_task, factory))
        watch_executors(loop)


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
        self.counts: Counter[tuple[int, int]] = Counter()


def _create_task(factory: Any, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> asyncio.Task[Any]:
    create: Callable[..., asyncio.Task[Any]]
    create = partial(asyncio.Task, loop=loop) if factory is None else partial(factory, loop)
    context = CURRENT.get()
    if context is None or CURRENT_STEP.get() is not None:
        return create(coroutine, **options)
    host, parent, creator = context._host, asyncio.current_task(loop), _creator()
    if not isinstance(tasks := host.tasks, _Tasks):
        tasks = host.tasks = _Tasks()
    if factory is None and not is_internal(creator):
        source = (parent.stable_hash if isinstance(parent, _Task) else context.job.id.int, crc32(creator.encode()))
        tasks.counts[source] += 1
        create = partial(_Task, stable_hash=hash((*source, tasks.counts[source])), loop=loop)
    task: asyncio.Task[Any] = create(coroutine, **options)
    tasks[task] = Origin(parent, is_internal(creator))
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
