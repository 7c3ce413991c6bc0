"""Gives an exec call what only the database knows: the unclaimed jobs ahead of it, and the servers' health.

An exec server only knows the calls of claimed jobs. The unclaimed jobs ahead of a call are counted in the database.
"""

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import replace

from rota.interfaces.commands import Call, Commands, Run
from rota.interfaces.machines import HealthStore


class ExecPositions:
    """Wraps an implementation of `rota.interfaces.commands.Commands`.

    Args:
        commands: Runs the calls.
        unclaimed: Returns how many unclaimed jobs are ahead of a call.
        health: The record of the exec servers' failures.
    """

    def __init__(self, commands: Commands, unclaimed: Callable[[Call], Awaitable[int]], health: HealthStore) -> None:
        self._commands = commands
        self._unclaimed = unclaimed
        self._health = health

    def exec(self, call: Call) -> AbstractAsyncContextManager[Run]:
        """Runs the call, with a way to count the unclaimed jobs ahead of it."""
        return self._commands.exec(replace(call, unclaimed=lambda: self._unclaimed(call), _health=self._health))
