"""Runs a hook's generator in two steps: up to its `yield`, and from there to its end.

A step runs in the caller's task or thread (`HookCall`), in a task of its own (`TaskCall`) or in a thread of its own
(`ThreadCall`). It never raises: the hook's exception is part of the `Step` that it returns.
"""

import asyncio
import contextlib
import threading
from collections.abc import Callable, Coroutine
from contextvars import Context as Variables
from contextvars import Token, copy_context
from queue import SimpleQueue
from typing import Any

from msgspec import Struct

from rota.io.logs.log import get_logger
from rota.io.logs.records import traceback_of
from rota.worker.io.hooks import slow_steps
from rota.worker.io.hooks.registry import Hook

RunOnLoop = Callable[[Coroutine[Any, Any, Any]], Any]
"""Runs a coroutine on the event loop of this process's hooks, and blocks until it returns."""

_UNSET = sentinel("_UNSET")

log = get_logger("rota.worker")


class Step(Struct, frozen=True):
    """How a step ended: the hook yielded `value`, returned `value`, or raised `error`."""

    yielded: bool
    value: Any = None
    error: BaseException | None = None


class HookCall:
    """One call of a hook.

    Args:
        hook: The hook.
        args: The arguments of its function.
        slow_s: How long a step may take before `on_slow` is called.

    Attributes:
        on_timeout: Replaces the warning about a slow step.
    """

    on_timeout: Callable[[HookCall], None] | None = None

    def __init__(self, hook: Hook, *args: Any, slow_s: float) -> None:
        self.hook = hook
        self.slow_s = slow_s
        self._args = args
        self._generator: Any = None

    @property
    def place(self) -> str:
        """The file and line at which the hook is running or suspended, or else those of its definition."""
        frame = getattr(self._generator, "ag_frame" if self.hook.is_async else "gi_frame", None)
        return self.hook.place if frame is None else f"{frame.f_code.co_filename}:{frame.f_lineno}"

    def on_slow(self) -> None:
        """Called from another thread when a step has been running for `slow_s`."""
        if self.on_timeout is not None:
            self.on_timeout(self)
        else:
            log.warning("a hook is slow or hangs", hook=str(self.hook), place=self.place, running_s=self.slow_s)

    async def step(self, value: Any = None, error: BaseException | None = None) -> Step:
        """Runs the next step. The hook's `yield` returns `value`, or raises `error`."""
        return await self._step(value, error)

    async def finish(self, value: Any = None, error: BaseException | None = None) -> Step:
        """Runs the last step. A hook that yields again is reported and closed, and `value` or `error` stands."""
        step = await self.step(value, error)
        if not step.yielded:
            return step
        log.error("a hook yielded twice; it must yield once", hook=str(self.hook), place=self.place)
        await self.step(None, GeneratorExit())
        return Step(yielded=False, error=error)

    async def _step(self, value: Any, error: BaseException | None) -> Step:
        traceback = None if error is None else traceback_of(error)
        slow_steps.begin(self)
        try:
            if self._generator is None:
                self._generator = self.hook.function(*self._args)
            generator = self._generator
            if self.hook.is_async:
                return Step(True, await (generator.asend(value) if error is None else generator.athrow(error)))
            return Step(True, generator.send(value) if error is None else generator.throw(error))
        except (StopIteration, StopAsyncIteration) as end:
            return Step(False, getattr(end, "value", None))
        except BaseException as raised:
            if raised is error:
                # An exception that only passes through keeps its traceback, and so its error group.
                BaseException.with_traceback(raised, traceback)
            return Step(False, error=raised)
        finally:
            slow_steps.end(self)


