"""Finds the other jobs that a manual retry concerns, and reads the plans that pages and dry runs show.

A role that may not read steps and dependencies gets empty answers.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.io.statements import admin_statements
from rota.queue.history.retry_plan import NO_CHOICE, RetryPlan, StepChoice
from rota.queue.io.retries import read_plans
from rota.queue.io.statements import queue_statements
from rota.queue.monitor.io.waits import WaitQueries


async def preview(
    database: Database,
    ids: Sequence[JobId],
    choice: StepChoice = NO_CHOICE,
    *,
    dependents: Sequence[JobId] = (),
    by_filter: bool = False,
) -> dict[JobId, RetryPlan]:
    """Plans the retry of these jobs and their `dependents`, in its order. `choice` applies only to the former."""
    if not await WaitQueries(database).allowed():
        return {}
    return await read_plans(
        queue_statements(database).fetch, [*ids, *dependents], choice, dependents=dependents, by_filter=by_filter
    )


async def read_dependents(
    database: Database, ids: Iterable[JobId], *, tenant: str | None = None, limit: int | None = None
) -> list[JobId]:
    """Returns the cancelled dependents and the failed parents of these jobs, and theirs."""
    return [row["id"] for row in await _read(database, "ended_dependents.sql", ids, tenant, limit)]


async def read_awaited(database: Database, ids: Iterable[JobId]) -> list[tuple[JobId, JobId]]:
    """Returns the edges for `awaited_first`, including those of the jobs that these jobs wait for."""
    return [(row["job_id"], row["awaited_id"]) for row in await _read(database, "awaited.sql", ids)]


async def _read(database: Database, name: str, ids: Iterable[JobId], *args: Any) -> list[Any]:
    if not await WaitQueries(database).allowed():
        return []
    return await admin_statements(database).fetch(name, [*map(str, ids)], *args)
