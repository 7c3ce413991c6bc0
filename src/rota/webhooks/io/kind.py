"""The built-in kind `rota.webhook`, as a worker sees it. It loads the deliverer on first use."""

import asyncio
import contextlib
import importlib
from collections.abc import Awaitable, Callable
from dataclasses import fields
from typing import Final

from rota.errors import DatabaseAway, DatabaseError
from rota.io.backoff import Backoff
from rota.io.postgres.database import Database
from rota.io.postgres.statements import Statements
from rota.model.ids import Holder
from rota.queue.declarations.queues import WEBHOOK_QUEUE, delivers_webhooks, roles_of
from rota.queue.job import ClaimedJob
from rota.settings import WEBHOOK_KIND, Settings, limit_of
from rota.webhooks.io.client import SQL
from rota.webhooks.io.housekeeping import Housekeeping
from rota.worker.handlers.handler import Handler
lazy from rota.webhooks.io.deliverer import Deliverer

HOUSEKEEPING_S: Final = 60.0
"""The average interval of the housekeeping in a worker that has delivered."""
DORMANT_HOUSEKEEPING_S: Final = 3600.0
"""The same in a worker that has not. Old deliveries must expire even if no new event is emitted."""


def is_configured(settings: Settings) -> bool:
    """Returns whether the settings mention webhooks, which shows that a worker without handlers is intended."""
    return WEBHOOK_QUEUE in roles_of(settings) or any(
        getattr(settings, setting.name) != setting.default
        for setting in fields(Settings)
        if setting.name.startswith("webhook_")
    )


class WebhookKind:
    """Implements `rota.worker.io.built_in.BuiltIn`."""

    def __init__(self, settings: Settings, limit: int) -> None:
        self.limit = limit
        self._settings = settings
        self._deliverer: Deliverer | None = None
        self._started = asyncio.Event()

    @classmethod
    def of(cls, settings: Settings) -> WebhookKind | None:
        """Returns the kind, or None if the role or a limit of 0 keeps deliveries off this worker."""
        limit = limit_of(settings, WEBHOOK_KIND)
        limit = settings.webhook_limit if limit is None else min(limit, 1000)
        return cls(settings, limit) if limit and delivers_webhooks(roles_of(settings), table=settings.roles) else None

    async def start(self, database: Database, *, holder: Holder, wake: Callable[[], None]) -> Handler:
        """Loads the deliverer and returns its handler."""
        # The import takes some tenths of a second, in which the event loop must keep running other jobs.
        module = await asyncio.to_thread(importlib.import_module, "rota.webhooks.io.deliverer")
        deliverer: Deliverer = module.Deliverer(
            Statements(database, SQL), self._settings, limit=self.limit, holder=holder, wake=wake
        )
        self._deliverer = deliverer
        self._started.set()
        return deliverer.handler

    async def claim(self, free: int) -> list[ClaimedJob]:
        """Claims at most `free` deliveries."""
        return [] if self._deliverer is None else await self._deliverer.claim(free)

    async def maintain(
        self, database: Database, keep_s: Callable[[], Awaitable[float | None]], backoff: Backoff
    ) -> None:
        """Runs the housekeeping until cancelled."""
        housekeeping = Housekeeping(Statements(database, SQL))
        while True:
            jitter = 0.5 + backoff.random.random()
            if self._started.is_set():
                await asyncio.sleep(HOUSEKEEPING_S * jitter)
            else:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._started.wait(), DORMANT_HOUSEKEEPING_S * jitter)
            await housekeeping.run(keep_s=await keep_s())
            backoff.reset()

    async def prune(
        self, database: Database, keep_s: Callable[[], Awaitable[float | None]], is_late: Callable[[], bool]
    ) -> None:
        """Runs one round of the housekeeping."""
        await Housekeeping(Statements(database, SQL)).run(is_late, keep_s=await keep_s())

    async def failing_targets(self, database: Database, *, backoffs_max: int, wait_s_max: float) -> list[str]:
        """Returns the targets that are backing off beyond one of these limits. A dormant kind knows none."""
        if self._deliverer is None:
            return []
        try:
            rows = await Statements(database, SQL).fetch("failing_targets.sql", backoffs_max, wait_s_max)
        except DatabaseAway:
            raise
        except DatabaseError:
            # The role lacks the grants, which the deliverer logs.
            return []
        return [row["target"] for row in rows]

    async def stop(self) -> None:
        """Closes the deliverer, if it was loaded."""
        if self._deliverer is not None:
            await self._deliverer.close()
