"""The owner of commands outside jobs, where each block of a workspace counts as one try."""

import secrets
from collections.abc import Awaitable, Callable

from rota.interfaces.command_owners import Fate, Owner


class BlockOwner:
    """Implements `rota.interfaces.command_owners.Owners` for one block."""

    def __init__(self) -> None:
        self._owner = Owner(secrets.token_hex(8))
        self._actions: dict[str, Callable[[], Awaitable[object]]] = {}
        self._has_finished = False

    def current(self) -> Owner:
        """See `Owners.current`."""
        return self._owner

    def before_finish(self, owner: Owner, key: str, action: Callable[[], Awaitable[object]]) -> None:
        """See `Owners.before_finish`."""
        self._actions[key] = action

    async def fate(self, owner: Owner) -> Fate:
        """See `Owners.fate`. Only a job can tell what has become of its own commands, so they stay."""
        if owner == self._owner:
            return Fate.FINISHED if self._has_finished else Fate.RUNNING
        return Fate.UNRECORDED if owner.run is None else Fate.RUNNING

    async def starts_over(self) -> bool:
        """See `Owners.starts_over`."""
        return False

    async def finish(self) -> None:
        """Makes the block's commands count for good."""
        for action in self._actions.values():
            await action()
        self._has_finished = True
