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
from rota.queue.admin.actions import CHANGES, REFUSALS, Action, ActionOutcome, ActionResult
from rota.queue.admin.bulk import BulkAction, BulkState
from rota.queue.arguments.validation import checked_option
from rota.queue.history.retry_plan import NAMES_SHOWN, listed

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


class JobOutcome(Struct, frozen=True):
    """What an action did to a job, or why it did not. For `key_held`, `holder` is the job that has the key."""

    id: UUID
    changed: bool
    outcome: ActionOutcome
    message: str
    holder: UUID | None


class JobOutcomes(Struct, frozen=True, omit_defaults=True):
    """The outcome for each job. `dependents` have ended because of the retried jobs, and were not retried."""

    results: list[JobOutcome]
    dependents: list[UUID] = []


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
    in the end, because workers change jobs meanwhile.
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
    message = _changed(outcome) if outcome in CHANGES else REFUSALS[outcome]
    notes = result.notes if outcome in CHANGES or outcome is ActionOutcome.NEEDS_CHOICE else ()
    return JobOutcome(result.id, outcome in CHANGES, outcome, " ".join([message, *notes]), result.holder)


def summary(results: Sequence[JobOutcome]) -> str:
    """Describes the outcomes of several jobs: what changed, why the others did not, and the notes of a retry."""
    counts = Counter(result.outcome for result in results)
    parts = [f"{_jobs_were(counts[outcome])} {words}." for outcome, words in CHANGES.items() if counts[outcome]]
    parts += [
        f"{_jobs_were(counts[outcome])} skipped ({reason[0].lower()}{reason[1:].partition('. ')[0].rstrip('.')})."
        for outcome, reason in REFUSALS.items()
        if counts[outcome]
    ]
    noted = {one.id: one.message.removeprefix(_changed(one.outcome)) for one in results if one.changed}
    notes = [f"Job {job_id}:{note}" for job_id, note in noted.items() if note]
    parts += notes[:NAMES_SHOWN]
    if len(notes) > NAMES_SHOWN:
        parts.append(f"The plans of {len(notes) - NAMES_SHOWN:,} more jobs have notes too.")
    return " ".join(parts)


def _changed(outcome: ActionOutcome) -> str:
    return f"The job was {CHANGES[outcome]}."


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
    return OutcomeCount(
        outcome=outcome,
        changed=outcome in CHANGES,
        message=REFUSALS.get(outcome) or f"{CHANGES[outcome].capitalize()}.",
        jobs=bulk.outcomes[outcome],
        examples=[job_outcome(one) for one in bulk.skipped if one.outcome is outcome],
    )


def _jobs_were(count: int) -> str:
    return "1 job was" if count == 1 else f"{count:,} jobs were"
