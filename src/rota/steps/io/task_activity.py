"""Finds out whether the tasks of a handler are doing something, or only wait for its parked step calls.

A handler runs on the worker's event loop and may do any I/O, so this inspects what each task awaits. A task that waits
only for other tasks of the handler is idle. Anything unknown counts as work, which keeps the run in
memory. That costs no slot and no timeout (see `rota.steps.idle`), so there is no need to recognize any library.

`asyncio_check` tests the internals of asyncio that this relies on.
"""

import asyncio
import gc
from collections.abc import Collection, Container, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import takewhile
from types import CellType, FrameType, MethodType
from typing import Any, Final, NamedTuple, cast

from rota.steps.idle import Work

RACES: Final = "rota.steps.io.first"
"""The one module of Rota that starts and awaits tasks on behalf of the handler."""
_LIKE_HANDLERS: Final = (RACES, "rota.steps.io.asyncio_check", "rota.demo.")
_TRIES: Final = "rota.steps.io.step_try"
"""The timeouts below `run` in this module belong to a step, and not to the handler."""
_COMMANDS: Final = ("rota.slots.", "rota.runners.", "rota.io.run_command")

Task = asyncio.Task[Any]


class Origin(NamedTuple):
    """The task that created another one, and whether Rota's own code did that."""

    parent: Task | None
    is_internal: bool


class Timer(NamedTuple):
    """An `asyncio.timeout`, or the timeout of `wait_for` or `wait`, in a task of the handler.

    Attributes:
        handle: The `asyncio.Timeout` or the event loop's timer.
        cancels: Whether it cancels what the task awaits, which that of `wait` does not.
        when: Its deadline on the event loop's clock.
        key: Identifies it while it exists. A timeout that the handler reschedules counts as another one.
        waiter: The future that the event loop's timer resolves, or None once `wait_for` is cancelling its task.
    """

    left_s: float
    task: Any
    handle: Any
    cancels: bool
    when: float
    key: tuple[int, float]
    waiter: Any

    def is_active(self) -> bool:
        """Returns whether its task is still inside it."""
        if isinstance(self.handle, asyncio.Timeout):
            return "[active]" in repr(self.handle) and self.handle.when() == self.when
        return not self.handle.cancelled()

    def fire(self) -> None:
        """Lets it expire now. It does nothing in another thread than its event loop's."""
        if asyncio._get_running_loop() is not self.task.get_loop() or not self.is_active():
            return
        if isinstance(self.handle, asyncio.Timeout):
            self.handle.reschedule(self.task.get_loop().time())
        elif (waiter := self.task._fut_waiter) is not None and not waiter.done():
            waiter.set_result(None)

    def cancel_again(self) -> None:
        """Repeats the cancellation of an expired `asyncio.Timeout` whose task has gone on inside its block."""
        if "[expiring]" in repr(self.handle):
            self.task.uncancel()
            self.task.cancel()


@dataclass(slots=True)
class Activity:
    """What a handler is doing outside steps.

    Attributes:
        work: The highest value among its tasks and threads.
        timers: The timeouts around its waiting.
        awaits_branch: Whether a task waits for a lock, event or queue of the handler.
        runs_command: Whether a task waits for an exec server or a runner, which is work like a step.
        awaits: For each task that is not parked, the future that it awaits and its coroutines.
    """

    work: Work = Work.NONE
    timers: list[Timer] = field(default_factory=list)
    awaits_branch: bool = False
    runs_command: bool = False
    awaits: dict[Task, tuple[Any, list[Any]]] = field(default_factory=dict)

    def races(self) -> list[Task]:
        """Returns the tasks that are in `ctx.first`."""
        return [task for task, (_, chain) in self.awaits.items() if _is_in(chain, RACES, "race")]

    def awaited_from(self, task: Task) -> set[Task]:
        """Returns a task, those that it awaits without `asyncio.shield`, and so on."""
        found, pending = set(), [task]
        while pending:
            if (task := pending.pop()) not in found:
                found.add(task)
                if task in self.awaits:
                    pending += (one for one in _futures(*self.awaits[task]) if isinstance(one, asyncio.Task))
        return found

    def cancelled_by(self, timer: Timer, callers: Collection[Task]) -> set[Task]:
        """Returns the tasks that a timeout cancels, also through `await`, `gather`, a `TaskGroup` and `ctx.first`."""
        found, pending = set(), [timer.task] if timer.cancels else []
        while pending:
            if (task := pending.pop()) not in found:
                found.add(task)
                waiter, chain = self.awaits.get(task, (None, []))
                futures = _futures(waiter, chain if _is_in(chain, RACES, "race") else [])
                pending += (one for one in futures if isinstance(one, asyncio.Task))
                for value in takewhile(lambda value: value is not timer.handle, reversed(list(_values(chain)))):
                    if type(value) is asyncio.TaskGroup:
                        pending += (one for one in (*callers, *self.awaits) if _is_in_group(one, value))
        return found

    def waits_for(self, task: Task, others: Container[Task], *, inside: object = None) -> bool:
        """Returns whether a task awaits one of the others, inside a timeout if one is given.

        A `TaskGroup` and `as_completed` do not show their tasks, so they count as awaiting all.
        """
        for awaited in self.awaited_from(task):
            _, chain = self.awaits.get(awaited, (None, []))
            if awaited in others or _is_in(chain, "asyncio.tasks", "_wait_for_one"):
                return True
            inner = takewhile(lambda value: inside is None or value is not inside, reversed(list(_values(chain))))
            if any(type(value) is asyncio.TaskGroup for value in inner):
                return True
        return False


