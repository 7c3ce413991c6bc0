"""The stored steps of a job, the writes that record them, and the operations that both stores offer on them.

A step is identified by its job and its name. Every write is fenced by the lease and is idempotent: repeating it returns
the step as it is stored. `rota.steps` runs the steps of a handler.
"""

import re
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final

from msgspec import Struct

from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.history.tries import EndReason
from rota.queue.job import NewJob, State

NAME_LENGTH_MAX: Final = 200
"""The most characters in the name of a step or signal."""
STEPS_MAX: Final = 25_000
"""The most steps of one job. Each sleep, wait, spawn and join counts as a step."""
RESULT_BYTES_MAX: Final = 1024 * 1024
"""The most JSON in the result of a step or the value of a signal."""
RESULTS_BYTES_MAX: Final = 32 * 1024 * 1024
"""The most JSON in the results of all steps of one job, which every run loads."""
POSTPONED: Final = "rota.Snooze"
"""The error class of a try that has asked to run later. Such a try is not counted."""
LOST_WRITE: Final = "LostWrite"
"""The error class of a step that is done, although its changes were rolled back. A replay fails there."""
ROLLED_BACK: Final = "Its changes were rolled back with a transaction of the handler"
"""The error of such a step."""
NOT_IN_DUMP: Final = "Its changes may be missing from the restored dump"
"""Its error if the outcome of its transaction is unknown."""
TIMEOUT_NAME: Final = re.compile(r" \(asyncio timeout( \d+)?\)$")
"""Ends the name of a sleep that stands for an `asyncio` timeout. Waking all sleeps leaves it out."""
NEVER: Final = datetime(9999, 1, 1, tzinfo=UTC)
"""The `run_after` of a job that waits without a timeout."""


class StepType(StrEnum):
    """The call that created a step."""

    STEP = "step"
    SLEEP = "sleep"
    WAIT = "wait"
    SPAWN = "spawn"
    JOIN = "join"
    RECEIVE = "receive"


class StepState(StrEnum):
    """The state of a stored step. Only `WAITING` can change, except by a manual retry."""

    WAITING = "waiting"
    """It waits for a time, a signal or other jobs. A step whose try failed waits for the time of its next try."""
    DONE = "done"
    FAILED = "failed"
    """Its last try failed."""
    TIMED_OUT = "timed_out"
    """No signal or message arrived in time."""
    CANCELLED = "cancelled"
    """It raises the cancellation of its job, whose reason is its error."""


STEP: Final = StepType.STEP
WAITING: Final = StepState.WAITING
FAILED: Final = StepState.FAILED
CANCELLED: Final = StepState.CANCELLED
"""For the code that runs for every step. A global is quicker to look up than an enum member."""


class Step(Struct, frozen=True, gc=False):
    """A stored step.

    Attributes:
        number: Its position among the job's steps, from 1. It is None for a signal that no wait has received yet.
        result: JSON text, exactly as it was written: a step's result or a signal's value. A spawn has `false` if its
            child is an existing job with the same key. A failed step has its exception, if `raises` names it.
        tries: How many tries of the step have ended. For a wait or a receive, how many values it has rejected.
        error_class: With `error`, why the latest failed try failed.
        epoch: The lease epoch of the run that last wrote it.
        due_at: When a sleep ends, a wait times out, the next try may start, or the last job of a join has ended.
        due_in_s: The same, in seconds from the time at which the step was read, by the database's clock.
        child_id: The job that a spawn added.
        turn: The place of its outcome, or of its abandonment, in the order in which the handler receives them.
        after_turn: The last turn that the handler had received when it made the call. See `is_unordered`.
        abandoned: Whether the handler has cancelled the call, and so never receives its outcome.
        notes: The notes on the result, or on those of a join; see `rota.queue.payloads.note`.
        raises: Whether a join was begun with `check`. A call without that argument follows it.
        rivals: The names of the steps whose end cancels a wait, which then refuses its signal.
        message_number: The place of the message that a receive has taken, among those that the job has been sent.
        missed_turn: No failure from this turn on had reached the branch that made the call. Only a retry reads it.
        arrival: Orders the signals, messages and ends of jobs in a store in memory, whose clock may stand still.
        follows_failure: Whether `Begin` has stored it. Only a retry reads it.
        closed_epoch: The run that has closed a wait. Only a store in memory fills it in.
        is_being_signalled: The answer to a `Probe`.
    """

    name: str
    type: StepType
    state: StepState
    number: int | None = None
    result: str | None = None
    tries: int = 0
    error_class: str | None = None
    error: str | None = None
    epoch: int | None = None
    started_at: datetime | None = None
    ended_at: datetime | None = None
    due_at: datetime | None = None
    due_in_s: float | None = None
    child_id: JobId | None = None
    turn: int | None = None
    after_turn: int | None = None
    abandoned: bool = False
    notes: str | None = None
    raises: bool = False
    rivals: list[str] | None = None
    message_number: int | None = None
    missed_turn: int | None = None
    arrival: int = 0
    follows_failure: bool = False
    closed_epoch: int | None = None
    is_being_signalled: bool = False


