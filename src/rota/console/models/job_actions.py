"""Actions on jobs as the API reports them and the pages word them."""

from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from typing import Final
from uuid import UUID

from msgspec import Struct

from rota.console.access import User
from rota.console.models.job_filters import JobFilterParams, params_of
from rota.console.problems import Problem, invalid
from rota.errors import EnqueueError
from rota.model.ids import JobId
from rota.queue.admin.actions import CHANGES, REFUSALS, Action, ActionOutcome, ActionResult
from rota.queue.admin.bulk import BulkAction, BulkState
from rota.queue.admin.cancel_confirmation import seen_jobs
from rota.queue.admin.cancel_plan import CancelPlan
from rota.queue.admin.consequences import (
    NO_EFFECTS,
    Consequence,
    consequences,
    describe_results,
    jobs_were,
    name_dependents,
    side_effect,
)
from rota.queue.arguments.validation import checked_option
from rota.queue.history.retry_plan import NAMES_SHOWN, listed
from rota.queue.job import State

LABELS: Final = {
    Action.RETRY: "Retry",
    Action.RUN_NOW: "Run now",
    Action.MOVE: "Move",
    Action.CANCEL: "Cancel",
    Action.DELETE: "Delete",
}
EFFECTS: Final = {
    Action.RETRY: (
        "Failed, cancelled and expired jobs are queued again, with their tries reset to 0. Finished steps do not run "
        "again."
    ),
    Action.RUN_NOW: "Queued jobs that are scheduled for later become due at once.",
    Action.MOVE: "Queued jobs move to another queue, and keep their priority and their due time.",
    Action.CANCEL: "Queued jobs are cancelled, and running jobs are asked to stop. You can retry them later.",
    Action.DELETE: "The jobs are deleted with their tries and logs. This cannot be undone. Running jobs are kept.",
}


class JobOutcome(Struct, frozen=True, omit_defaults=True):
    """What an action did to a job, or why it did not. For `key_held`, `holder` is the job that has the key.

    `message` includes the `notes`. `dependents` are cancelled when the job ends. `is_paused` says that it was retried
    or made due, but a pause holds it.
    """

    id: UUID
    changed: bool
    outcome: ActionOutcome
    message: str
    holder: UUID | None
    notes: tuple[str, ...] = ()
    dependents: tuple[UUID, ...] = ()
    is_paused: bool = False


class JobOutcomes(Struct, frozen=True, omit_defaults=True):
    """The outcome for each job. `dependents` have ended because of the retried jobs, and were not retried."""

    results: list[JobOutcome]
    dependents: list[UUID] = []


class PlannedJob(Struct, frozen=True):
    """What an action would do to a job. `state` is null if the job does not exist, and `reason` says why it stays."""

    id: UUID
    state: State | None
    changes: bool
    outcome: ActionOutcome
    reason: str | None


class JobActionPlan(Struct, frozen=True):
    """What a cancellation or a deletion would do to each job, and what else would follow from it.

    An action that is given `seen` is refused with status 409 if it would cancel further jobs.
    """

    jobs: list[PlannedJob]
    consequences: list[Consequence]
    seen: str


class BulkActionPreview(Struct, frozen=True, omit_defaults=True):
    """How many jobs an action would select at the time `as_of`. Unless `exact`, there may be more.

    For a delete, `queued` is the number of those that have yet to run. `consequences` are what else follows from a
    cancellation or a deletion, and the jobs that those or Run now would skip.
    """

    count: int
    exact: bool
    as_of: datetime
    queued: int | None
    consequences: list[Consequence] = []


class OutcomeCount(Struct, frozen=True):
    """The number of jobs with one outcome. `examples` are the first 20, if the outcome changed nothing."""

    outcome: ActionOutcome
    changed: bool
    message: str
    jobs: int
    examples: list[JobOutcome]


class BulkActionReport(Struct, frozen=True, kw_only=True):
    """An action on all jobs that matched a filter at the time `as_of`.

    `total` jobs matched at the start, or at least that many unless `total_exact` is set. `handled` can differ from it
    in the end, because workers change jobs meanwhile. `dependents` is the number of other jobs that were cancelled
    with its jobs, or will be when those have stopped.
    """

    id: UUID
    action: Action
    to_queue: str | None
    state: BulkState
    filter: JobFilterParams
    as_of: datetime
    tenant: str | None
    created_by: str
    created_at: datetime
    progressed_at: datetime
    ended_at: datetime | None
    aborted_by: str | None
    error: str | None
    total: int
    total_exact: bool
    handled: int
    changed: int
    dependents: int
    outcomes: list[OutcomeCount]
    now: datetime


