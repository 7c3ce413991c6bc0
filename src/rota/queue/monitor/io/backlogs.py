"""Reads the backlogs that have a limit, at a cost that does not grow with the queue."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rota.io.postgres.database import Database
from rota.queue.fleet.overrides import LimitOverride
from rota.queue.fleet.servers import ServerRow
from rota.queue.limits import Limits, Rate
from rota.queue.monitor.io.conditions import uses_of_key
from rota.queue.monitor.io.statistics import monitor_statements
from rota.queue.monitor.limit_health import Backlog, limits_in_effect
from rota.queue.monitor.overview import JobCount

EXAMINED_MAX: Final = 10
"""The most tasks, tenants of one task, and keys that are examined."""
READ_MAX: Final = 1000
"""The most jobs that are read for each of them."""
SAMPLE_PAGES: Final = 200
"""If more jobs than that have keys, the keys are found in a sample of this size."""


async def read_backlogs(
    database: Database, counts: Sequence[JobCount], servers: Sequence[ServerRow], overrides: Sequence[LimitOverride]
) -> list[Backlog]:
    """Returns the largest backlogs that have a limit. Without any, it sends no query."""
    limited = []
    for count in sorted(counts, key=lambda one: -one.due):
        if count.due and (limits := limits_in_effect(count.kind, servers, overrides)):
            limited.append((count, limits))
    backlogs = []
    for count, limits in limited[:EXAMINED_MAX]:
        size = max(one.chunk_sizes.get(count.kind, 1) for one in servers)
        backlogs += [replace(one, chunk_size=size) for one in await _of_task(database, count, limits)]
    if any(count.waiting_for_key for count in counts):
        backlogs += await _of_keys(database)
    return backlogs


async def _of_task(database: Database, count: JobCount, limits: Limits) -> list[Backlog]:
    window_s = limits.rate.per_s if limits.rate else None
    rows = await monitor_statements(database).fetch(
        "limited_backlogs.sql", count.kind, limits.tenant, window_s, READ_MAX, EXAMINED_MAX
    )
    backlogs = []
    for row in rows:
        if row["tenant"] is not None:
            backlog = Backlog(**row, kind=count.kind, concurrency=limits.tenant)
        else:
            backlog = Backlog(**row, kind=count.kind, concurrency=limits.fleet, rate=limits.rate)
            if not backlog.exact:
                backlog = replace(backlog, due=max(count.due, backlog.due), exact=True)
        backlogs.append(backlog)
    return backlogs


async def _of_keys(database: Database) -> list[Backlog]:
    rows = await monitor_statements(database).fetch(
        "key_backlogs.sql", None, EXAMINED_MAX, READ_MAX, SAMPLE_PAGES, READ_MAX
    )
    backlogs = []
    for row in rows:
        if row["type"] != "limit" or not row["waiting"]:
            continue
        concurrency, rate_count = row["concurrency"], row["rate_count"]
        uses = await uses_of_key(
            database, "limit", row["key"], concurrency=concurrency, rate_count=rate_count, now=row["now"]
        )
        states = {use.state for use in uses}
        # A job that runs while others stay parked has used up the concurrency, unless it has used up the rate.
        at_rate = "rate" in states
        at_concurrency = "leased" in states and not at_rate
        backlog = Backlog(
            due=row["waiting"],
            oldest_s=row["oldest_wait_s"] or 0.0,
            key=row["key"],
            exact=row["waiting"] < READ_MAX,
            concurrency=concurrency if at_concurrency else None,
            running=concurrency or 0,
            rate=Rate(rate_count, row["rate_s"]) if rate_count else None,
            started=rate_count if at_rate else None,
        )
        backlogs.append(backlog)
    return backlogs
