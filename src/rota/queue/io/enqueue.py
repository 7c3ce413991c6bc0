"""The statements that add jobs. `Store` shares them with schedules and with the actions of operators."""

from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final

from rota.io.postgres.database import Connection
from rota.io.postgres.statements import Statements
from rota.model.ids import BatchId, JobId
from rota.queue.io.rows import in_statements, many_jobs
from rota.queue.job import Enqueued, NewJob

BATCHES_MAX: Final = 100
"""The most batches that one statement closes."""


async def enqueue_many(
    sql: Statements, jobs: Sequence[NewJob], *, conn: Connection | None, now: datetime | None
) -> list[Enqueued]:
    """Adds jobs atomically, and returns one result for each, in the order of `jobs`."""
    parts = in_statements(jobs)
    assert conn is not None or len(parts) <= 1, "Several statements need a transaction."
    rows = [row for part in parts for row in await sql.fetch("enqueue_many.sql", *many_jobs(part, now=now), conn=conn)]
    return [Enqueued(JobId(row["id"]), row["created"]) for row in rows]


async def close_batches(
    sql: Statements, ids: Iterable[BatchId] | None, *, limit: int = BATCHES_MAX, now: datetime | None
) -> dict[BatchId, JobId | None]:
    """Closes the batches that have no open job, and enqueues their follow-ups. See `Store.close_batches`."""
    rows = await sql.fetch("close_batches.sql", None if ids is None else sorted(ids), limit, now)
    return {BatchId(row["id"]): row["then_id"] for row in rows}
