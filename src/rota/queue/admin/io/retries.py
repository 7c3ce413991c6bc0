"""The two rules of every manual retry.

A job is retried with or after the selected jobs that it waits for, and counts as retried only if it stays queued.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from rota.io.postgres.database import Connection, Database
from rota.model.ids import JobId
from rota.queue.admin.io.statements import admin_sql, admin_statements
from rota.queue.admin.retry_order import awaited_first
from rota.queue.io.statements import queue_sql
from rota.queue.monitor.io.waits import WaitQueries


async def read_awaited(database: Database, ids: Iterable[JobId]) -> list[tuple[JobId, JobId]]:
    """Returns the edges for `awaited_first`, including those of the jobs that these jobs wait for."""
    return [(row["job_id"], row["awaited_id"]) for row in await _read(database, "awaited.sql", ids, None)]


async def cancelled_again(database: Database, retried: Sequence[JobId], conn: Connection | None = None) -> set[JobId]:
    """Returns those of the retried jobs that do not stay queued, because they depend on a job that did not succeed."""
    return {row["id"] for row in await _read(database, "cancelled_again.sql", retried, conn)}.intersection(retried)


def retry_sync(fetch: Callable[..., list[Any]], ids: Sequence[JobId], *, schema: str) -> list[str]:
    """Retries jobs through `fetch(sql, *args)` of an application's connection. Returns outcomes as in `Retried`."""
    edges = [(row["job_id"], row["awaited_id"]) for row in fetch(admin_sql("awaited.sql", schema), [*map(str, ids)])]
    rows = [row for job_id in awaited_first(ids, edges) for row in fetch(queue_sql("retry.sql", schema), job_id, None)]
    cancelled = {row["id"] for row in fetch(admin_sql("cancelled_again.sql", schema), [*map(str, ids)])}
    return ["cancelled" if row["id"] in cancelled else row["outcome"] for row in rows]


async def _read(database: Database, name: str, ids: Iterable[JobId], conn: Connection | None) -> list[Any]:
    if not await WaitQueries(database, conn=conn).allowed():
        return []
    return await admin_statements(database).fetch(name, [*map(str, ids)], conn=conn)