class BulkActionList(Struct, frozen=True):
    """A page of bulk actions, newest first. Pass `next` as `cursor` until it is null."""

    bulk_actions: list[BulkActionReport]
    next: UUID | None


def check_queue(field: str, name: str | None) -> None:
    """Raises a `Problem` unless this is a valid name for a queue."""
    try:
        checked_option("queue", name)
    except EnqueueError as error:
        raise Problem(400, str(error), field=field) from None


def destination(action: Action, to_queue: str | None, user: User) -> str | None:
    """Returns the queue that an action moves jobs to, if any. Raises a `Problem` if the move is not possible."""
    if action is not Action.MOVE:
        return None
    if user.tenant is not None:
        raise Problem(403, "Only a user of the whole deployment can move jobs to another queue.")
    if not to_queue:
        raise invalid("to_queue", "give the queue that the jobs move to")
    check_queue("to_queue", to_queue)
    return to_queue


def job_outcome(result: ActionResult) -> JobOutcome:
    """Adds the words to a result."""
    outcome = result.outcome
    if outcome in CHANGES:
        sentences = [f"The job was {CHANGES[outcome]}{side_effect(outcome, 1, NO_EFFECTS.plus([result]))}."]
    else:
        sentences = [REFUSALS[outcome]]
    notes = result.notes if outcome in CHANGES or outcome is ActionOutcome.NEEDS_CHOICE else ()
    message = " ".join([*sentences, *name_dependents([result]), *notes])
    return JobOutcome(
        result.id, outcome in CHANGES, outcome, message, result.holder, notes, result.dependents, result.is_paused
    )


def summary(outcomes: Sequence[JobOutcome]) -> str:
    """Describes the outcomes of several jobs: what changed, why the others did not, and their notes."""
    results = [
        ActionResult(JobId(one.id), one.outcome, dependents=tuple(map(JobId, one.dependents)), is_paused=one.is_paused)
        for one in outcomes
    ]
    counts = Counter(one.outcome for one in outcomes)
    parts = [*describe_results(results), *name_dependents(results)]
    parts += [
        f"{jobs_were(counts[outcome])} skipped ({reason[0].lower()}{reason[1:].partition('. ')[0].rstrip('.')})."
        for outcome, reason in REFUSALS.items()
        if counts[outcome]
    ]
    notes = [f"Job {one.id}: {' '.join(one.notes)}" for one in outcomes if one.changed and one.notes]
    parts += notes[:NAMES_SHOWN]
    if len(notes) > NAMES_SHOWN:
        parts.append(f"The plans of {len(notes) - NAMES_SHOWN:,} more jobs have notes too.")
    return " ".join(parts)


def action_plan(ids: Sequence[JobId], plans: Sequence[CancelPlan]) -> JobActionPlan:
    """Converts the plans for these jobs. A job without a plan does not exist."""
    by_id = {plan.id: plan for plan in plans}
    jobs = [_planned_job(job_id, by_id.get(job_id)) for job_id in ids]
    return JobActionPlan(jobs, consequences(plans), seen_jobs(plans))


def _planned_job(job_id: JobId, plan: CancelPlan | None) -> PlannedJob:
    if plan is None:
        return PlannedJob(job_id, None, False, ActionOutcome.NOT_FOUND, REFUSALS[ActionOutcome.NOT_FOUND])
    # The consequences explain a run that is spared.
    reason = None if plan.outcome is ActionOutcome.PERIODIC else REFUSALS.get(plan.outcome)
    return PlannedJob(job_id, plan.state, plan.outcome in CHANGES, plan.outcome, reason)


def not_retried(dependents: Sequence[UUID]) -> str:
    """Returns the sentence to append about the dependents that a retry has left, if any."""
    return f" Dependents not retried: {listed('job', dependents)}." if dependents else ""


def bulk_report(bulk: BulkAction, *, payloads: bool) -> BulkActionReport:
    """Converts a bulk action. Without `payloads`, the payload conditions of its filter are hidden."""
    outcomes = [_outcome_count(bulk, outcome) for outcome in ActionOutcome if outcome in bulk.outcomes]
    values = {name: getattr(bulk, name) for name in BulkActionReport.__struct_fields__}
    values.update(filter=params_of(bulk.filter, payloads=payloads), outcomes=outcomes)
    return BulkActionReport(**values)


def _outcome_count(bulk: BulkAction, outcome: ActionOutcome) -> OutcomeCount:
    count = bulk.outcomes[outcome]
    return OutcomeCount(
        outcome=outcome,
        changed=outcome in CHANGES,
        message=REFUSALS.get(outcome) or f"{CHANGES[outcome].capitalize()}{side_effect(outcome, count, bulk.effects)}.",
        jobs=count,
        examples=[job_outcome(one) for one in bulk.skipped if one.outcome is outcome],
    )
