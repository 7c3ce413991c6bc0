"""Stores the limits that operators set. Workers read them with their polls."""

from rota.io.postgres.database import Connection, Database
from rota.queue.io.statements import queue_statements
from rota.queue.limits import Override
lazy from rota.queue.fleet.overrides import LimitOverride


async def read_overrides(database: Database, *, conn: Connection | None = None) -> list[LimitOverride]:
    """Returns all overrides, by kind."""
    rows = await queue_statements(database).fetch("overrides.sql", conn=conn)
    return [LimitOverride(**row, ignored_by=[]) for row in rows]


async def set_override(
    database: Database, kind: str, limits: Override, *, set_by: str, conn: Connection | None = None
) -> None:
    """Replaces a kind's override."""
    rate = limits.rate
    await queue_statements(database).fetch(
        "set_override.sql",
        kind=kind,
        worker_limit=limits.worker,
        fleet_limit=limits.fleet,
        rate_count=rate and rate.count,
        rate_window_s=rate and rate.per_s,
        set_by=set_by,
        conn=conn,
    )


async def reset_override(database: Database, kind: str, *, conn: Connection | None = None) -> bool:
    """Returns a kind to the code's limits. Returns whether it had an override."""
    return bool(await queue_statements(database).fetch("reset_override.sql", kind, conn=conn))
