"""Pauses the timeout of a job or a step while it does nothing but wait for a machine.

The clients report their waits through `rota.io.machine_waits`. Nothing reports what else the code is doing, so
`task_activity` and `thread_activity` inspect its tasks and threads at intervals. A task that nothing awaits, such as a
heartbeat or a library's keepalive, does not count as work.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Collection
from typing import Any, Final, NamedTuple

from rota.io.machine_waits import CHECK_S, Block, Role
from rota.steps.idle import Work
from rota.steps.io.call import Call
from rota.steps.io.task_activity import Origin, Task, task_activity
from rota.steps.io.thread_activity import started_threads, thread_work

REST: Final = 100
REST_S_MAX: Final = 1.0
"""A check reads all tasks. While the timeout is paused, the next one waits `REST` times as long, up to this time."""


class Root(NamedTuple):
    """The code that a timeout limits.

    Attributes:
        task: The task that runs it, if it is a coroutine.
        coroutine: That coroutine.
        awaits: What it awaits, if the task awaits something else on its behalf.
        thread: The thread that runs it, if it is a plain handler.
        parked: Its step calls that wait for an event or for their turn.
    """

    task: Task | None = None
    coroutine: Any = None
    awaits: asyncio.Future[Any] | None = None
    thread: int | None = None
    parked: Collection[Call] = ()


class MachineWatch:
    """The `rota.io.machine_waits.Listener` of one timeout. Thread-safe.

    Args:
        root: Returns the code that the timeout limits.
        hold: Receives whether the timeout is to be paused, possibly several times in a row.
    """

    def __init__(self, root: Callable[[], Root], hold: Callable[[bool], None]) -> None:
        self._root = root
        self._hold = hold
        self._lock = threading.RLock()
        self._blocks: set[Block] = set()
        self._tasks: dict[Task, Origin] = {}
        self._is_paused = False
        self._is_closed = False
        self._check_at = 0.0

    def track(self, task: Task, origin: Origin) -> None:
        """Records a task that the code has created."""
        if not self._is_closed:
            self._tasks[task] = origin
            task.add_done_callback(self._tasks.pop)

    def enter(self, block: Block) -> None:
        """Records that a block has begun."""
        with self._lock:
            self._blocks.add(block)
            self._check_at = 0.0

    def leave(self, block: Block) -> None:
        """Records that a block has ended. Its code goes on, and so does the timeout until the next check."""
        with self._lock:
            self._blocks.discard(block)
            self._check_at = 0.0
            self._set_paused(False)

    def close(self) -> None:
        """Ignores all further reports, which come from tasks and threads that have outlived the code."""
        with self._lock:
            self._is_closed = True

    def check(self) -> None:
        """Pauses the timeout or lets it continue, unless another waiting call has just checked."""
        with self._lock:
            if self._is_closed or time.monotonic() < self._check_at:
                return
            began = time.thread_time()
            try:
                only_waits = self._only_waits()
            except AttributeError, KeyError, RuntimeError:
                # A task of another thread has moved on while it was inspected.
                only_waits = False
            self._set_paused(only_waits)
            rest_s = min(REST * (time.thread_time() - began), REST_S_MAX) if only_waits else 0.0
            self._check_at = time.monotonic() + max(CHECK_S / 2, rest_s)

    def _set_paused(self, paused: bool) -> None:
        if (paused or self._is_paused) and not self._is_closed:
            self._is_paused = paused
            self._hold(paused)

    def _with_role(self, role: Role) -> list[Block]:
        return [block for block in self._blocks if block.role is role]

    def _only_waits(self) -> bool:
        waits = self._with_role(Role.WAITS)
        if not waits or not all(block.applies() for block in waits):
            return False
        if any(block.applies() for block in self._with_role(Role.HOLDS)):
            return False
        root, parked = self._root(), waits + self._with_role(Role.AWAITS_THREAD)
        return max(self._task_work(root, parked), self._thread_work(root, parked)) <= Work.BACKGROUND

    def _task_work(self, root: Root, parked: list[Block]) -> Work:
        tasks = {block.task for block in parked if block.task is not None}
        tasks |= {call.task for call in root.parked if call.task is not None}
        loops = {task.get_loop() for task in (root.task, *tasks) if task is not None}
        created = {task: origin for task, origin in self._tasks.copy().items() if task.get_loop() in loops}
        for loop in loops:
            if loop.get_task_factory() is None:
                # The code has started this loop itself, so nothing tracks its tasks.
                created |= {task: Origin(None, is_internal=False) for task in asyncio.all_tasks(loop)}
        activity = task_activity(
            root.task,
            root.coroutine,
            handler_awaits=root.awaits,
            created=created,
            callers=(),
            parked=tasks,
            has_parked_threads=len(loops) > 1 or any(block.task is None for block in parked),
        )
        return activity.work

    def _thread_work(self, root: Root, parked: list[Block]) -> Work:
        own = [block.thread for block in self._with_role(Role.IS_THREAD)]
        if root.thread is not None:
            own.append(root.thread)
        if not own:
            return Work.NONE
        threads: dict[int, Work] = {}
        for thread in own:
            threads |= started_threads(thread)
        threads |= dict.fromkeys(own, Work.BUSY)
        ignored = {block.thread for block in parked} | {call.thread for call in root.parked}
        return thread_work(threads, ignored=ignored)
