"""Runs an app's hooks in a test. Each `drain` or `run_one` is like the life of one worker process."""

import asyncio
from collections.abc import AsyncIterator, Coroutine, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from contextvars import copy_context
from dataclasses import replace
from functools import partial
from typing import Any

from rota.errors import SettingsError
from rota.io.loop_local import in_event_loop
from rota.worker.handlers.handler import Handler
from rota.worker.io.hooks.calls import HookCall, TaskCall, blocking_call
from rota.worker.io.hooks.lifespan import Lifespan
from rota.worker.io.hooks.middleware import call_with_middleware, with_middleware
from rota.worker.io.hooks.registry import Hook, Hooks
from rota.worker.io.hooks.state import ActiveHooks, ResourceScope, State
lazy from rota.worker.io.resources import loads


class MemoryHooks:
    """The hooks of one `drain` or `run_one`. Plain hooks run in the test's thread.

    Args:
        hooks: The app's hooks.
        state: Replaces the lifespan hooks, if given.
        timeout_s: How long an async lifespan hook may take before it is cancelled.
        blocking: Whether the test has called `queue.sync`. Otherwise async hooks run on the test's event loop.
        resources: The queue's resources. Those that need an event loop last only as long as this object.
        injects: Whether an async task has dependencies.

    Attributes:
        active: What a handler's context needs.
        has_own_loop: Whether async hooks run on a loop of this object, which async handlers must then use too.
    """

    def __init__(
        self,
        hooks: Hooks,
        *,
        state: Mapping[str, Any] | None,
        timeout_s: float,
        blocking: bool,
        resources: ResourceScope,
        injects: bool,
    ) -> None:
        self._middleware = hooks.middleware
        self._timeout_s = timeout_s
        self._blocking = blocking
        self._lifespan = Lifespan(hooks.lifespan if state is None else ())
        self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)
        self._calls: list[HookCall] = []
        self._timeout: str | None = None
        self._resources = ResourceScope(lasting=resources, variables=resources.variables)
        shown_state = self._lifespan.state if state is None else State(state)
        self.active = ActiveHooks(shown_state, hooks.enqueue_middleware, self._resources)
        self.has_own_loop = blocking and (injects or any(hook.is_async for hook in hooks.all))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Runs the lifespan hooks around a block. An exception of a teardown fails the test."""
        try:
            await self._lifespan.start(self._make_call, on_timeout=self._on_timeout)
            yield
        finally:
            errors = await self._close_resources() + await self._lifespan.stop()
            if self.has_own_loop:
                outside_loop(self._runner.close)
            if self._timeout is not None:
                raise SettingsError(self._timeout)
        if errors:
            raise errors[0]

    async def _close_resources(self) -> list[BaseException]:
        if not self._resources.started:
            return []
        if self._blocking:
            return loads.close_blocking(self._resources, timeout_s=self._timeout_s, run=self._run)
        return await loads.close(self._resources, timeout_s=self._timeout_s)

    def wrap(self, handler: Handler) -> tuple[Handler, bool]:
        """Returns the handler with the middleware around it, and whether a plain one must be awaited."""
        if not self._blocking and any(hook.is_async for hook in self._middleware):
            # A plain handler blocks the test's loop, so it cannot wait for middleware on that loop.
            return replace(handler, call=partial(call_with_middleware, handler, self._middleware)), True
        return with_middleware(handler, self._middleware, run=self._run), False

    async def run_on_own_loop(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        """Runs an async handler on the loop of the hooks, without ever suspending the caller."""
        return self._run(coroutine)

    def _run(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        return outside_loop(partial(self._runner.run, coroutine, context=copy_context()))

    def _make_call(self, hook: Hook) -> HookCall:
        if self._blocking:
            call = blocking_call(hook, slow_s=self._timeout_s, run=self._run)
        else:
            call = (TaskCall if hook.is_async else HookCall)(hook, slow_s=self._timeout_s)
        self._calls.append(call)
        return call

    def _on_timeout(self, message: str) -> None:
        self._timeout = message
        for call in reversed(self._calls):
            if isinstance(call, TaskCall) and call.task is not None and not call.task.done():
                call.task.get_loop().call_soon_threadsafe(call.task.cancel)
                return


def outside_loop(function: Any) -> Any:
    """Calls a function in this thread, or in another if an event loop is running here."""
    if in_event_loop():
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(function).result()
    return function()
