"""A server that leaves streamed rows unread for a while is not taken for a dead machine."""

import asyncio
import socket

import asyncpg
import pytest

from rota.io.postgres.database import Database, Target
from rota.io.postgres.job_pool import JobPool
from tests.faults.proxy import Proxy

TWO_SECONDS = "&keepalives_idle=1&keepalives_interval=1&keepalives_count=1"
STALL_S = 5
ROWS = [("x" * 10_000,)] * 1000
LIMIT_S = 120


def user_timeout_ms(conn):
    return conn._transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT)


async def csv_rows():
    for (text,) in ROWS:
        yield f"{text}\n".encode()


SENDS = {
    "executemany": lambda conn: conn.executemany("INSERT INTO notes VALUES ($1)", ROWS),
    "fetchmany": lambda conn: conn.fetchmany("INSERT INTO notes VALUES ($1) RETURNING 1", ROWS),
    "copy_records_to_table": lambda conn: conn.copy_records_to_table("notes", records=ROWS),
    "copy_to_table": lambda conn: conn.copy_to_table("notes", source=csv_rows(), format="csv"),
}


@pytest.fixture
async def busy(dsn):
    """A TCP address of a database that is slow to store the first row of each connection."""
    conn = await asyncpg.connect(dsn)
    await conn.execute(f"""
        CREATE FUNCTION stall() RETURNS boolean LANGUAGE plpgsql AS $$
        BEGIN
            IF current_setting('test.stalled', true) IS NULL THEN
                PERFORM set_config('test.stalled', 'yes', false), pg_sleep({STALL_S});
            END IF;
            RETURN true;
        END $$;
        CREATE TABLE notes (body text CHECK (stall()));
    """)
    await conn.close()
    with Proxy(dsn) as proxy:
        yield proxy.dsn + TWO_SECONDS


@pytest.mark.soak
async def test_rows_are_sent_to_a_busy_server(busy):
    async def by_a_handler(send, pooler):
        pool = JobPool(Target(busy, pooler=pooler), size=1)
        conn = await pool.acquire()
        try:
            await send(conn)
            assert user_timeout_ms(conn) == 2000
        finally:
            pool.release(conn, discard=True)
            await pool.stop()

    async def by_rota():
        database = Database(Target(busy))
        try:
            async with database.acquire() as conn:
                await SENDS["copy_to_table"](conn)
        finally:
            await database.stop()

    # All at once, so that the test waits for the server only once.
    sends = [by_a_handler(send, pooler) for send in SENDS.values() for pooler in ("none", "transaction")]
    async with asyncio.timeout(LIMIT_S):
        await asyncio.gather(by_rota(), *sends)


async def test_a_timeout_in_the_url_stays_in_force(busy):
    pool = JobPool(Target(f"{busy}&tcp_user_timeout=90000"), size=1)
    conn, seen = await pool.acquire(), []

    def no_rows():
        seen.append(user_timeout_ms(conn))
        yield from ()

    await conn.copy_records_to_table("notes", records=no_rows())
    pool.release(conn)
    await pool.stop()
    assert seen == [90_000]
