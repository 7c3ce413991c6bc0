"""Runs an app on either store, for the rules that `rota.testing` implements apart from PostgreSQL."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial

import rota
from rota.io.postgres.database import Target
from rota.testing import drain, in_memory
from tests.conformance.queues import empty


def app_on(target: Target | None) -> rota.App:
    return rota.App(settings=rota.Settings(dsn=target and target.dsn, poll_s=0.05))


@asynccontextmanager
async def draining(app: rota.App) -> AsyncIterator[Callable[..., Awaitable[object]]]:
    """Gives an app of `app_on` an empty queue, and yields the function that runs its jobs. That takes `for_s`."""
    if app.settings.dsn is None:
        with in_memory(app) as queue:
            yield queue.drain
        return
    async with app:
        await empty(await app._database())
        yield partial(drain, app)