def timer_of(join: str) -> str:
    """Returns the name of the sleep that stands for the `timeout_s` of a join."""
    suffix = " (timeout)"
    return join[: NAME_LENGTH_MAX - len(suffix)] + suffix


def is_unordered(step: Step) -> bool:
    """Returns whether a step has no place in the order: release 0.2.0 has stored it, or it is an unreceived signal.

    The next run that calls the step stores its place. A migration cannot, because only the handler knows which of its
    calls it has cancelled, and an outcome with a turn is always received.
    """
    return step.after_turn is None


def has_reached(failure_turn: int, *, after_turn: int, missed_turn: int | None) -> bool:
    """Returns whether the branch that made a call had received the failure with this turn."""
    return after_turn >= failure_turn and (missed_turn is None or missed_turn > failure_turn)


class StoredSteps(Struct, frozen=True):
    """The steps of a job in order, followed by the signals that no wait has received.

    `generation` is part of each idempotency key. It increases whenever steps are cleared so that they run again.
    `joins` may have the jobs of some joins, by name. With `has_transactions`, a step may have been rolled back.
    """

    steps: list[Step]
    generation: int = 0
    joins: dict[str, list[Dependency]] = {}
    has_transactions: bool = False


class Uncommitted(Struct, frozen=True):
    """The names of the steps that wrote in a transaction of the handler which has not committed."""

    rolled_back: list[str] = []
    still_open: list[str] = []


class _Ordered(Struct, frozen=True, gc=False, kw_only=True):
    """`turn` is stored only if the step has ended, `after_turn` only once, and `missed_turn` only with a try."""

    turn: int | None = None
    after_turn: int | None = None
    missed_turn: int | None = None


class _Write(_Ordered, frozen=True, gc=False):
    lease: Lease
    name: str
    number: int


class Begin(_Write, frozen=True, gc=False, tag=True):
    """Stores a step as due before its function is first called, because it follows a failure and may be an undo."""


class Succeeded(_Write, frozen=True, gc=False, tag=True):
    """Try number `tries` of a step returned `result`, which is JSON text, after `ran_s` seconds.

    `xact` is the open transaction in which it has written, as the SQL function `local_xact_id` takes it.
    """

    result: str
    tries: int = 1
    ran_s: float = 0.0
    xact: str | None = None
    notes: str | None = None


class Failed(_Write, frozen=True, gc=False, tag=True):
    """Try number `tries` of a step failed. The step waits `retry_in_s` seconds, or has failed if that is None.

    `result` is the JSON text of an exception that the step names in `raises`.
    """

    error_class: str
    error: str
    retry_in_s: float | None
    tries: int = 1
    ran_s: float = 0.0
    result: str | None = None
    end_reason: EndReason = EndReason.OTHER


