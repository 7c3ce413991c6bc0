"""Pruning and operators' queries read few pages, even with a long history in a fragmented table."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from datetime import timedelta

import psycopg
import pytest

from rota.io.postgres.database import Database, Target, statement
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.history.retention import SCAN_ROWS
from rota.queue.io.store import Store
from tests.postgres_servers import Server
from tests.pruning import pruner_of

pytestmark = pytest.mark.ci

JOBS = 2 * SCAN_ROWS + 1000
FAILED = 1000
PAGES_MAX = 200
"""The table has about 800 pages."""
ADD = """
    INSERT INTO rota.ended_jobs (id, run_after, created_at, finished_at, lease_epoch, priority, tries, state, place,
                                 kind, payload)
    SELECT lpad(to_hex(n), 32, '0')::uuid, now(), now(), now() - %(ago)s + n * %(apart)s, 1, 0, 1,
           CASE WHEN n <= %(failed)s THEN 'failed' ELSE 'done' END, 'worker',
           CASE WHEN mod(n, 4) = 0 THEN 'brief' ELSE 'usual' END, '{}'
    FROM generate_series(1, %(jobs)s) AS n
"""


def add(conn: psycopg.Connection, *, days_ago: int, apart_s: float) -> None:
    """Adds a history that begins with an outage. Every fourth job is of the kind `brief`."""
    conn.execute(ADD, {"ago": timedelta(days_ago), "apart": timedelta(0, apart_s), "failed": FAILED, "jobs": JOBS})


@pytest.fixture(scope="module")
def aged_dsn(server: Server) -> Iterator[str]:
    """A database with yesterday's jobs, stored in the pages from which last month's were pruned."""
    with server.database(template=server.template()) as dsn:
        with psycopg.connect(dsn, autocommit=True) as conn:
            add(conn, days_ago=30, apart_s=1)
            conn.execute("VACUUM rota.ended_jobs")
            conn.execute("DELETE FROM rota.ended_jobs")
            conn.execute("VACUUM (TRUNCATE false) rota.ended_jobs")
            add(conn, days_ago=1, apart_s=1)
            conn.execute("VACUUM ANALYZE rota.ended_jobs")
        yield dsn


@pytest.fixture
async def aged(aged_dsn: str) -> AsyncIterator[Database]:
    database = Database(Target(aged_dsn), size=1)
    yield database
    await database.stop()


QUERIES = {
    "prune from a known time": (
        "prune",
        "NULL, '{}', false, 604800, now() - interval '7 days 3 min', 5000, NULL, 20000, 500000",
    ),
    "prune from the beginning": ("prune", "NULL, '{}', false, 604800, NULL, 5000, NULL, 20000, 500000"),
    "prune a rare kind": ("prune", "'rare', '{}', false, 60, NULL, 5000, NULL, 1000, 500000"),
    "count the last minute": ("ended", "60, NULL, NULL"),
    "list the last failures": ("last_failed", "NULL, 20, 100, 2000"),
    "list the newest": ("list", "NULL, NULL, NULL, NULL, NULL, NULL, 50, NULL"),
    "list queued": ("list", "NULL, '{queued}', NULL, NULL, NULL, NULL, 50, NULL"),
    "list failed": ("list", "NULL, '{failed,cancelled}', NULL, NULL, NULL, NULL, 50, NULL"),
}


@pytest.mark.soak
@pytest.mark.parametrize("query", QUERIES)
async def test_few_pages_are_read(aged: Database, query: str) -> None:
    name, arguments = QUERIES[query]
    async with aged.acquire() as conn:
        await conn.execute("PREPARE asked AS " + statement("rota.queue.io.sql", f"{name}.sql", "rota"))
        explained = await conn.fetchval(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) EXECUTE asked ({arguments})")
    plan = json.loads(explained)[0]["Plan"]
    assert plan["Shared Hit Blocks"] + plan["Shared Read Blocks"] < PAGES_MAX


@pytest.mark.soak
@pytest.mark.parametrize("apart_s", [1, 0], ids=["one by one", "all at one moment"])
async def test_kind_with_a_short_retention_is_pruned_from_every_chunk(migrated_dsn: str, apart_s: float) -> None:
    database = Database(Target(migrated_dsn), size=1)
    kinds = [KindSettings(name="brief", keep_s=60, keep_failed_s=60)]
    pruner = pruner_of(Store(database), 604_800, kinds)
    with psycopg.connect(migrated_dsn, autocommit=True) as conn:
        add(conn, days_ago=1, apart_s=apart_s)
        try:
            assert await asyncio.wait_for(pruner.prune(), 60) == JOBS // 4
        finally:
            await database.stop()
        left = conn.execute("SELECT kind, count(*) FROM rota.ended_jobs GROUP BY kind").fetchall()
    assert left == [("usual", JOBS - JOBS // 4)]


def test_ended_job_cannot_have_an_open_state(aged_dsn: str) -> None:
    with pytest.raises(psycopg.errors.CheckViolation), psycopg.connect(aged_dsn) as conn:
        conn.execute("UPDATE rota.ended_jobs SET state = 'queued'")
