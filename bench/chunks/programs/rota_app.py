"""The app of Rota's two programs."""

import asyncio
import sys
from collections.abc import AsyncIterator
from typing import Any

import asyncpg

import rota
from bench.chunks import call
from rota.io.postgres import migrate

app = rota.App(dsn=call.DSN)


@app.lifespan
async def open_pool() -> AsyncIterator[dict[str, Any]]:
    """Opens a connection for each call. The pool sends no query to reset one, as the other systems send none."""

    async def keep(_connection: asyncpg.Connection) -> None:
        pass

    async with asyncpg.create_pool(call.DSN, min_size=call.CALLS, max_size=call.CALLS, reset=keep) as pool:
        yield {"pool": pool}


def fill(task: Any) -> None:
    """Installs Rota's schema, and adds as many jobs as the command line says."""
    asyncio.run(migrate.up(app.target))
    app.sync.enqueue_many([task.new(call.item(number)) for number in range(int(sys.argv[2]))])
