"""A job's steps as a timeline, which `JobInspector.timeline` reads."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from rota.model.ids import JobId
from rota.queue.admin.details import StoredJson
from rota.queue.admin.rejected import RejectedValues
from rota.queue.job import ENDED, State
from rota.queue.steps import POSTPONED, StepState, StepType

STEPS_SHOWN: Final = 100
"""The default length of a timeline."""
RESULT_CHARS_SHOWN: Final = 500
"""The default number of characters that a timeline has of each result."""


@dataclass(frozen=True, slots=True)
class TimelineStep:
    """A step, or a signal that no wait has received.

    Attributes:
        number: Its position among the job's steps, from 1. None for a signal that no wait has received.
        result: The step's result or the signal's value. None if there is none, or the viewer may not see it.
        tries: How many tries of the step have ended. For a wait or a receive, how many values it has rejected.
        error_class: With `error`, why the latest failed try failed.
        epoch: The lease epoch of the run that last wrote it.
        due_at: When a sleep ends, a wait times out, or the next try starts. None unless the step is waiting.
        child_id: The job that a spawn added, unless it belongs to another tenant.
        jobs: For a join, the number of its jobs.
        jobs_open: How many of those have not ended.
        abandoned: Whether the handler has cancelled the call.
        topic: For a receive, the name of its messages.
    """

    name: str
    type: StepType
    state: StepState
    number: int | None = None
    result: StoredJson | None = None
    tries: int = 0
    error_class: str | None = None
    error: str | None = None
    epoch: int | None = None
    started_at: datetime | None = None
    ended_at: datetime | None = None
    due_at: datetime | None = None
    child_id: JobId | None = None
    jobs: int = 0
    jobs_open: int = 0
    abandoned: bool = False
    topic: str | None = None

    @property
    def took_s(self) -> float | None:
        """The seconds from its start to its end, or None if it has not ended."""
        if self.started_at is None or self.ended_at is None:
            return None
        return max(0.0, (self.ended_at - self.started_at).total_seconds())

    @property
    def rejected(self) -> int:
        """How many signals or messages did not fit its type. `error` is about the last one."""
        return self.tries if self.type in (StepType.WAIT, StepType.RECEIVE) else 0

    @property
    def is_in_first_try(self) -> bool:
        """Whether its function was called and has not ended. Only a step after a failure is stored that early."""
        return self.type is StepType.STEP and self.state is StepState.WAITING and not (self.tries or self.error_class)

    def label(self, job_state: State) -> str:
        """Returns its state for people, such as `timed out`, `retrying`, or `unfinished` if its job has ended."""
        if self.abandoned:
            return "abandoned"
        if self.state is not StepState.WAITING:
            return self.state.value.replace("_", " ")
        if self.is_in_first_try:
            return "running" if job_state is State.LEASED else "interrupted"
        if job_state in ENDED:
            return "unfinished"
        if self.error_class == POSTPONED:
            return "postponed"
        return "retrying" if self.type is StepType.STEP else "waiting"


@dataclass(frozen=True, slots=True)
class UnreadMessage:
    """A message that no receive has taken. `value` is None if the viewer may not see it."""

    name: str
    sent_at: datetime
    value: StoredJson | None


@dataclass(frozen=True, slots=True)
class Timeline:
    """Some or all steps of a job.

    Attributes:
        steps: In the order of their numbers.
        total: The number of the job's steps, including those that are left out.
        signals: The signals that no wait has received, oldest first. `ended_at` is when each was sent.
        messages: The oldest unread messages.
        unread: The number of unread messages, including those that are left out.
        rejected: The signals and messages that did not fit their types.
    """

    steps: Sequence[TimelineStep] = ()
    total: int = 0
    signals: Sequence[TimelineStep] = ()
    messages: Sequence[UnreadMessage] = ()
    unread: int = 0
    rejected: RejectedValues = field(default_factory=RejectedValues)


@dataclass(frozen=True, slots=True)
class CurrentStep:
    """The step that a job is at: the latest one that is waiting, or else the latest of all. Numbers start at 1."""

    name: str
    state: StepState
    number: int
