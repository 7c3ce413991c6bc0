"""The processes of a Celery worker share the connections of its sidecar."""

import asyncio
import socket

import psycopg
import pytest

from rota.contrib.celery.broker import SQL
from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.consumer.shared_pool import PoolServer
from rota.io.postgres.database import Database, Target
from rota.io.postgres.statements import Statements
from tests.integration.celery_apps.rig import Shop, outcome
from tests.integration.programs import until

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
NAMES = (
    "SELECT application_name FROM pg_stat_activity WHERE datname = current_database() AND application_name ~ '^rota'"
)
MORE = """
@app.task(name="text")
def text(size):
    return "x" * size
"""
NOTE_WRITERS = "ALTER TABLE rota.celery_values ADD writer text DEFAULT current_setting('application_name')"


@pytest.mark.ci
def test_an_occasional_result_needs_no_connection_and_an_idle_worker_holds_three(migrated_dsn, tmp_path):
    with psycopg.connect(migrated_dsn) as conn:
        conn.execute(NOTE_WRITERS)
    with Shop(tmp_path, migrated_dsn, MORE) as shop, shop.celery_worker("-c", "1"):
        for size in (1, protocol.REQUEST_BYTES_MAX):
            assert outcome(shop.s("text", size).delay()) == "x" * size
        assert shop.sql("SELECT writer FROM rota.celery_values ORDER BY expires_at") == [("rota worker",), ("rota",)]
        until(
            lambda: sorted(shop.sql(NAMES)) == [("rota heart",), ("rota wake-up",), ("rota worker",)], "the idle state"
        )
        assert shop.sql("TABLE rota.servers")[0].facts["connections"] == 10


async def test_the_sidecar_refuses_a_wrong_secret_and_a_statement_that_fails(migrated_dsn):
    database = Database(Target(migrated_dsn))
    server = PoolServer(Statements(database, SQL), b"secret")

    async def is_answered(secret, *args):
        (reader, caller), (_, own) = [await asyncio.open_connection(sock=end) for end in socket.socketpair()]
        await server.answer(protocol.Fetch(secret, "get.sql", args), own.transport)
        reply = await reader.read()
        caller.close()
        return bool(reply)

    try:
        assert not await is_answered(b"other", ["key"])
        assert not await is_answered(b"secret")
        assert await is_answered(b"secret", ["key"])
    finally:
        await database.stop()
