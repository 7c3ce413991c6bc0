"""Reads the plans of a manual retry, and the jobs that it affects.

A job is retried with or after the selected jobs that it waits for, and counts as retried only if it stays queued.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import chain
from typing import Any

import msgspec

from rota.io.postgres.database import Connection, Database
from rota.model.ids import JobId
from rota.queue.admin.io.statements import admin_sql, admin_statements
from rota.queue.admin.retry_order import awaited_first
from rota.queue.history.retry_plan import NO_CHOICE, RetryFacts, RetryPlan, StepChoice, plan_retry
from rota.queue.io.statements import queue_sql, queue_statements
from rota.queue.monitor.io.waits import WaitQueries


async def read_plans(
    database: Database,
    ids: Sequence[JobId],
    choice: StepChoice = NO_CHOICE,
    *,
    dependents: Sequence[JobId] = (),
    conn: Connection | None = None,
) -> dict[JobId, RetryPlan]:
    """Plans the retry of these jobs and their `dependents`, in its order. `choice` applies only to the former."""
    if not await WaitQueries(database, conn=conn).allowed():
        return {}
    given = [str(job_id) for job_id in (*ids, *dependents)]
    rows = await queue_statements(database).fetch("retry_facts.sql", given, choice.from_step, conn=conn)
    return _plans(rows, choice, set(dependents))


async def read_dependents(
    database: Database, ids: Iterable[JobId], *, tenant: str | None = None, limit: int | None = None
) -> list[JobId]:
    """Returns the cancelled dependents and the failed parents of these jobs, and theirs."""
    return [row["id"] for row in await _read(database, "ended_dependents.sql", ids, None, tenant, limit)]


async def read_awaited(database: Database, ids: Iterable[JobId]) -> list[tuple[JobId, JobId]]:
    """Returns the edges for `awaited_first`, including those of the jobs that these jobs wait for."""
    return [(row["job_id"], row["awaited_id"]) for row in await _read(database, "awaited.sql", ids, None)]


async def cancelled_again(database: Database, retried: Sequence[JobId], conn: Connection | None = None) -> set[JobId]:
    """Returns those of the retried jobs that do not stay queued, because they depend on a job that did not succeed."""
    return {row["id"] for row in await _read(database, "cancelled_again.sql", retried, conn)}.intersection(retried)


def retry_sync(fetch: Callable[..., list[Any]], ids: Sequence[JobId], *, schema: str) -> tuple[list[str], list[JobId]]:
    """Retries jobs through `fetch(sql, *args)` of an application's connection.

    Returns their outcomes as in `Retried`, and their dependents that stay ended.
    """
    given, outcomes = [*map(str, ids)], []
    edges = [(row["job_id"], row["awaited_id"]) for row in fetch(admin_sql("awaited.sql", schema), given)]
    for job_id in awaited_first(ids, edges):
        for plan in _plans(fetch(queue_sql("retry_facts.sql", schema), [str(job_id)], None), NO_CHOICE, set()).values():
            rows = fetch(queue_sql("retry.sql", schema), job_id, None) if plan.outcome == "queued" else []
            outcomes.append(rows[0]["outcome"] if rows else plan.outcome)
    dependents = [row["id"] for row in fetch(admin_sql("ended_dependents.sql", schema), given, None, None)]
    return outcomes, dependents


def _plans(rows: Iterable[Any], choice: StepChoice, dependents: set[JobId]) -> dict[JobId, RetryPlan]:
    jobs = {job.id: job for job in (msgspec.json.decode(row["facts"], type=RetryFacts) for row in rows)}
    edges = [(job.id, other) for job in jobs.values() for other in chain(job.after, *job.joins.values())]
    plans, retried = {}, set[JobId]()
    for job_id in awaited_first(list(jobs), edges):
        own_choice = NO_CHOICE if job_id in dependents else choice
        plans[job_id] = plan_retry(jobs[job_id], own_choice, retried=retried, is_dependent=job_id in dependents)
        if plans[job_id].outcome == "queued":
            retried.add(job_id)
    return plans


async def _read(database: Database, name: str, ids: Iterable[JobId], conn: Connection | None, *args: Any) -> list[Any]:
    if not await WaitQueries(database, conn=conn).allowed():
        return []
    return await admin_statements(database).fetch(name, [*map(str, ids)], *args, conn=conn)
