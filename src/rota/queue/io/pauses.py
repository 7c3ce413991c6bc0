"""Finds the pauses that hold given jobs."""

from collections.abc import Collection
from datetime import datetime

from rota.io.postgres.database import Connection, Database
from rota.model.ids import JobId
from rota.queue.io.statements import queue_statements
from rota.queue.pause import PauseScope, PauseTarget


async def pauses_holding(
    database: Database, ids: Collection[JobId], *, now: datetime | None = None, conn: Connection | None = None
) -> dict[JobId, list[PauseTarget]]:
    """Returns the pauses that keep each of these jobs from starting. A job that none holds is left out.

    The result names only a job's own task, queue and tenant, so any user who may see the job may see it.
    """
    held: dict[JobId, list[PauseTarget]] = {}
    for row in await queue_statements(database).fetch("holding_pauses.sql", list(ids), now, conn=conn):
        held.setdefault(JobId(row["id"]), []).append(PauseTarget(PauseScope(row["scope"]), row["name"]))
    return held
