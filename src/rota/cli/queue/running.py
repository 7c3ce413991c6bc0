"""Runs a short command on the job store."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager

from rota.app import App
from rota.cli.options import read_settings
from rota.cli.queue.job_ids import database_with
from rota.queue.io.store import Store


@asynccontextmanager
async def opened_app(*, dsn: str | None, schema: str | None, ids: Sequence[str] = ()) -> AsyncIterator[App]:
    """Connects to the database. If there are several and none is selected, that is the one with the jobs `ids`."""
    app = App(settings=read_settings(dsn=dsn, schema=schema))
    try:
        name = await database_with(app, ids)
        program = app if name is None else app.on(name)
        await program.start()
        yield program
    finally:
        await app.stop()


def run_on_store(
    work: Callable[[Store], Awaitable[None]], *, dsn: str | None, schema: str | None, ids: Sequence[str] = ()
) -> None:
    """Connects to the database as `opened_app` does, and awaits `work`."""

    async def run() -> None:
        async with opened_app(dsn=dsn, schema=schema, ids=ids) as program:
            await work(await program._store())

    asyncio.run(run())
