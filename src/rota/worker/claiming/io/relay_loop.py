"""The loop that passes offered jobs on to other workers. It also runs while a claim hangs, and during a shutdown."""

import asyncio
from collections.abc import Callable, Collection

from rota.io.backoff import Backoff
from rota.worker.claiming.io.claimer import Claimer


class RelayLoop:
    """The relay loop of one worker. `on_due` makes the worker itself claim the given kinds, if it can."""

    def __init__(self, claimer: Claimer, *, on_due: Callable[[Collection[str]], None]) -> None:
        self._claimer = claimer
        self._on_due = on_due
        self._kinds: set[str] = set()
        self._woken = asyncio.Event()

    def add(self, kinds: Collection[str]) -> None:
        """Passes on the due jobs of these kinds, if there are any."""
        self._kinds.update(kinds)
        self._woken.set()

    async def run(self, backoff: Backoff) -> None:
        """Runs until it is cancelled."""
        while await self._woken.wait():
            self._woken.clear()
            kinds, self._kinds = sorted(self._kinds), set()
            try:
                if due := list(await self._claimer.next_priorities(kinds)):
                    self._on_due(due)
                    await self._claimer.store.relay(self._claimer.holder, kinds=due)
            except Exception:
                self.add(kinds)
                raise
            backoff.reset()
