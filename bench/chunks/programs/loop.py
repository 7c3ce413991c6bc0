"""A hand-written loop over a table. Each turn deletes some rows, makes the call, and commits."""

import asyncio
import sys
from typing import Final

import asyncpg
import msgspec
import uvloop

from bench.chunks import call

TAKE: Final = f"""
    DELETE FROM pending WHERE id = ANY (ARRAY(
        SELECT id FROM pending ORDER BY id LIMIT {call.SIZE} FOR UPDATE SKIP LOCKED
    ))
    RETURNING payload
"""


async def fill(count: int) -> None:
    """Creates the table with its rows."""
    connection = await asyncpg.connect(call.DSN)
    await connection.execute("CREATE TABLE pending (id bigserial PRIMARY KEY, payload jsonb NOT NULL)")
    payloads = [msgspec.json.encode(call.item(number)).decode() for number in range(count)]
    await connection.execute("INSERT INTO pending (payload) SELECT unnest($1::jsonb[])", payloads)
    await connection.close()


async def work() -> None:
    """Runs one loop for each concurrent call, until the process is killed."""
    connections = [await asyncpg.connect(call.DSN) for _ in range(call.CALLS)]
    await asyncio.gather(*map(_loop, connections))


async def _loop(connection: asyncpg.Connection) -> None:
    decode = msgspec.json.Decoder(call.Item).decode
    while True:
        async with connection.transaction():
            items = [decode(row["payload"]) for row in await connection.fetch(TAKE)]
            if items:
                await call.arun(items, connection)
        if not items:
            await asyncio.sleep(call.WAIT_S)


if __name__ == "__main__":
    uvloop.run(fill(int(sys.argv[2])) if sys.argv[1] == "fill" else work())
