"""The actions that an operator applies to jobs, and the rules that decide which jobs each action changes."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from msgspec import Struct

from rota.model.ids import JobId
from rota.queue.history.retry_plan import RetryPlan
from rota.queue.job import ENDED, RetryOutcome, State
lazy from rota.queue.monitor.waits import Waiting, WaitType

BUILT_IN_PREFIX: Final = "rota."


class Action(StrEnum):
    """An action on a job."""

    RETRY = "retry"
    """Requeues a failed, cancelled or expired job, with its tries reset to 0."""
    RUN_NOW = "run_now"
    """Makes a queued job that is scheduled for later due at once."""
    MOVE = "move"
    """Moves a queued job to another queue."""
    CANCEL = "cancel"
    """Cancels a queued job, or asks the worker of a running job to stop it."""
    DELETE = "delete"
    """Removes a job that is not running, with its tries and its log."""


APPLIES_TO: Final = {
    Action.RETRY: (State.FAILED, State.CANCELLED, State.EXPIRED),
    Action.RUN_NOW: (State.QUEUED,),
    Action.MOVE: (State.QUEUED,),
    Action.CANCEL: (State.QUEUED, State.LEASED),
    Action.DELETE: (State.QUEUED, State.DONE, State.FAILED, State.CANCELLED, State.EXPIRED),
}
"""The states of the jobs that each action can change."""


class ActionOutcome(StrEnum):
    """What an action did to one job, or why it left the job unchanged."""

    RETRIED = "retried"
    MADE_DUE = "made_due"
    CANCELLED = "cancelled"
    STOPPING = "stopping"
    DELETED = "deleted"
    MOVED = "moved"

    NOT_FOUND = "not_found"
    NOT_OWNED = "not_owned"
    LOCKED = "locked"
    STATE_CHANGED = "state_changed"
    KEY_HELD = "key_held"
    RUNNING = "running"
    QUEUED = "queued"
    ALREADY_DUE = "already_due"
    DONE = "done"
    ENDED = "ended"
    RUNNER_JOB = "runner_job"
    BATCH_OPEN = "batch_open"
    BUILT_IN = "built_in"
    NO_QUEUE = "no_queue"
    PERIODIC = "periodic"
    WAITING = "waiting"
    NO_SUCH_STEP = "no_such_step"
    CANCELLED_AGAIN = "cancelled_again"
    NEEDS_CHOICE = "needs_choice"


CHANGES: Final = {
    ActionOutcome.RETRIED: "queued again",
    ActionOutcome.MADE_DUE: "made due now",
    ActionOutcome.CANCELLED: "cancelled",
    ActionOutcome.STOPPING: "asked to stop",
    ActionOutcome.DELETED: "deleted",
    ActionOutcome.MOVED: "moved",
}
"""The outcomes that changed the job, each with the words that follow "The job was"."""

REFUSALS: Final = {
    ActionOutcome.NOT_FOUND: "The job does not exist. It may have been deleted.",
    ActionOutcome.NOT_OWNED: "The job has no tenant, so only a user of the whole deployment can change it.",
    ActionOutcome.LOCKED: "Another transaction has locked the job. Try again.",
    ActionOutcome.STATE_CHANGED: "The job changed its state after it was selected.",
    ActionOutcome.KEY_HELD: "Another job holds the job's uniqueness key.",
    ActionOutcome.RUNNING: "The job is running, or its worker has not confirmed that it stopped.",
    ActionOutcome.QUEUED: "The job is already queued.",
    ActionOutcome.ALREADY_DUE: "The job is already due.",
    ActionOutcome.DONE: "The job succeeded. Enqueue a copy to run it again.",
    ActionOutcome.ENDED: "The job has already ended.",
    ActionOutcome.RUNNER_JOB: "A runner's job cannot be retried or deleted, because its usage is recorded once.",
    ActionOutcome.BATCH_OPEN: "The job's batch is still open and must count it. Delete it after the batch has ended.",
    ActionOutcome.BUILT_IN: "The job is Rota's own, so only a user of the whole deployment can change it.",
    ActionOutcome.NO_QUEUE: "A runner's job or a webhook delivery cannot be given a queue.",
    ActionOutcome.PERIODIC: "The job is the next run of a schedule. Use Run now on the Schedules page.",
    ActionOutcome.WAITING: "The job is waiting for a signal, a sleep or other jobs, and cannot continue before that.",
    ActionOutcome.NO_SUCH_STEP: "The job has no step of that name.",
    ActionOutcome.CANCELLED_AGAIN: "The job depends on a job that did not succeed. Retry that job first.",
    ActionOutcome.NEEDS_CHOICE: "The job needs a choice, which the plan of its retry explains.",
}
"""The outcomes that left the job unchanged, each with its reason."""


@dataclass(frozen=True, slots=True)
class Actor:
    """The user who applies an action.

    Attributes:
        name: Recorded in the reason of a cancellation, and with a bulk action.
        tenant: The only tenant whose jobs the user may change, or None for all jobs.
    """

    name: str
    tenant: str | None


def is_built_in(kind: str) -> bool:
    """Returns whether a kind is, or looks like, one of Rota's own."""
    return kind.strip().lower().startswith(BUILT_IN_PREFIX)


