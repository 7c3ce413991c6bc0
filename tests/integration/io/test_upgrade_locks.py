"""An upgrade from release 0.1.0 does not deadlock with the workers that keep running."""

import asyncio

import asyncpg
import pytest

from rota.io.postgres.database import Target
from rota.io.postgres.migrate import require_current, up
from tests.old_schemas import install_archived

pytestmark = pytest.mark.ci

RELEASED = 14
WAITING = """
    SELECT EXISTS (SELECT FROM pg_locks
                   WHERE NOT granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))
"""


# A completion locks ended_jobs first if it is a prepared statement, and otherwise open_jobs.
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("ended_jobs IN ROW EXCLUSIVE MODE", "open_jobs"),
        ("open_jobs IN ROW EXCLUSIVE MODE", "ended_jobs"),
        ("open_jobs IN ACCESS SHARE MODE", "open_jobs"),
        ("open_jobs IN ACCESS SHARE MODE", "jobs"),
    ],
)
async def test_a_writer_may_lock_the_job_tables_in_any_order(dsn, first, second):
    install_archived(dsn, RELEASED)
    writer = await asyncpg.connect(dsn)
    try:
        async with asyncio.timeout(60), asyncio.TaskGroup() as tasks, writer.transaction():
            await writer.execute(f"LOCK TABLE rota.{first}")
            tasks.create_task(up(Target(dsn)))
            while not await writer.fetchval(WAITING):
                await asyncio.sleep(0.02)
            await writer.execute(f"LOCK TABLE rota.{second} IN ROW EXCLUSIVE MODE")
            await writer.execute("LOCK TABLE rota.tries IN ROW EXCLUSIVE MODE")
    finally:
        await writer.close()
    await require_current(Target(dsn))
