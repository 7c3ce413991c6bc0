"""The readiness of a console: it is ready while one of its databases answers, and until it stops."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from rota.app import App
from rota.io.cancellation import cancel_and_wait
from rota.io.health.database import Check, DatabaseHealth
from rota.io.health.state import DRAINING, STARTING


class Readiness:
    """Checks the databases of an app in the background, so that a probe makes no query.

    Attributes:
        draining: Set it when the console begins to stop.
        known: Set once a database has answered, or all have failed.
    """

    def __init__(self, app: App) -> None:
        apps = [app.on(name) for name in app.settings.databases if app.settings.database is None] or [app]
        self._checks = {DatabaseHealth(self._on_change): _check_of(one) for one in apps}
        self.draining = False
        self.known = asyncio.Event()

    def unready(self) -> str | None:
        """Returns why the console is not ready, or None if it is."""
        causes = [database.cause for database in self._checks]
        if self.draining:
            return DRAINING
        if None in causes:
            return None
        return STARTING if STARTING in causes else causes[0]

    @contextlib.asynccontextmanager
    async def checking(self) -> AsyncIterator[None]:
        """Runs the checks for the duration of the block."""
        tasks = [asyncio.create_task(database.monitor(check)) for database, check in self._checks.items()]
        try:
            yield
        finally:
            await cancel_and_wait(tasks)

    def _on_change(self) -> None:
        if self.unready() != STARTING:
            self.known.set()


def _check_of(app: App) -> Check:
    schema_checked = False

    async def check() -> None:
        nonlocal schema_checked
        if not schema_checked:
            await app.start()  # Opens a connection of its own, so it is not repeated.
            schema_checked = True
        await (await app._database()).fetch("SELECT 1")

    return check
