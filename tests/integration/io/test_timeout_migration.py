"""Migration 0022 changes only the catalog, and keeps the grants of the functions that it recreates."""

import asyncpg
import pytest

from rota.io.postgres.database import Target
from rota.io.postgres.migrate import up
from tests.old_schemas import install_archived

pytestmark = pytest.mark.ci

FILES = "SELECT pg_relation_filenode('rota.open_jobs'), pg_relation_filenode('rota.ended_jobs')"
MAY_CALL = """
    SELECT has_function_privilege($1, oid, 'EXECUTE') FROM pg_proc
    WHERE pronamespace = 'rota'::regnamespace AND proname ~ '^enqueue(_many)?$' ORDER BY proname
"""


async def test_the_job_tables_and_the_grants_stay(dsn):
    install_archived(dsn, 21)
    conn = await asyncpg.connect(dsn)
    try:
        await conn.execute(
            "SELECT rota.enqueue('work'); REVOKE EXECUTE ON FUNCTION rota.enqueue FROM PUBLIC; "
            "GRANT EXECUTE ON FUNCTION rota.enqueue TO pg_monitor"
        )
        files = await conn.fetchrow(FILES)
        await up(Target(dsn))
        assert await conn.fetchrow(FILES) == files
        assert tuple(await conn.fetchrow("SELECT kind, timeout_s FROM rota.jobs")) == ("work", None)
        assert [may for (may,) in await conn.fetch(MAY_CALL, "pg_monitor")] == [True, True]
        assert [may for (may,) in await conn.fetch(MAY_CALL, "public")] == [False, True]
    finally:
        await conn.close()
