"""The assertions of `rota.testing` that read a real database. `test_testing.py` has them for each library."""

import psycopg
import pytest

import rota
from rota.testing import (
    assert_enqueued_on,
    assert_enqueued_on_sync,
    assert_not_enqueued_on,
    assert_not_enqueued_on_sync,
)


async def test_assertions_see_the_uncommitted_jobs_of_their_own_connection(migrated_dsn):
    async with rota.App(dsn=migrated_dsn) as app, await psycopg.AsyncConnection.connect(migrated_dsn) as conn:
        await app.enqueue("greet", "Ada", tenant="acme", conn=conn)
        await assert_enqueued_on(conn, "greet", count=1, payload="Ada", tenant="acme")
        await assert_not_enqueued_on(conn, "greet", payload="Bob")
        with psycopg.connect(migrated_dsn) as other:
            assert_not_enqueued_on_sync(other, "greet")
            with pytest.raises(AssertionError, match="Nothing was added"):
                assert_enqueued_on_sync(other, "greet")
