"""Fills a database with a week of history, a backlog and running jobs. Equal sizes give equal ids."""

from dataclasses import dataclass
from datetime import datetime

from rota.io.postgres.database import Connection

SLOTS = 20
"""Of each worker, which holds 50 jobs and so has prefetched the rest."""


@dataclass(frozen=True)
class Sizes:
    ended: int
    queued: int
    running: int


def _jobs(since: str, until: str, variant: str) -> str:
    """$1 jobs that were created between these times before $2. The oldest have a rare task and a rare tenant."""
    return f"""
        SELECT n, at, (rota.uuid_v7_head(at, 0) || '{variant}' || lpad(to_hex(n), 15, '0'))::uuid AS id,
               CASE WHEN n <= 4 THEN 'rare' ELSE 'task' || mod(n, 3) END AS kind,
               CASE WHEN n <= 2 THEN 'tiny' WHEN mod(n, 4) > 0 THEN 'tenant' || mod(n, 5) END AS tenant
        FROM generate_series(1, $1::integer) AS n, LATERAL (
            SELECT $2::timestamptz - interval '{since}' + (interval '{since}' - interval '{until}') * n / $1
        ) AS t (at)"""


ENDED = f"""
    INSERT INTO rota.ended_jobs (id, created_at, run_after, started_at, finished_at, kind, tenant, payload, state,
                                 place, lease_epoch, priority, tries, leased_by, last_error)
    SELECT id, at, at, at, at, kind, tenant, jsonb_build_object('n', n), state, 'worker', 1, 0, 1, 'worker0',
           CASE WHEN state = 'failed' THEN 'KeyError: to' END
    FROM ({_jobs("7 days", "2 hours", "8")}) AS job,
         LATERAL (SELECT CASE WHEN mod(n, 20) = 1 THEN 'failed' ELSE 'done' END) AS s (state)"""
TRIES = """
    INSERT INTO rota.tries (job_id, epoch, started_at, ended_at, holder, ended, error)
    SELECT id, 1, started_at, finished_at, leased_by, 'failed', last_error
    FROM rota.ended_jobs WHERE state = 'failed'"""
STEPS = """
    INSERT INTO rota.steps (job_id, name, number, type, state)
    SELECT id, 'charge', 1, 'step', 'done' FROM rota.ended_jobs WHERE kind = 'task0'"""
QUEUED = f"""
    INSERT INTO rota.open_jobs (id, created_at, run_after, kind, tenant, payload, queue)
    SELECT id, at, at + CASE WHEN mod(n, 7) = 0 THEN interval '1 day' ELSE '0' END, kind, tenant,
           jsonb_build_object('n', n), CASE WHEN mod(n, 11) = 0 THEN 'mail' END
    FROM ({_jobs("1 hour", "20 minutes", "9")}) AS job"""
RUNNING = f"""
    INSERT INTO rota.open_jobs (id, created_at, run_after, kind, tenant, payload, state, lease_epoch, tries, leased_by,
                                started_at, heartbeat_at, lease_until)
    SELECT id, at, at, kind, tenant, jsonb_build_object('n', n), 'leased', 1, 1, 'worker' || n / 50,
           at, at - interval '1 microsecond', at + interval '1 day'
    FROM ({_jobs("90 minutes", "70 minutes", "a")}) AS job"""
WORKERS = f"""
    INSERT INTO rota.servers (holder, host, pid, version, role, settings_digest, kinds, running, passes, draining,
                              started_at, seen_at, facts)
    SELECT DISTINCT leased_by, 'host', 1, '0.7.0', 'all', '', kinds, kinds, '{{}}'::jsonb, false, now(),
           now() + interval '1 hour',
           '{{"concurrency": {SLOTS}, "concurrency_kinds": ["task0", "task1", "task2"]}}'::jsonb
    FROM rota.open_jobs, jsonb_build_object('task0', {SLOTS}, 'task1', {SLOTS}, 'task2', {SLOTS}) AS kinds
    WHERE state = 'leased'"""


async def add_backlog(conn: Connection, sizes: Sizes, now: datetime) -> None:
    await conn.execute(QUEUED, sizes.queued, now)


async def add_work(conn: Connection, sizes: Sizes, now: datetime) -> None:
    """Adds what workers leave behind: ended jobs, running jobs and current summaries."""
    await conn.execute(ENDED, sizes.ended, now)
    await conn.execute(RUNNING, sizes.running, now)
    for statement in (TRIES, STEPS, WORKERS):
        await conn.execute(statement)
    while await conn.fetchval("SELECT rota.roll_up()"):
        pass
    await conn.execute("SELECT rota.count_queued()")
    await conn.execute("UPDATE rota.queued_counts SET recount_at = counted_at + interval '1 hour'")
