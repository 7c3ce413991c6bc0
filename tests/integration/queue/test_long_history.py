"""What runs every minute, and what people ask in trouble, reads little of a history that is long and has aged."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import nullcontext
from datetime import timedelta
from random import Random

import psycopg
import pytest

from rota.io.postgres import migrate
from rota.io.postgres.database import Database, Target, statement
from rota.queue.io.store import Store
from rota.queue.kind import Kind
from rota.queue.retention import LOOK_AT
from rota.worker.io.pruner import Pruner
from tests.postgres_servers import Server

JOBS = 2 * LOOK_AT + 1000
FAILED = 1000
PAGES_MAX = 200
"""Of a table that has about 800."""
ADD = """
    INSERT INTO rota.ended_jobs (id, run_after, created_at, finished_at, lease_epoch, priority, tries, state, place,
                                 kind, payload)
    SELECT lpad(to_hex(n), 32, '0')::uuid, now(), now(), now() - %(ago)s + n * %(apart)s, 1, 0, 1,
           CASE WHEN n <= %(failed)s THEN 'failed' ELSE 'done' END, 'worker',
           CASE WHEN mod(n, 4) = 0 THEN 'brief' ELSE 'usual' END, '{}'
    FROM generate_series(1, %(jobs)s) AS n
"""


def add(conn: psycopg.Connection, *, days_ago: int, apart_s: float) -> None:
    """A history that begins with an outage; each fourth job is of the kind `brief`."""
    conn.execute(ADD, {"ago": timedelta(days_ago), "apart": timedelta(0, apart_s), "failed": FAILED, "jobs": JOBS})


@pytest.fixture(scope="module")
def aged_dsn(server: Server) -> Iterator[str]:
    """Yesterday's jobs, in the pages that retention has emptied of last month's."""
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


ASKED = {
    "retention of a week": ("prune", "NULL, '{}', false, 604800, now() - interval '7 days 3 min', 5000, NULL, 20000"),
    "the same afresh": ("prune", "NULL, '{}', false, 604800, NULL, 5000, NULL, 20000"),
    "a piece for a rare kind": ("prune", "'rare', '{}', false, 60, NULL, 5000, NULL, 1000"),
    "the last minute": ("ended", "60, NULL, NULL"),
    "the last failures": ("last_failed", "NULL, 20, 100"),
    "the newest": ("list", "NULL, NULL, NULL, NULL, NULL, NULL, 50, NULL"),
    "what waits": ("list", "NULL, '{queued}', NULL, NULL, NULL, NULL, 50, NULL"),
    "what went wrong": ("list", "NULL, '{failed,cancelled}', NULL, NULL, NULL, NULL, 50, NULL"),
}


@pytest.mark.parametrize("asked", ASKED)
async def test_few_pages_are_read(aged: Database, asked: str) -> None:
    name, arguments = ASKED[asked]
    async with aged.acquire() as conn:
        await conn.execute("PREPARE asked AS " + statement("rota.queue.io.sql", f"{name}.sql", "rota"))
        said = await conn.fetchval(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) EXECUTE asked ({arguments})")
    plan = json.loads(said)[0]["Plan"]
    assert plan["Shared Hit Blocks"] + plan["Shared Read Blocks"] < PAGES_MAX


@pytest.mark.parametrize("apart_s", [1, 0], ids=["one by one", "all at one moment"])
async def test_a_kind_that_stays_briefly_is_found_in_all_pieces(migrated_dsn: str, apart_s: float) -> None:
    database = Database(Target(migrated_dsn), size=1)
    kinds = [Kind(name="brief", keep_s=60, keep_failed_s=60)]
    pruner = Pruner(Store(database), kinds, keep_s=604_800, keep_failed_s=604_800, random=Random(1))
    with psycopg.connect(migrated_dsn, autocommit=True) as conn:
        add(conn, days_ago=1, apart_s=apart_s)
        try:
            assert await asyncio.wait_for(pruner.prune(), 60) == JOBS // 4
        finally:
            await database.stop()
        left = conn.execute("SELECT kind, count(*) FROM rota.ended_jobs GROUP BY kind").fetchall()
    assert left == [("usual", JOBS - JOBS // 4)]


@pytest.mark.parametrize("whole", [True, False], ids=["whole", "broken off"])
async def test_an_index_that_was_built_beforehand_is_kept_if_it_is_whole(dsn: str, whole: bool) -> None:
    index = "SELECT indexrelid, indisvalid FROM pg_index WHERE indexrelid = 'rota.ended_jobs_age'::regclass"
    with psycopg.connect(dsn, autocommit=True) as conn, psycopg.connect(dsn) as writer:
        for number in range(1, 13):
            conn.execute(";".join(migrate.step_sql("rota", number)))
        if not whole:
            writer.execute("DELETE FROM rota.ended_jobs")
            conn.execute("SET lock_timeout = '50ms'")
        with nullcontext() if whole else pytest.raises(psycopg.errors.LockNotAvailable):
            conn.execute("CREATE INDEX CONCURRENTLY ended_jobs_age ON rota.ended_jobs (finished_at)")
        writer.rollback()
        ((before, _),) = conn.execute(index).fetchall()
        await migrate.up(Target(dsn))
        ((after, valid),) = conn.execute(index).fetchall()
    assert valid and (after == before) is whole


def test_no_job_ends_in_a_state_that_is_none(aged_dsn: str) -> None:
    with pytest.raises(psycopg.errors.CheckViolation), psycopg.connect(aged_dsn) as conn:
        conn.execute("UPDATE rota.ended_jobs SET state = 'queued'")