class TaskCall(HookCall):
    """Runs all steps of an async hook in one task, as a task group or a timeout around its `yield` requires.

    Attributes:
        variables: The task's context variables.
        task: The task, from the first step on.
    """

    def __init__(self, hook: Hook, *args: Any, slow_s: float) -> None:
        super().__init__(hook, *args, slow_s=slow_s)
        self.variables = copy_context()
        self.task: asyncio.Task[Step] | None = None
        self._requests: asyncio.Queue[tuple[Any, BaseException | None]] = asyncio.Queue()
        self._steps: asyncio.Queue[Step] = asyncio.Queue()

    async def step(self, value: Any = None, error: BaseException | None = None) -> Step:
        """Runs the next step in the task. Cancelling the caller cancels the task."""
        if self.task is None:
            self.task = asyncio.create_task(self._serve(), context=self.variables)
        self._requests.put_nowait((value, error))
        try:
            return await self._steps.get()
        except asyncio.CancelledError:
            self.task.cancel()
            raise

    async def _serve(self) -> Step:
        while True:
            try:
                value, error = await self._requests.get()
            except asyncio.CancelledError as cancelled:
                value, error = None, cancelled
            step = await self._step(value, error)
            self._steps.put_nowait(step)
            if not step.yielded:
                return step


class BlockingCall(TaskCall):
    """Runs an async hook on an event loop for a caller that has none, and shares its context variables with the caller.

    Its steps block and never suspend.
    """

    def __init__(self, hook: Hook, *args: Any, slow_s: float, run: RunOnLoop) -> None:
        super().__init__(hook, *args, slow_s=slow_s)
        self._run = run
        self._tokens: list[Token[Any]] = []

    async def step(self, value: Any = None, error: BaseException | None = None) -> Step:
        """Runs the next step on the loop, and sets the context variables that the hook has set."""
        step: Step = self._run(super().step(value, error))
        while self._tokens:
            token = self._tokens.pop()
            token.var.reset(token)
        self._tokens = set_changed(self.variables.copy(), since=copy_context())
        return step


class ThreadCall(HookCall):
    """Runs all steps of a plain hook in one thread, so that the event loop stays responsive."""

    def __init__(self, hook: Hook, *, slow_s: float) -> None:
        super().__init__(hook, slow_s=slow_s)
        self._loop = asyncio.get_running_loop()
        self._requests: SimpleQueue[tuple[Any, BaseException | None]] = SimpleQueue()
        self._steps: asyncio.Queue[Step] = asyncio.Queue()
        # A daemon, because a hook that hangs must not keep the process alive.
        threading.Thread(target=copy_context().run, args=(self._serve,), name="rota-lifespan", daemon=True).start()

    async def step(self, value: Any = None, error: BaseException | None = None) -> Step:
        """Runs the next step in the thread. If the caller is cancelled, the hook is closed after the step."""
        self._requests.put((value, error))
        try:
            return await self._steps.get()
        except asyncio.CancelledError:
            self._requests.put((None, GeneratorExit()))
            raise

    def _serve(self) -> None:
        step = Step(yielded=True)
        while step.yielded:
            step = run_without_loop(self._step(*self._requests.get()))
            with contextlib.suppress(RuntimeError):  # The loop has closed.
                self._loop.call_soon_threadsafe(self._steps.put_nowait, step)


def blocking_call(hook: Hook, *args: Any, slow_s: float, run: RunOnLoop) -> HookCall:
    """Returns a call of a plain or async hook whose steps never suspend."""
    return BlockingCall(hook, *args, slow_s=slow_s, run=run) if hook.is_async else HookCall(hook, *args, slow_s=slow_s)


def set_changed(variables: Variables, *, since: Variables) -> list[Token[Any]]:
    """Sets, in the current context, each of `variables` that has another value than in `since`."""
    return [variable.set(value) for variable, value in variables.items() if since.get(variable, _UNSET) is not value]


def run_without_loop[T](work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends, without an event loop."""
    try:
        work.send(None)
    except StopIteration as end:
        value: T = end.value
        return value
    work.close()
    raise AssertionError("the coroutine suspended unexpectedly")
