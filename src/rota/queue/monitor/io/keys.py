"""Reads the keys with the longest backlogs, at a cost that does not grow with the queue."""

from typing import Final

from rota.io.postgres.database import Database
from rota.queue.monitor.conditions import WAITING_MAX, describe_use
from rota.queue.monitor.io.conditions import uses_of_key
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.keys import KEYS_SHOWN, KeyBacklog, KeyBacklogs, KeyHold

READ_MAX: Final = 50_000
"""With more jobs than this under one type of key, the keys are found in a sample."""
SAMPLE_PAGES: Final = 4000


async def key_backlogs(database: Database, *, key: str | None = None, limit: int = KEYS_SHOWN) -> KeyBacklogs:
    """Returns the keys for which most jobs wait, or `key` if an open job has it."""
    rows = await monitor_statements(database).fetch("key_backlogs.sql", key, limit, READ_MAX, SAMPLE_PAGES, WAITING_MAX)
    keys = []
    for row in rows if rows[0]["key"] is not None else ():
        uses = await uses_of_key(
            database,
            row["type"],
            row["key"],
            concurrency=row["concurrency"],
            rate_count=row["rate_count"],
            now=row["now"],
        )
        keys.append(
            KeyBacklog(
                row["type"], row["key"], min(row["waiting"], WAITING_MAX), row["examined"] < WAITING_MAX,
                row["oldest_wait_s"], row["first_id"], row["concurrency"], row["rate_count"], row["rate_s"],
                [KeyHold(use.state, use.id, use.until, describe_use(use, row["now"])) for use in uses],
            )
        )  # fmt: skip
    return KeyBacklogs(keys, rows[0]["is_sampled"])


async def limit_backlog(database: Database, key: str) -> KeyBacklog | None:
    """Returns a limit key, or None if no open job has it."""
    return next((one for one in (await key_backlogs(database, key=key)).keys if one.type == "limit"), None)
