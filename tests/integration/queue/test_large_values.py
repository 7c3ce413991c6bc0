"""PostgreSQL prints and copies a large payload or result no more often than it must."""

import json

import asyncpg
import pytest

from rota.model.lease import Lease
from rota.queue.io.rows import finish_parameters
from rota.queue.io.statements import queue_arguments, queue_sql
from rota.queue.job import Finish, Outcome

# The size check of job_ok prints the payload. PostgreSQL keeps no statistics on a function that it inlines.
COUNT_CHECKS = """
    CREATE SEQUENCE checks;
    ALTER FUNCTION rota.job_ok RENAME TO uncounted;
    CREATE FUNCTION rota.job_ok(text, jsonb, text, text, timestamptz, float8, integer, text, float8) RETURNS boolean
        LANGUAGE plpgsql STABLE AS $$
    BEGIN
        PERFORM nextval('checks');
        RETURN rota.uncounted($1, $2, $3, $4, $5, $6, $7, $8, $9);
    END $$"""
RUNNING = """
    INSERT INTO rota.open_jobs (id, kind, payload, state, lease_epoch, leased_by)
    SELECT gen_random_uuid(), 'work', '{}', 'leased', 1, 'worker' FROM generate_series(1, 3) RETURNING id"""


@pytest.fixture
async def conn(migrated_dsn):
    conn = await asyncpg.connect(migrated_dsn)
    yield conn
    await conn.close()


@pytest.mark.parametrize("keys", [[None], ["a"], [None, "a", None, "b"]])
async def test_an_enqueue_checks_each_payload_once(conn, keys):
    await conn.execute(COUNT_CHECKS)
    jobs = [json.dumps({"kind": "work", "dedupe_key": key, "dedupe_scope": key and "open"}) for key in keys]
    await conn.fetch(queue_sql("enqueue_many.sql", "rota"), "\n".join(jobs), ["{}"] * len(jobs), None)
    assert await conn.fetchval("SELECT last_value FROM checks") == len(jobs)


async def test_a_completion_keeps_no_intermediate_copy_of_its_results(conn):
    ids = sorted(row["id"] for row in await conn.fetch(RUNNING))
    results = dict(zip(ids, [json.dumps("a" * 200_000), None, json.dumps("b" * 200_000)], strict=True))
    finishes = [Finish(Lease(job_id, 1), Outcome.DONE, result=result) for job_id, result in results.items()]
    # A copy would not fit into this memory, and must not go to a file.
    await conn.execute("SET work_mem = '64kB'; SET temp_file_limit = 0")
    arguments = queue_arguments("finish.sql", **finish_parameters(finishes, holder=None))
    await conn.fetch(queue_sql("finish.sql", "rota"), *arguments)
    assert dict(await conn.fetch("SELECT id, result FROM rota.ended_jobs")) == results