def outlasts_run_now(waits: Sequence[Waiting]) -> bool:
    """Returns whether a job with these waits would keep waiting if it were made due. Only a backoff is cut short."""
    return bool(waits) and all(wait.type is not WaitType.RETRY for wait in waits)


def is_periodic(kind: str, key: str | None) -> bool:
    """Returns whether a job with this kind and uniqueness key is a run of a periodic task."""
    return key == f"pass:{kind}"


class ActionResult(Struct, frozen=True, gc=False):
    """The outcome of an action for one job.

    Attributes:
        holder: For `key_held`, the other job, if the actor may see it.
        notes: Sentences on what else the user must know, such as those of a retry's plan.
        dependents: The jobs that are cancelled when this one ends.
        is_paused: Whether it was retried or made due, but a pause holds it.
        compensates: Whether it was asked to stop, and first runs the steps that undo its work.
    """

    id: JobId
    outcome: ActionOutcome
    holder: JobId | None = None
    notes: tuple[str, ...] = ()
    dependents: tuple[JobId, ...] = ()
    is_paused: bool = False
    compensates: bool = False


_RETRY_OUTCOMES: Final = {
    RetryOutcome.QUEUED: ActionOutcome.RETRIED,
    RetryOutcome.LEASED: ActionOutcome.RUNNING,
    RetryOutcome.DONE: ActionOutcome.DONE,
    RetryOutcome.RUNNER: ActionOutcome.RUNNER_JOB,
    RetryOutcome.NO_SUCH_STEP: ActionOutcome.NO_SUCH_STEP,
    RetryOutcome.NEEDS_CHOICE: ActionOutcome.NEEDS_CHOICE,
    RetryOutcome.HELD: ActionOutcome.KEY_HELD,
    RetryOutcome.CANCELLED: ActionOutcome.CANCELLED_AGAIN,
    RetryOutcome.BLOCKED: ActionOutcome.CANCELLED_AGAIN,
    RetryOutcome.DELETED: ActionOutcome.NOT_FOUND,
}


def result_of(plan: RetryPlan) -> ActionResult:
    """Returns the result of a retry, given the plan that was applied."""
    return ActionResult(plan.id, _RETRY_OUTCOMES[plan.outcome], notes=tuple(plan.notes), is_paused=bool(plan.pauses))


class Subject(Struct, frozen=True, gc=False):
    """The facts about a job that decide whether an action applies to it.

    Attributes:
        for_runner: Whether a runner runs it, rather than a worker.
        built_in: Whether its kind is one of Rota's own.
        periodic: Whether it is a run of a periodic task.
        due: Whether its start time has come.
        may_still_run: Whether it was cancelled without a response from its worker, whose lease has not expired yet.
        batch_open: Whether it belongs to a batch that has not ended.
        waiting: Whether it waits for a signal, the end of a sleep or other jobs, so that making it due changes nothing.
    """

    state: State
    for_runner: bool = False
    built_in: bool = False
    periodic: bool = False
    due: bool = True
    may_still_run: bool = False
    batch_open: bool = False
    waiting: bool = False


def refusal(action: Action, job: Subject, *, actor: Actor) -> ActionOutcome | None:
    """Returns the reason why `action` leaves the job unchanged, or None if it applies."""
    if job.built_in and actor.tenant is not None:
        # A tenant's job may deliver the tenant's event to a webhook target of the deployment.
        return ActionOutcome.BUILT_IN
    ended, running = job.state in ENDED, job.state is State.LEASED
    rules = {
        Action.RETRY: (
            (running, ActionOutcome.RUNNING),
            (not ended, ActionOutcome.QUEUED),
            (job.for_runner, ActionOutcome.RUNNER_JOB),
            (job.state is State.DONE, ActionOutcome.DONE),
        ),
        Action.RUN_NOW: (
            (running, ActionOutcome.RUNNING),
            (ended, ActionOutcome.ENDED),
            (job.due, ActionOutcome.ALREADY_DUE),
            (job.waiting, ActionOutcome.WAITING),
            # Starting it early would use up the scheduled run.
            (job.periodic, ActionOutcome.PERIODIC),
        ),
        Action.MOVE: (
            # A tenant could otherwise evade a queue's pause, or take the workers of another queue.
            (actor.tenant is not None, ActionOutcome.NOT_OWNED),
            (running, ActionOutcome.RUNNING),
            (ended, ActionOutcome.ENDED),
            (job.for_runner or job.built_in, ActionOutcome.NO_QUEUE),
        ),
        Action.CANCEL: ((ended, ActionOutcome.ENDED),),
        Action.DELETE: (
            (running or job.may_still_run, ActionOutcome.RUNNING),
            (job.for_runner, ActionOutcome.RUNNER_JOB),
            (job.batch_open, ActionOutcome.BATCH_OPEN),
        ),
    }[action]
    return next((outcome for applies, outcome in rules if applies), None)
