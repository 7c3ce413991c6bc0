"""A handler whose lease has expired gets one exception, and is dropped if it awaits again."""

import asyncio
import gc

import asyncpg
import pytest

from rota.queue.client.io.transactions import atomic


@pytest.mark.ci
async def test_a_handler_that_is_dropped_during_its_rollback_leaves_no_error(dsn):
    errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _loop, context: errors.append(context))
    conn = await asyncpg.connect(dsn)

    async def handler():
        async with atomic(conn, block=True):
            await asyncio.sleep(0)

    coroutine = handler()
    while (awaited := coroutine.send(None)) is not None:
        await asyncio.wait([awaited])
    await asyncio.wait([coroutine.throw(asyncio.CancelledError())])
    del coroutine
    for _ in range(5):
        gc.collect()
        await asyncio.sleep(0)

    assert not conn.is_in_transaction()
    await conn.close()
    assert errors == []
