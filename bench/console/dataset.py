"""Fills a database with a week of history and a long queue.

Kinds and tenants are skewed: the largest tenant has about a sixth of the jobs, and one kind and one tenant have only a
few old jobs. One job in a hundred has failed, with its tries. The same size always gives the same distribution.
"""

import asyncio
import sys
import time
from typing import Final

import asyncpg

COMMON_KIND: Final = "send_email"
RARE_KIND: Final = "yearly_report"
LARGE_TENANT: Final = "tenant-1"
RARE_TENANT: Final = "dormant"
TENANTS: Final = 10_000
CHUNK: Final = 250_000
"""The rows of one statement, after which progress is shown."""

_JOBS: Final = f"""
    WITH job AS (
        SELECT n, $3::timestamptz + n * $4::interval AS at,
               CASE WHEN n <= 5 THEN '{RARE_KIND}'
                    ELSE ('{{{COMMON_KIND},{COMMON_KIND},{COMMON_KIND},{COMMON_KIND},thumbnail,thumbnail,sync_crm,embed,
                            invoice,cleanup}}'::text[])[1 + mod(n, 10)] END AS kind,
               CASE WHEN n <= 5 THEN '{RARE_TENANT}' WHEN mod(n, 10) = 9 THEN NULL
                    ELSE 'tenant-' || floor({TENANTS} ^ ((abs(hashint4(n) / 2) / 2.0::float8 ^ 30) ^ 1.4)) END AS tenant
        FROM generate_series($1::integer, $2::integer) AS n
    ), row AS (
        SELECT *, (lpad(to_hex((date_part('epoch', at) * 1000)::bigint << 16 | 28672), 16, '0') || $5
                   || lpad(to_hex(n), 15, '0'))::uuid AS id,
               ('{{"order": {{"id": ' || n || ', "total": 19.9}}, "to": "customer-' || n || '@example.com"}}')::jsonb
                   AS payload,
               abs(mod(hashint4(-n), 1000)) AS luck,
               CASE WHEN $6::integer > 0 THEN chr(10) || '{{"user_id":' || abs(mod(hashint4(n + 1), $6)) || '}}' END
                   AS trace
        FROM job
    )"""
_ENDED: Final = f"""{_JOBS}
    INSERT INTO rota.ended_jobs (id, kind, tenant, payload, created_at, run_after, started_at, finished_at, state,
                                 tries, lease_epoch, max_tries, priority, place, leased_by, last_error, trace)
    SELECT id, kind, tenant, payload, at, at, at + luck * interval '2 ms', at + luck * interval '3 ms',
           CASE WHEN luck < 10 THEN 'failed' WHEN luck = 10 THEN 'cancelled' ELSE 'done' END,
           CASE WHEN luck < 10 THEN 3 ELSE 1 END, CASE WHEN luck < 10 THEN 3 ELSE 1 END, 3, 0, 'worker',
           'worker-1:7:0a1b2c3d',
           CASE WHEN luck < 7 THEN 'TimeoutError: no response within 30 s' WHEN luck < 10 THEN 'KeyError: ''to''' END,
           trace
    FROM row"""
_QUEUED: Final = f"""{_JOBS}
    INSERT INTO rota.open_jobs (id, kind, tenant, payload, created_at, run_after, trace)
    SELECT id, kind, tenant, payload, at, CASE WHEN luck < 100 THEN at + interval '2 days' ELSE at END, trace
    FROM row"""
_TRIES: Final = """
    INSERT INTO rota.tries (job_id, epoch, started_at, ended_at, holder, ended, error)
    SELECT id, epoch, started_at, finished_at, leased_by, CASE WHEN epoch = 3 THEN 'failed' ELSE 'retry' END, last_error
    FROM rota.ended_jobs CROSS JOIN generate_series(1, 3) AS epoch WHERE state = 'failed'"""
_PASS: Final = f"""
    INSERT INTO rota.passes (name, schedule, priority, due_at, created_at, extra)
    VALUES ('{RARE_KIND}', 'cron 0 0 1 1 * UTC', 0, now() + interval '1 day', now(), false)"""
_INDEXES: Final = """
    SELECT indexrelid::regclass::text AS name, pg_get_indexdef(indexrelid) AS definition FROM pg_index
    WHERE indrelid IN ('rota.open_jobs'::regclass, 'rota.ended_jobs'::regclass) AND NOT indisprimary"""


async def fill(dsn: str, *, ended: int, queued: int, users: int = 0) -> None:
    """Adds the jobs to a migrated database. The indexes are built afterwards, which is several times faster.

    With `users`, each job has one of so many values of `user_id` in its metadata.
    """
    settings = {"maintenance_work_mem": "512MB", "jit": "off"}
    began = time.monotonic()

    def progress(what: str) -> None:
        print(
            f"loading {ended:,} ended and {queued:,} queued jobs: {what} ({time.monotonic() - began:.0f} s)",
            file=sys.stderr,
        )

    async with asyncpg.create_pool(dsn, min_size=2, max_size=2, server_settings=settings) as pool:
        indexes = await pool.fetch(_INDEXES)
        for index in indexes:
            await pool.execute(f"DROP INDEX {index['name']}")

        async def add(statement: str, jobs: int, *, since: str, until: str, variant: str) -> None:
            start, apart = await pool.fetchrow(
                "SELECT now() - $1::text::interval, ($1::text::interval - $2::text::interval) / $3", since, until, jobs
            )
            for first in range(1, jobs + 1, CHUNK):
                last = min(first + CHUNK - 1, jobs)
                await pool.execute(statement, first, last, start, apart, variant, users)
                if last == jobs or last % (4 * CHUNK) == 0:
                    progress(f"{last:,} rows")

        await asyncio.gather(
            add(_ENDED, ended, since="166 hours", until="1 minute", variant="8"),
            add(_QUEUED, queued, since="6 hours", until="1 minute", variant="9"),
        )
        await asyncio.gather(*(pool.execute(index["definition"]) for index in indexes))
        progress("indexes built")
        await pool.execute(_TRIES)
        await pool.execute(_PASS)
        await pool.execute("VACUUM (FREEZE, ANALYZE)")
        progress("done")