def is_internal(module: str) -> bool:
    """Returns whether a module starts and awaits tasks for Rota's own purposes."""
    return module.startswith("rota.") and not module.startswith(_LIKE_HANDLERS)


def lineage(task: Task | None, created: Mapping[Task, Origin]) -> Iterator[Task]:
    """Yields a task, the one that created it, and so on."""
    while task is not None:
        yield task
        task = created[task].parent if task in created else None


def frames_of(coroutine: Any) -> list[FrameType]:
    """Returns the frames of a suspended coroutine, the innermost first."""
    return [_frame(each) for each in _chain(coroutine)][::-1]


def task_activity(
    handler: Task | None,
    coroutine: Any,
    *,
    handler_awaits: asyncio.Future[Any] | None,
    created: Mapping[Task, Origin],
    callers: Collection[Task],
    parked: Collection[Task],
    has_parked_threads: bool,
) -> Activity:
    """Inspects the tasks of a handler.

    Args:
        handler: The task of an async handler.
        coroutine: The handler's own coroutine, which that task is running.
        handler_awaits: What that coroutine awaits, if the task awaits something else on its behalf.
        created: The unfinished tasks that the handler has created outside steps, oldest first.
        callers: The unfinished tasks that have called a step.
        parked: Those that are parked at a call.
        has_parked_threads: Whether a thread is parked too, which a task may be awaiting.
    """
    # What each task counts as if it turns out to be working.
    needed = {task: Work.BUSY for task in (handler, *callers) if task is not None}
    for task, (parent, internal) in created.items():
        inherited = needed.get(parent, Work.NONE) if parent is not None and parent in created else Work.BUSY
        if task not in needed and inherited is not Work.NONE and not internal:
            if_awaited = Work.BESIDE_HANDLER if handler in parked else Work.BUSY
            needed[task] = min(inherited, if_awaited if _is_awaited(task) else Work.BACKGROUND)
    activity, pending, chains = Activity(), list(needed), []
    primitives: list[tuple[Any, Work]] = []
    while pending:
        task = pending.pop()
        chain = list(_chain(coroutine if task is handler and coroutine is not None else task.get_coro()))
        if needed[task] is Work.BUSY:
            activity.timers += _timers(task, chain)
        if task not in parked:
            waiter = (task is handler and handler_awaits) or cast(Any, task)._fut_waiter
            activity.awaits[task] = waiter, chain
            awaited = _awaited_by(waiter, chain, has_parked_threads=has_parked_threads)
            if awaited is None:
                modules = (_frame(each).f_globals.get("__name__", "") for each in chain)
                activity.runs_command |= any(module.startswith(_COMMANDS) for module in modules)
                activity.work = max(activity.work, needed[task])
            elif isinstance(awaited, list):
                for other in awaited:
                    if needed.get(other, Work.NONE) < needed[task]:
                        needed[other] = needed[task]
                        pending.append(other)
            else:
                primitives.append((awaited, needed[task]))
                continue
        chains.append(chain)
    if primitives and activity.work is not Work.BUSY:
        activity.awaits_branch = True
        # Another job may release a lock, and a library may set an event. Only one that a branch has is the handler's.
        shared = {id(value) for chain in chains for value in _values(chain, attributes=True)}
        activity.work = max(activity.work, *(Work.UNSURE if id(one) in shared else work for one, work in primitives))
    return activity


