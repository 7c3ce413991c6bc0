"""Reads the keys, queues and older workers that hold up jobs."""

from datetime import datetime
from typing import Final

from rota.io.postgres.database import Database
from rota.queue.job import JobRow, State
from rota.queue.monitor.conditions import WAITING_MAX, BlockedKey, UnservedQueue, examine_conditions
from rota.queue.monitor.facts import EndFacts, KeyUse, UnmetNeed
from rota.queue.monitor.health import Check
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.older_workers import RELEASES, examine_needs
from rota.queue.monitor.waits import awaited_key
from rota.queue.servers import LIVE_S

NAMED_MAX: Final = 3
"""The most keys, and the most queues, that get a finding of their own."""
NEEDS_EXAMINED: Final = 500
"""How many jobs at each end of a queue are compared with the releases of the workers."""


async def key_uses(database: Database, job: JobRow) -> list[KeyUse]:
    """Returns the first jobs that hold the key for which this job is parked."""
    if awaited_key(job) is None:
        return []
    key = job.order_key if job.key_stage == "order" else job.limit_key
    return await uses_of_key(
        database,
        job.key_stage or "",
        key or "",
        concurrency=job.key_concurrency,
        rate_count=job.key_rate_count,
        now=job.now,
    )


async def uses_of_key(
    database: Database, key_type: str, key: str, *, concurrency: int | None, rate_count: int | None, now: datetime
) -> list[KeyUse]:
    """Returns what holds an `order` key, or a `limit` key with these limits."""
    rows = await monitor_statements(database).fetch("why_key.sql", key_type, key, rate_count, now, concurrency)
    return [KeyUse(**row) for row in rows]


async def end_facts(database: Database, job: JobRow) -> EndFacts:
    """Returns what decides the advice for a job that has ended without success."""
    sql = monitor_statements(database)
    if job.finished_at is None or job.state is State.DONE or not (rows := await sql.fetch("why_ended.sql", job.id)):
        return EndFacts()
    causes = await sql.fetch("why_cancelled.sql", job.id) if await WaitQueries(database).allowed() else []
    return EndFacts(*rows[0], *(causes[0] if causes else ()))


async def unmet_need(database: Database, job: JobRow) -> UnmetNeed | None:
    """Returns what this job needs that some workers are too old for."""
    rows = await monitor_statements(database).fetch("why_too_old.sql", job.id)
    return UnmetNeed(**rows[0]) if rows else None


async def check_conditions(database: Database) -> list[Check]:
    """Checks for order keys that a failed job blocks, for queues without a worker, and for workers that are too old."""
    sql = monitor_statements(database)
    keys = [BlockedKey(**row) for row in await sql.fetch("blocked_keys.sql", NAMED_MAX, WAITING_MAX)]
    queues = [UnservedQueue(**row) for row in await sql.fetch("unserved_queues.sql", LIVE_S, NAMED_MAX)]
    rows = await sql.fetch("unmet_needs.sql", LIVE_S, NEEDS_EXAMINED, max(RELEASES))
    needs = [(UnmetNeed(kind, feature, program, (), served), jobs) for kind, feature, program, served, jobs in rows]
    return [*examine_conditions(keys, queues), *examine_needs(needs)]
