"""The resources of tasks that are called directly, outside any job. They last as long as the process or their loop."""

from contextvars import Context as Variables
from typing import Final

from rota.io import at_exit
from rota.io.at_fork import after_fork_in_child
from rota.io.loop_local import LoopLocal
from rota.worker.io.hooks.state import ResourceScope
from rota.worker.io.resources import loads

TEARDOWN_S: Final = 5.0
"""How long the end of the process or of an event loop waits for one teardown."""


class _OfLoop:
    """The resources that need one event loop."""

    def __init__(self) -> None:
        self.scope = ResourceScope(variables=Variables())

    async def stop(self) -> None:
        await loads.close(self.scope, timeout_s=TEARDOWN_S)


class _Process:
    """The state of this process."""

    scope = ResourceScope(loads_inline=True, variables=Variables())
    inherited: list[ResourceScope] = []  # noqa: RUF012 - there are no instances
    """Kept alive, because collecting a generator would run its teardown on the parent's connections."""

    @classmethod
    def after_fork(cls) -> None:
        cls.inherited.append(cls.scope)
        cls.scope = ResourceScope(loads_inline=True, variables=Variables())

    @classmethod
    def at_exit(cls) -> None:
        loads.close_blocking(cls.scope, timeout_s=TEARDOWN_S)


_LOOPS: Final = LoopLocal(_OfLoop)
after_fork_in_child(_Process.after_fork)
at_exit.HOOKS.callback(_Process.at_exit)


def plain_scope() -> ResourceScope:
    """Returns the scope of the resources that need no event loop. An in-memory queue lends its own, with overrides."""
    return ResourceScope.of_tests[-1] if ResourceScope.of_tests else _Process.scope


def loop_scope() -> ResourceScope:
    """Returns the scope of the resources that need the running event loop."""
    return _LOOPS.get().scope