def _awaited_by(waiter: Any, chain: list[Any], *, has_parked_threads: bool) -> Any:
    """Returns None if a task is working, else the lock, event or queue that it waits for, or a list of known tasks."""
    frames = [frame for coroutine in chain if (frame := _frame(coroutine)) is not None]
    modules = [frame.f_globals.get("__name__", "") for frame in frames]
    in_asyncio = []
    while modules and modules[-1].startswith("asyncio."):
        in_asyncio.append(frames[len(modules) - 1])
        modules.pop()
    if waiter is None or waiter.done() or (modules and is_internal(modules[-1])):
        return None
    if in_asyncio and in_asyncio[0].f_globals["__name__"] in ("asyncio.locks", "asyncio.queues"):
        # `as_completed` has a queue of its own, and a queue or a condition has an event or a lock.
        owners = [frame for frame in in_asyncio if frame.f_code.co_name != "wait_for" or "self" in frame.f_locals]
        return [] if owners[-1].f_code.co_name == "_wait_for_one" else owners[-1].f_locals.get("self")
    match in_asyncio and in_asyncio[0].f_code.co_name:
        case "__aexit__" | "_aexit":  # A `TaskGroup`, whose tasks are all among the created ones.
            return []
        case "_wait":
            given = in_asyncio[0].f_locals
            if given.get("return_when") == asyncio.FIRST_COMPLETED and any(future.done() for future in given["fs"]):
                return None  # The next iteration of the loop wakes it.
    tasks = []
    for future in _futures(waiter, chain):
        if isinstance(future, asyncio.Task):
            tasks.append(future)
        elif not (_has_callback(future, "shield.") or (has_parked_threads and _has_callback(future, "_chain_future."))):
            return None
    return tasks


def _futures(waiter: Any, chain: list[Any]) -> Iterator[Any]:
    """Yields the futures that a task awaits, directly or through `wait`, `wait_for` and `gather`."""
    futures, innermost = [waiter], chain[-1:]
    if _is_in(innermost, "asyncio.tasks", "_wait"):
        futures = [future for future in _frame(chain[-1]).f_locals["fs"] if not future.done()]
    elif _is_in(innermost, "asyncio.tasks", "wait_for") and asyncio.isfuture(one := _frame(chain[-1]).f_locals["fut"]):
        futures = [one]
    while futures:
        if (children := getattr(future := futures.pop(), "_children", None)) is None:
            yield future
        else:  # The result of `gather`.
            futures += (child for child in children if not child.done())


def _is_in(chain: list[Any], module: str, function: str) -> bool:
    frames = filter(None, map(_frame, chain))
    return any(frame.f_code.co_name == function and frame.f_globals.get("__name__") == module for frame in frames)


def _is_awaited(task: Any) -> bool:
    """Returns whether `gather`, `wait`, a `TaskGroup` or the like waits for a task."""
    callbacks = (getattr(callback, "func", callback) for callback, _ in task._callbacks or ())
    return any((getattr(callback, "__module__", None) or "").startswith("asyncio.") for callback in callbacks)


def _is_in_group(task: Any, group: asyncio.TaskGroup) -> bool:
    return any(getattr(callback, "__self__", None) is group for callback, _ in task._callbacks or ())


def _has_callback(future: Any, prefix: str) -> bool:
    return any(getattr(callback, "__qualname__", "").startswith(prefix) for callback, _ in future._callbacks or ())


def _chain(coroutine: Any) -> Iterator[Any]:
    """Yields a suspended coroutine and those that it awaits, the innermost last."""
    # A future has a frame only if it is implemented in Python, as under nest_asyncio.
    while (frame := _frame(coroutine)) is not None and frame.f_globals.get("__name__") != "asyncio.futures":
        yield coroutine
        coroutine = getattr(coroutine, "cr_await", None) or getattr(coroutine, "gi_yieldfrom", None)


def _frame(coroutine: Any) -> Any:
    return getattr(coroutine, "cr_frame", None) or getattr(coroutine, "gi_frame", None)


def _values(chain: list[Any], *, attributes: bool = False) -> Iterator[Any]:
    """Yields the variables of these coroutines, and the context managers of their open `with` blocks."""
    for value in gc.get_referents(*chain):
        for inner in gc.get_referents(value) if type(value) is CellType else (value,):
            yield (found := inner.__self__ if type(inner) is MethodType else inner)
            if attributes and type(found).__module__ != "builtins":
                for attribute in gc.get_referents(found):
                    yield from list(attribute.values()) if type(attribute) is dict else (attribute,)


def _timers(task: Task, chain: list[Any]) -> list[Timer]:
    timers: dict[int, Timer] = {}
    for coroutine in chain:
        module = _frame(coroutine).f_globals.get("__name__", "")
        if module == _TRIES and _frame(coroutine).f_code.co_name == "run":
            break
        has_handle = module == "asyncio.tasks" and _frame(coroutine).f_code.co_name != "sleep"
        for value in () if is_internal(module) else _values([coroutine]):
            # uvloop has a `TimerHandle` of its own.
            is_handle = has_handle and type(value).__name__ == "TimerHandle"
            is_timer = is_handle or (type(value) is asyncio.Timeout and "[active]" in repr(value))
            if is_timer and (when := value.when()) is not None:
                cancels = _frame(coroutine).f_code.co_name != "_wait" or not is_handle
                left_s = when - task.get_loop().time()
                waiter = cast(Any, task)._fut_waiter if is_handle and coroutine is chain[-1] else None
                timers[id(value)] = Timer(left_s, task, value, cancels, when, (id(value), when), waiter)
    return list(timers.values())
