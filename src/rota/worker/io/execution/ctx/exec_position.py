"""Gives an exec call what only the database knows: the unclaimed jobs ahead of it, and the servers' health.

An exec server only knows the calls of claimed jobs. The unclaimed jobs ahead of a call are counted in the database.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace

from rota.interfaces.commands import Call, Commands, Run
from rota.worker.io.exec_health import ExecHealth


class ExecPositions:
    """Wraps an implementation of `rota.interfaces.commands.Commands`.

    Args:
        commands: Runs the calls.
        unclaimed: Returns how many unclaimed jobs are ahead of a call.
        health: The record of the exec servers' failures.
    """

    def __init__(self, commands: Commands, unclaimed: Callable[[Call], Awaitable[int]], health: ExecHealth) -> None:
        self._commands = commands
        self._unclaimed = unclaimed
        self._health = health

    @asynccontextmanager
    async def exec(self, call: Call) -> AsyncIterator[Run]:
        """Runs the call, with a way to count the unclaimed jobs ahead of it."""
        extended = replace(call, unclaimed=lambda: self._unclaimed(call), _health=self._health)
        with self._health.open_call(call.name):
            async with self._commands.exec(extended) as run:
                yield run
