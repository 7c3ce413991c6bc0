"""Reads the plans of cancellations and deletions, and applies them, for every way in which an operator can act.

As in `rota.queue.io.retries`, the statements work with any driver, and a blocking `fetch` needs no event loop.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from rota.model.ids import BatchId, JobId
from rota.queue.admin.actions import CHANGES, Action, ActionOutcome, Actor
from rota.queue.admin.cancel_plan import CancelFacts, CancelPlan, Dependent, as_applied, plan_cancels
from rota.queue.io.retries import Fetch
from rota.queue.job import ENDED, State
from rota.queue.monitor.search import SearchFilter
from rota.queue.payloads.codec import cut_text


@dataclass(frozen=True, slots=True)
class Cancelled:
    """The plans with their real outcomes, and the batches that may have lost their last open job."""

    plans: list[CancelPlan]
    batches: set[BatchId]


async def read_cancel_plans(
    fetch: Fetch,
    action: Action,
    ids: Iterable[JobId],
    *,
    actor: Actor,
    force: bool = False,
    selected_by: SearchFilter | None = None,
    dependents_max: int | None = None,
) -> list[CancelPlan]:
    """Plans an action on those jobs that exist. `plan_cancels` describes the other arguments.

    `dependents_max` bounds the work for a page.
    """
    jobs, dependents = await read_facts(fetch, ids, dependents_max=dependents_max)
    is_partial = len(dependents) == dependents_max
    return plan_cancels(
        action, jobs, dependents, actor=actor, force=force, selected_by=selected_by, is_partial=is_partial
    )


async def read_facts(
    fetch: Fetch, ids: Iterable[JobId], *, dependents_max: int | None
) -> tuple[list[CancelFacts], list[Dependent]]:
    """Returns the facts of those jobs that exist, and their nearest dependents."""
    rows = await fetch("cancel_facts.sql", [*map(str, ids)])
    jobs = [msgspec.json.decode(row["facts"], type=CancelFacts) for row in rows]
    still_open = [str(job.id) for job in jobs if job.state not in ENDED]
    rows = await fetch("open_dependents.sql", still_open, dependents_max) if still_open else []
    return jobs, [_dependent(row) for row in rows]


async def cancel_jobs(
    fetch: Fetch, plans: Sequence[CancelPlan], *, reason: str, at_commit: bool, force: bool = False
) -> Cancelled:
    """Cancels the open jobs that their plans change. For a deletion, the caller then deletes them.

    It waits for locked rows, so a caller either locks the jobs first or passes one plan at a time.

    Args:
        fetch: Runs the statements.
        plans: The plans.
        reason: Stored with the jobs.
        at_commit: Whether the connection is an application's, whose transaction must not lock a running job.
        force: The value with which the plans were made.
    """
    targets = {plan.id for plan in plans if plan.outcome in CHANGES and plan.state not in ENDED}
    ids = sorted(map(str, targets))
    force = force or any(plan.outcome is ActionOutcome.DELETED for plan in plans)
    rows: Sequence[Any] = []
    if ids and at_commit:
        rows = await fetch("cancel_at_commit.sql", ids, cut_text(reason), force, False)
    elif ids:
        rows = await fetch("cancel.sql", ids, cut_text(reason), None, force)
    states = {row["id"]: State(row["state"]) for row in rows}
    return Cancelled(
        [as_applied(plan, states.get(plan.id)) if plan.id in targets else plan for plan in plans],
        {row["batch_id"] for row in rows if row["batch_id"] is not None},
    )


def _dependent(row: Any) -> Dependent:
    return Dependent(
        awaited_id=row["awaited_id"],
        id=row["id"],
        kind=row["kind"],
        state=State(row["state"]),
        tenant=row["tenant"],
        is_cancelled=row["is_cancelled"],
    )
