"""Finds the pauses that hold given jobs."""

from collections.abc import Collection, Iterable, Mapping
from datetime import datetime
from typing import Any

from rota.io.postgres.database import Connection, Database
from rota.model.ids import JobId
from rota.queue.history.retry_plan import RetryPlan, with_pauses
from rota.queue.io.retries import Fetch
from rota.queue.io.statements import queue_statements
from rota.queue.job import RetryOutcome
from rota.queue.pause import PauseScope, PauseTarget


async def pauses_holding(
    database: Database, ids: Collection[JobId], *, now: datetime | None = None, conn: Connection | None = None
) -> dict[JobId, list[PauseTarget]]:
    """Returns the pauses that keep each of these jobs from starting. A job that none holds is left out.

    The result names only a job's own task, queue and tenant, so any user who may see the job may see it.
    """
    return _by_job(await queue_statements(database).fetch("holding_pauses.sql", list(ids), now, conn=conn))


async def name_pauses(fetch: Fetch, plans: Mapping[JobId, RetryPlan]) -> dict[JobId, RetryPlan]:
    """Adds to the plans of retries the pauses that hold their jobs, if the role may read pauses."""
    queued = [plan.id for plan in plans.values() if plan.outcome is RetryOutcome.QUEUED]
    if not queued or not (await fetch("may_read_pauses.sql"))[0]["allowed"]:
        return dict(plans)
    held = _by_job(await fetch("holding_pauses.sql", queued, None))
    return {**plans, **{job_id: with_pauses(plans[job_id], pauses) for job_id, pauses in held.items()}}


def _by_job(rows: Iterable[Any]) -> dict[JobId, list[PauseTarget]]:
    held: dict[JobId, list[PauseTarget]] = {}
    for row in rows:
        held.setdefault(JobId(row["id"]), []).append(PauseTarget(PauseScope(row["scope"]), row["name"]))
    return held
