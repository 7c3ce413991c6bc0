"""Reads the plans of manual retries and applies them. The command, the console, Django's admin and `app.jobs` end here.

The statements work with any driver. The coroutines await nothing but `fetch`, so with a blocking one they need no
event loop.
"""

from collections.abc import Awaitable, Collection, Sequence
from datetime import datetime
from typing import Any, Final, Protocol

import msgspec
from msgspec import structs

from rota.model.ids import JobId
from rota.queue.history.deleted_dependents import deleted_plan
from rota.queue.history.retry_plan import APPLIED, NO_CHOICE, RetryFacts, RetryPlan, StepChoice, plan_retries
from rota.queue.job import RetryOutcome, State
from rota.queue.payloads.scalars import from_json

ATTEMPTS_MAX: Final = 3
"""How often a job is planned. It needs another plan if it has changed in between, or has lost the race for its key."""


class Fetch(Protocol):
    """Runs one of the queue's statements, by the name of its file, and returns its rows."""

    def __call__(self, name: str, /, *args: Any) -> Awaitable[Sequence[Any]]:
        """Runs the statement."""
        ...


async def read_facts(
    fetch: Fetch, ids: Sequence[JobId], from_step: str | None = None, *, now: datetime | None = None
) -> list[RetryFacts]:
    """Returns the facts about those jobs that exist."""
    rows = await fetch("retry_facts.sql", [*map(str, ids)], from_step, now)
    # The hook reads the subclass that freezegun puts in place of `datetime`.
    return [msgspec.json.decode(row["facts"], type=RetryFacts, dec_hook=from_json) for row in rows]


async def read_plans(
    fetch: Fetch,
    ids: Sequence[JobId],
    choice: StepChoice = NO_CHOICE,
    *,
    dependents: Collection[JobId] = (),
    by_filter: bool = False,
    now: datetime | None = None,
) -> dict[JobId, RetryPlan]:
    """Plans the retry of those jobs that exist. `plan_retries` describes the arguments."""
    jobs = await read_facts(fetch, ids, choice.from_step, now=now)
    plans = plan_retries(jobs, choice, dependents=set(dependents), by_filter=by_filter)
    missing = set(ids).intersection(dependents).difference(plans)
    for row in await fetch("deleted_dependents.sql", [*map(str, missing)]) if missing else []:
        plans[row["job_id"]] = deleted_plan(row["job_id"], row["kind"], State(row["state"]))
    return plans


async def retry_jobs(
    fetch: Fetch,
    ids: Sequence[JobId],
    choice: StepChoice = NO_CHOICE,
    *,
    dependents: Collection[JobId] = (),
    by_filter: bool = False,
    now: datetime | None = None,
) -> dict[JobId, RetryPlan]:
    """Plans the retry of jobs, like `read_plans`, and applies the plans. Returns each plan with its real outcome.

    It needs no transaction. It waits for locked rows, so a caller with several queued jobs locks them first.
    """
    plans: dict[JobId, RetryPlan] = {}
    pending = sorted(ids, reverse=True)  # Of several jobs with one key, the newest takes it.
    for _ in range(ATTEMPTS_MAX):
        planned = await read_plans(fetch, pending, choice, dependents=dependents, by_filter=by_filter, now=now)
        changes = [plan.changes for plan in planned.values() if plan.outcome in APPLIED]
        rows = await fetch("retry.sql", msgspec.json.encode(changes).decode(), now) if changes else []
        applied = {row["id"] for row in rows}
        missed = {one.id for one in changes} - applied
        pending = [plan.id for plan in planned.values() if plan.id in missed or plan.holder in missed]
        plans |= {job_id: plan for job_id, plan in planned.items() if job_id not in pending}
        if not pending:
            break
    else:
        plans |= {job_id: structs.replace(planned[job_id], outcome=RetryOutcome.HELD) for job_id in pending}

    # A job that its plan has counted on may not have been retried after all.
    queued = [
        str(plan.id) for plan in plans.values() if plan.outcome is RetryOutcome.QUEUED and plan.changes.epoch == 0
    ]
    for row in await fetch("cancelled_again.sql", queued) if queued else ():
        if row["id"] in plans and plans[row["id"]].outcome is RetryOutcome.QUEUED:
            plans[row["id"]] = structs.replace(plans[row["id"]], outcome=RetryOutcome.CANCELLED)
    return plans
