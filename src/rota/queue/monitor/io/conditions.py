"""Reads the keys and queues that hold up jobs."""

from dataclasses import replace
from datetime import datetime
from typing import Final

from rota.io.postgres.database import Database
from rota.queue.fleet.liveness import LIVE_S
from rota.queue.job import JobRow, State
from rota.queue.monitor.conditions import WAITING_MAX, BlockedKey, UnservedQueue, examine_conditions
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.io.waits import WaitQueries
lazy from rota.queue.monitor.facts import EndFacts, JobAhead, KeyUse, OpenTransaction
lazy from rota.queue.monitor.health import Check

NAMED_MAX: Final = 3
"""The most keys, and the most queues, that get a finding of their own."""


async def key_uses(database: Database, job: JobRow) -> list[KeyUse]:
    """Returns the first jobs that hold the key for which this job is parked."""
    if job.key_stage not in ("order", "limit"):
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


async def job_ahead(database: Database, job: JobRow) -> JobAhead | None:
    """Returns the job that has to end before this one may start, because they have the same unique key."""
    if job.state is not State.QUEUED:
        return None
    rows = await monitor_statements(database).fetch("why_serial_key.sql", job.id, job.now)
    return JobAhead(**rows[0]) if rows else None


async def unknown_since(database: Database, job: JobRow) -> datetime | None:
    """Returns since when a queued job waits for a worker that knows all its arguments, if it does."""
    if job.state is not State.QUEUED or job.last_error is None:
        return None
    rows = await monitor_statements(database).fetch("why_unknown_argument.sql", job.id)
    return rows[0]["unknown_since"] if rows else None


async def open_transactions(database: Database, job: JobRow) -> list[OpenTransaction]:
    """Returns the transactions that have to end before a job with a key of the queued scope may start."""
    if job.state is not State.QUEUED or job.dedupe_key is None:
        return []
    rows = await monitor_statements(database).fetch("why_open_transaction.sql", job.id)
    return [OpenTransaction(**row) for row in rows]


async def uses_of_key(
    database: Database, key_type: str, key: str, *, concurrency: int | None, rate_count: int | None, now: datetime
) -> list[KeyUse]:
    """Returns what holds an `order` key, or a `limit` key with these limits."""
    rows = await monitor_statements(database).fetch("why_key.sql", key_type, key, rate_count, now, concurrency)
    return [KeyUse(**row) for row in rows]


async def end_facts(database: Database, job: JobRow) -> EndFacts:
    """Returns what decides the advice for a job that has ended without success."""
    if job.finished_at is None or job.state is State.DONE:
        return EndFacts()
    sql = monitor_statements(database)
    rows = await sql.fetch("why_ended.sql", job.id)
    if not rows:
        return EndFacts()
    facts = EndFacts(blocks_key=rows[0]["blocks_key"], duplicate=rows[0]["duplicate"])
    if not await WaitQueries(database).allowed():
        return facts
    causes = await sql.fetch("why_cancelled.sql", job.id)
    if not causes:
        return facts
    return replace(facts, cause=causes[0]["id"], cause_is_deleted=causes[0]["is_deleted"])


async def check_conditions(database: Database) -> list[Check]:
    """Checks for order keys that a failed job blocks, and for queues without a worker."""
    sql = monitor_statements(database)
    keys = [BlockedKey(**row) for row in await sql.fetch("blocked_keys.sql", NAMED_MAX, WAITING_MAX)]
    queues = [UnservedQueue(**row) for row in await sql.fetch("unserved_queues.sql", LIVE_S, NAMED_MAX)]
    return list(examine_conditions(keys, queues))
