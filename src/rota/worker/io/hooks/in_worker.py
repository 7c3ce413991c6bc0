"""Runs an app's hooks in a worker process."""

import asyncio
import os
import threading
from collections.abc import Coroutine
from contextvars import copy_context
from typing import Any, Final

from rota.io.cancellation import cancel_and_wait
from rota.io.process.cleanup import flush
from rota.io.process.supervision.supervisor import START_FAILED
from rota.worker.children.child_messages import HookSetup
from rota.worker.handlers.handler import Handler
from rota.worker.io.hooks.calls import HookCall, TaskCall, ThreadCall
from rota.worker.io.hooks.lifespan import Lifespan, LifespanError
from rota.worker.io.hooks.middleware import with_middleware
from rota.worker.io.hooks.registry import Hook, Hooks
from rota.worker.io.hooks.state import ActiveHooks, ResourceScope
lazy from rota.worker.io.resources import loads

LOOP_BLOCKED_S: Final = 5.0
"""How long the event loop may take to react to a hook's timeout before a dedicated worker process exits."""


class WorkerHooks:
    """The hooks of one worker. Async hooks run on its event loop, and each plain lifespan hook in its own thread.

    Args:
        hooks: The app's hooks.
        timeout_s: How long the start or the teardown of one lifespan hook may take.
        ends_process: Whether the process may exit to get rid of a hook that blocks the event loop.

    Attributes:
        active: What a handler's context needs.
        for_children: What a child process needs to run the same hooks.
    """

    def __init__(self, hooks: Hooks, *, timeout_s: float, ends_process: bool) -> None:
        self._hooks = hooks
        self._timeout_s = timeout_s
        self._ends_process = ends_process
        self._lifespan = Lifespan(hooks.lifespan)
        self._timeouts: asyncio.Queue[str] = asyncio.Queue()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._resources = ResourceScope()
        self.active = ActiveHooks(self._lifespan.state, hooks.enqueue_middleware, self._resources)
        self.for_children = HookSetup(tuple(hook.path for hook in hooks.all), timeout_s)

    def wrap(self, handler: Handler) -> Handler:
        """Returns the handler with the middleware around it. A child process wraps its own copy."""
        return with_middleware(handler, self._hooks.middleware, run=self._run_on_loop)

    async def start(self, stopping: asyncio.Event) -> bool:
        """Starts the lifespan hooks. Returns False if `stopping` was set before they were ready.

        Raises:
            LifespanError: A hook failed or timed out.
        """
        self._loop = asyncio.get_running_loop()
        self._resources.variables = copy_context()
        if not self._hooks.lifespan:
            return True
        return await self._until(stopping, self._lifespan.start(self._make_call, on_timeout=self._on_timeout))

    async def stop(self) -> None:
        """Tears down the resources and the lifespan hooks. One that fails or times out is logged, and the rest run."""
        if self._resources.started:
            await loads.close(self._resources, timeout_s=self._timeout_s)
        while self._hooks.lifespan:
            try:
                await self._until(asyncio.Event(), self._lifespan.stop())
            except LifespanError:
                continue
            return

    async def _until(self, stopping: asyncio.Event, work: Coroutine[Any, Any, Any]) -> bool:
        """Runs `work` until it returns, `stopping` is set or a hook times out. Returns whether it has returned."""
        working, timeout = asyncio.create_task(work), asyncio.create_task(self._timeouts.get())
        tasks: set[asyncio.Task[Any]] = {working, timeout, asyncio.create_task(stopping.wait())}
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await cancel_and_wait({task for task in tasks if not task.done()})
        if working in done:
            working.result()
        elif timeout in done:
            raise LifespanError(timeout.result())
        return working in done

    def _make_call(self, hook: Hook) -> HookCall:
        return TaskCall(hook, slow_s=self._timeout_s) if hook.is_async else ThreadCall(hook, slow_s=self._timeout_s)

    def _on_timeout(self, message: str) -> None:
        assert self._loop is not None, "the hooks have been started"
        responded = threading.Event()
        self._loop.call_soon_threadsafe(self._timeouts.put_nowait, message)
        self._loop.call_soon_threadsafe(responded.set)
        if self._ends_process and not responded.wait(LOOP_BLOCKED_S):
            # No job is running, before the start or during the teardown.
            flush.flush(wait_s=flush.AT_EXIT_S)
            os._exit(START_FAILED)

    def _run_on_loop(self, work: Coroutine[Any, Any, Any]) -> Any:
        assert self._loop is not None, "the hooks have been started"
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()
