"""Runs a worker's hooks in one of its child processes."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from rota.worker.children.child_messages import HookSetup
from rota.worker.children.import_paths import ModulePath
from rota.worker.handlers.handler import Handler
from rota.worker.io.hooks.calls import blocking_call, run_without_loop
from rota.worker.io.hooks.lifespan import Lifespan
from rota.worker.io.hooks.middleware import with_middleware
from rota.worker.io.hooks.registry import NO_HOOKS, Hooks, find_hook
from rota.worker.io.hooks.state import NO_ACTIVE_HOOKS, ActiveHooks, ResourceScope
lazy from rota.worker.io.resources import loads


class ChildHooks:
    """The hooks of a child process. Plain ones run in its main thread, like its handlers.

    Args:
        runner: The child's only event loop, on which async hooks and async handlers run.

    Attributes:
        setup: The worker's hooks, from its first message.
        active: What a handler's context needs.
    """

    def __init__(self, runner: asyncio.Runner) -> None:
        self._runner = runner
        self._hooks = NO_HOOKS
        self._lifespan: Lifespan | None = None
        self.setup = HookSetup()
        self._resources = ResourceScope(loads_inline=True)
        self.active = replace(NO_ACTIVE_HOOKS, resources=self._resources)

    @property
    def pending(self) -> bool:
        """Whether there are hooks that have not been started."""
        return self._lifespan is None and bool(self.setup.paths)

    def load(self, load_module: Callable[[ModulePath], dict[str, Any]]) -> None:
        """Imports the hooks. Raises SettingsError if one cannot be found, or whatever its module raises."""
        self._hooks = Hooks.of(find_hook(path, load_module) for path in self.setup.paths)

    def start(self, *, on_timeout: Callable[[str], None]) -> None:
        """Starts the lifespan hooks, as `Lifespan.start` does."""
        self._lifespan = lifespan = Lifespan(self._hooks.lifespan)
        self.active = ActiveHooks(lifespan.state, self._hooks.enqueue_middleware, self._resources)
        run_without_loop(
            lifespan.start(
                lambda hook: blocking_call(hook, slow_s=self.setup.timeout_s, run=self._runner.run),
                on_timeout=on_timeout,
            )
        )

    def wrap(self, handler: Handler) -> Handler:
        """Returns the handler with the middleware around it."""
        return with_middleware(handler, self._hooks.middleware, run=self._runner.run)

    def stop(self) -> None:
        """Tears down the resources, and the lifespan hooks that have started."""
        if self._resources.started:
            loads.close_blocking(self._resources, timeout_s=self.setup.timeout_s, run=self._runner.run)
        if self._lifespan is not None:
            run_without_loop(self._lifespan.stop())
