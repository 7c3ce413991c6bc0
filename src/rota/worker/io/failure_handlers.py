"""Stores a worker's `on_failure` options in the database, where the statement that fails a job finds them."""

import asyncio
from collections.abc import Iterable
from typing import Final

from rota.io.backoff import Backoff
from rota.model.ids import Holder
from rota.queue.declarations.kind_settings import KindSettings, on_failure_kinds
from rota.queue.io.store import Store

EVERY_S: Final = 600.0
"""The interval between refreshes. Other workers delete a declaration that is a day old."""


class FailureHandlers:
    """The `on_failure` options of one worker. A worker that has none sends no statement."""

    def __init__(self, store: Store, kinds: Iterable[KindSettings], *, holder: Holder) -> None:
        self._store = store
        self._kinds = on_failure_kinds(kinds)
        self._holder = holder

    async def declare(self) -> None:
        """Stores the options. Call it before the first claim, because the worker may die during its first job."""
        if self._kinds:
            await self._store.declare_on_failure(self._holder, self._kinds)

    async def run(self, backoff: Backoff) -> None:
        """Refreshes the declaration until cancelled."""
        while True:
            await asyncio.sleep(EVERY_S)
            await self.declare()
            backoff.reset()