class Sleep(_Write, frozen=True, gc=False, tag=True):
    """Starts a sleep of `duration_s` or `until` a time, or ends it once it is due. The first write fixes its end."""

    duration_s: float | None = None
    until: datetime | None = None


class Wait(_Write, frozen=True, gc=False, tag=True):
    """Starts a wait, receives its signal, or records that it has timed out. The first write fixes the timeout."""

    timeout_s: float | None = None


class Receive(_Write, frozen=True, gc=False, tag=True):
    """Starts a receive, gives it the oldest unread message named `topic`, or records that it has timed out.

    The first write fixes the timeout. A message that arrives while the step waits only makes it due.
    """

    topic: str
    timeout_s: float | None = None


class Discard(_Write, frozen=True, gc=False, tag=True):
    """Rejects value number `tries` of a wait or a receive, which then waits again. The job keeps the value.

    `timeout_s` counts from the step's start. It is for a wait whose signal came first, which has stored no timeout.
    """

    called: StepType
    error: str
    tries: int = 1
    timeout_s: float | None = None


class Spawn(_Write, frozen=True, gc=False, tag=True):
    """Adds a child job, in the same transaction as the step."""

    job: NewJob


class Join(_Write, frozen=True, gc=False, tag=True):
    """Starts waiting for jobs, or records that all of them have ended. The first write fixes its arguments."""

    jobs: tuple[JobId, ...]
    raises: bool = False
    has_timeout: bool = False


class Order(_Write, frozen=True, gc=False, tag=True):
    """Stores the turn of a step that has ended without one, or that the handler has `abandoned` in any state."""

    called: StepType
    abandoned: bool = False


class SetRivals(_Write, frozen=True, gc=False, tag=True):
    """Stores the steps whose end cancels a wait. It refuses its signal as soon as one of them has had its event."""

    rivals: tuple[str, ...]


class Close(_Write, frozen=True, gc=False, tag=True):
    """Lets a wait that the handler has cancelled refuse its signal for the rest of this run."""


class Probe(_Write, frozen=True, gc=False, tag=True):
    """Checks whether an open transaction has sent one of these signals, and then reads a step. It changes nothing."""

    called: StepType
    signals: tuple[str, ...]


class Interrupt(_Write, frozen=True, gc=False, tag=True):
    """Records that a call raises the cancellation of its job, unless its step has ended or its signal has arrived."""

    called: StepType
    reason: str


class Restore(_Write, frozen=True, gc=False, tag=True):
    """Stores a step that has ended again, after the database has lost its record."""

    step: Step


RaceWrite = SetRivals | Close | Probe
"""These store no step. For one that is not stored, they return a waiting step without a number."""
StepWrite = (
    Begin
    | Restore
    | Succeeded
    | Failed
    | Sleep
    | Wait
    | Spawn
    | Join
    | Order
    | Receive
    | Discard
    | Interrupt
    | RaceWrite
)


def unstored_step(write: RaceWrite) -> Step:
    """Returns the answer to such a write if its step is not stored."""
    return Step(write.name, write.called if isinstance(write, Probe) else StepType.WAIT, WAITING)


class Rejected(Struct, frozen=True, gc=False):
    """A write that was not stored: `reason` says what is wrong with it, or is None if the lease was lost."""

    reason: str | None = None


class Dependency(Struct, frozen=True, gc=False):
    """A job that another job waits for. `state` is None until it has ended.

    Its outcome is a copy, so it outlives the job's retention. `result` is JSON text, and is only kept for a join.
    `other_tenant` is set if it has a tenant, and the job that waits has another or none.
    """

    id: JobId
    kind: str
    state: State | None = None
    result: str | None = None
    error: str | None = None
    other_tenant: bool = False
    notes: str | None = None

    @property
    def label(self) -> str:
        """Names the job in an error of the job that waits, whose viewers must not learn of other tenants' jobs."""
        return "a job of another tenant" if self.other_tenant else f"job {self.id} ({self.kind})"
