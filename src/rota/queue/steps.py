"""The stored steps of a job, the writes that record them, and the operations that both stores offer on them.

A step is identified by its job and its name. Every write is fenced by the lease and is idempotent: repeating it returns
the step as it is stored. `rota.steps` runs the steps of a handler.
"""

from collections.abc import Awaitable, Sequence
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final, Protocol

from msgspec import Struct

from rota.ids import JobId
from rota.lease import Lease
from rota.queue.job import NewJob, State

NAME_LENGTH_MAX: Final = 200
"""The most characters in the name of a step or signal."""
STEPS_MAX: Final = 25_000
"""The most steps of one job. Each sleep, wait, spawn and join counts as a step."""
RESULT_BYTES_MAX: Final = 1024 * 1024
"""The most JSON in the result of a step or the value of a signal."""
RESULTS_BYTES_MAX: Final = 32 * 1024 * 1024
"""The most JSON in the results of all steps of one job, which every run loads."""
NEVER: Final = datetime(9999, 1, 1, tzinfo=UTC)
"""The `run_after` of a job that waits without a timeout."""


class StepType(StrEnum):
    """The call that created a step."""

    STEP = "step"
    SLEEP = "sleep"
    WAIT = "wait"
    SPAWN = "spawn"
    JOIN = "join"


class StepState(StrEnum):
    """The state of a stored step. Only `WAITING` can change, except by a manual retry."""

    WAITING = "waiting"
    """It waits for a time, a signal or other jobs. A step whose try failed waits for the time of its next try."""
    DONE = "done"
    FAILED = "failed"
    """Its last try failed."""
    TIMED_OUT = "timed_out"
    """No signal arrived in time."""


class Step(Struct, frozen=True, gc=False):
    """A stored step.

    Attributes:
        number: Its position among the job's steps, from 1. It is None for a signal that no wait has received yet.
        result: JSON text, exactly as it was written: a step's result or a signal's value. A spawn has `false` if its
            child is an existing job with the same key.
        tries: How many tries of the step have ended.
        error_class: With `error`, why the latest failed try failed.
        epoch: The lease epoch of the run that last wrote it.
        due_at: When a sleep ends, a wait times out, or the next try may start.
        due_in_s: The same, in seconds from the time at which the step was read, by the database's clock.
        child_id: The job that a spawn added.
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


class StoredSteps(Struct, frozen=True):
    """The steps of a job in order, followed by the signals that no wait has received.

    `generation` is part of each idempotency key. It increases whenever steps are cleared so that they run again.
    """

    steps: list[Step]
    generation: int = 0


class _Write(Struct, frozen=True, gc=False):
    lease: Lease
    name: str
    number: int


class Succeeded(_Write, frozen=True, gc=False, tag=True):
    """Try number `tries` of a step returned `result`, which is JSON text, after `ran_s` seconds."""

    result: str
    tries: int = 1
    ran_s: float = 0.0


class Failed(_Write, frozen=True, gc=False, tag=True):
    """Try number `tries` of a step failed. The step waits `retry_in_s` seconds, or has failed if that is None."""

    error_class: str
    error: str
    retry_in_s: float | None
    tries: int = 1
    ran_s: float = 0.0


class Sleep(_Write, frozen=True, gc=False, tag=True):
    """Starts a sleep of `duration_s` or `until` a time, or ends it once it is due. The first write fixes its end."""

    duration_s: float | None = None
    until: datetime | None = None


class Wait(_Write, frozen=True, gc=False, tag=True):
    """Starts a wait, receives its signal, or records that it has timed out. The first write fixes the timeout."""

    timeout_s: float | None = None


class Spawn(_Write, frozen=True, gc=False, tag=True):
    """Adds a child job, in the same transaction as the step."""

    job: NewJob


class Join(_Write, frozen=True, gc=False, tag=True):
    """Starts waiting for jobs, or records that all of them have ended."""

    jobs: tuple[JobId, ...]


StepWrite = Succeeded | Failed | Sleep | Wait | Spawn | Join


class Rejected(Struct, frozen=True, gc=False):
    """A write that was not stored: `reason` says what is wrong with it, or is None if the lease was lost."""

    reason: str | None = None


class Dependency(Struct, frozen=True, gc=False):
    """A job that another job waits for. `state` is None until it has ended.

    Its outcome is a copy, so it outlives the job's retention. `result` is JSON text, and is only kept for a join.
    """

    id: JobId
    kind: str
    state: State | None = None
    result: str | None = None
    error: str | None = None


class StepStore(Protocol):
    """The `steps` attribute of `Store` and `MemoryStore`. `now` replaces the database's clock in tests."""

    def load(self, job_id: JobId, *, signals: bool = True, now: datetime | None = None) -> Awaitable[StoredSteps]:
        """Returns all steps of an open or ended job.

        Without `signals`, it omits those that no wait has received. A run does not need them, and they are unlimited.
        """
        ...

    def write(self, writes: Sequence[StepWrite], *, now: datetime | None = None) -> Awaitable[list[Step | Rejected]]:
        """Stores writes of any jobs, and returns each step as it is stored afterwards, in the same order.

        A step that has ended, or that has another type than the write, is returned unchanged.
        """
        ...

    def dependencies(self, job_id: JobId, name: str | None) -> Awaitable[list[Dependency]]:
        """Returns the jobs of the join `name` in order, or with None those of the job's `after`."""
        ...

    def signal(self, job_id: JobId, name: str, value: str, *, now: datetime | None = None) -> Awaitable[bool]:
        """Stores a signal with a JSON value, and wakes the job if it waits for it. Returns False for a duplicate.

        Raises:
            JobNotFound: There is no such job.
            SignalRefused: The job has ended, the wait has timed out, or a step of another type has that name.
        """
        ...
