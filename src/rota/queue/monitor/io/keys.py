"""Reads the keys with the longest backlogs, at a cost that does not grow with the queue."""

from typing import Any, Final

from rota.io.postgres.database import Database
from rota.queue.monitor.conditions import WAITING_MAX, describe_use
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.keys import KEYS_SHOWN, KeyBacklog, KeyBacklogs, KeyHold
lazy from rota.queue.monitor.io.conditions import uses_of_key

READ_MAX: Final = 50_000
"""With more jobs than this under one type of key, the keys are found in a sample."""
SAMPLE_PAGES: Final = 4000


async def key_backlogs(database: Database, *, key: str | None = None, limit: int = KEYS_SHOWN) -> KeyBacklogs:
    """Returns the keys for which most jobs wait, or `key` if an open job has it."""
    rows = await monitor_statements(database).fetch("key_backlogs.sql", key, limit, READ_MAX, SAMPLE_PAGES, WAITING_MAX)
    sampled = rows[0]["is_sampled"]
    if rows[0]["key"] is None:
        # Without any key, the statement still returns one row, for `is_sampled`.
        return KeyBacklogs([], sampled)
    return KeyBacklogs([await _backlog(database, row) for row in rows], sampled)


async def _backlog(database: Database, row: Any) -> KeyBacklog:
    """Converts a row of key_backlogs.sql, and reads what holds its key."""
    uses = await uses_of_key(
        database,
        row["type"],
        row["key"],
        concurrency=row["concurrency"],
        rate_count=row["rate_count"],
        now=row["now"],
    )
    return KeyBacklog(
        type=row["type"],
        key=row["key"],
        waiting=min(row["waiting"], WAITING_MAX),
        exact=row["examined"] < WAITING_MAX,
        oldest_wait_s=row["oldest_wait_s"],
        first_id=row["first_id"],
        concurrency=row["concurrency"],
        rate_count=row["rate_count"],
        rate_s=row["rate_s"],
        held_by=[KeyHold(use.state, use.id, use.until, describe_use(use, row["now"])) for use in uses],
    )


async def limit_backlog(database: Database, key: str) -> KeyBacklog | None:
    """Returns a limit key, or None if no open job has it."""
    backlogs = await key_backlogs(database, key=key)
    return next((backlog for backlog in backlogs.keys if backlog.type == "limit"), None)
