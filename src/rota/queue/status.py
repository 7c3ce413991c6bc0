"""The status of one job and of its steps, as `App.status` and `App.steps` report them to a program."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any

import msgspec

from rota.model.ids import JobId
from rota.queue.job import ENDED, JobRow, State
from rota.queue.key_sharing import TaskOf, own_result
from rota.queue.monitor.waits import Waiting, awaited_key, describe_waits, due_at
from rota.queue.payloads.codec import readable
from rota.queue.record import Record
from rota.queue.steps import NEVER, Step, StepState, StepType


class JobStatus(Record, frozen=True):
    """A job's state, progress and result at one moment.

    Attributes:
        id: The job's ID.
        kind: The same as `task`.
        tenant: Its tenant, or None.
        state: Its state. A job that waits for a retry is `State.QUEUED`.
        tries: The number of tries (attempts) so far, including one that is running.
        progress: The last stored arguments of `ctx.progress`: `fraction`, `text` and any others. A worker stores them
            about once a second, and when the run ends.
        result: The return value of a job that is `done`, as `App.result` returns it. Otherwise None. If it cannot be
            restored whole, using it raises `PayloadError`, and `dict(status)` has its stored JSON. For a duplicate
            whose key was held by a job of another task, using it raises `EnqueueError`, and `dict(status)` has None.
        error: Why the last try failed, or why the job was postponed or cancelled. None for a job that is `done`.
        created_at: When the job was enqueued.
        run_after: When it is or was due. For a job that waits for a retry, this is the time of the next try. None
            if it waits for a signal or for other jobs without a timeout.
        finished_at: When it ended, or None.
        waiting_for: For people, what a `queued` job waits for at a step or through `after`, such as `signal approval`.
            Otherwise None.
    """

    id: JobId
    kind: str
    tenant: str | None
    state: State
    tries: int
    progress: dict[str, Any]
    result: Any
    error: str | None
    created_at: datetime
    run_after: datetime | None
    finished_at: datetime | None
    waiting_for: str | None = None

    @property
    def task(self) -> str:
        """The name of the job's task."""
        return self.kind

    @property
    def ended(self) -> bool:
        """Whether the job is neither queued nor running."""
        return self.state in ENDED


class StepStatus(Record, frozen=True):
    """One step of a job, or a signal that no wait has received yet.

    Attributes:
        name: The name that the task gave it.
        type: The call that created it: `step`, `sleep`, `wait`, `receive`, `spawn` or `join`.
        state: `waiting`, `done`, `failed`, `timed_out`, or `cancelled` if it has raised the cancellation of its job. A
            step that is running its first try is not stored yet.
        number: Its position among the job's steps, from 1. None for a signal that no wait has received.
        result: The step's result or the signal's value, as JSON values. False for a spawn that got an existing job
            because of its key. Otherwise None.
        tries: How many tries of the step have ended. For a wait or a receive, how many values it has rejected.
        error: Why its last try failed, or why it rejected the last value. None for a step that is `done`.
        started_at: When it began, or None.
        ended_at: When it ended, or None.
        due_at: When a waiting sleep ends, a wait times out, or the next try starts. Otherwise None.
        child_id: The job that a spawn added, or None.
        abandoned: Whether the task has cancelled the call, as it does with the losers of a race.
    """

    name: str
    type: StepType
    state: StepState
    number: int | None
    result: Any
    tries: int
    error: str | None
    started_at: datetime | None
    ended_at: datetime | None
    due_at: datetime | None
    child_id: JobId | None
    abandoned: bool = False


def step_status_of(step: Step, *, job: object = None, kind: str = "", task_of: TaskOf = str) -> StepStatus:
    """Builds a status from a stored step of the task `kind`. `job` is the value by which the caller names its job."""
    is_timed = step.state is StepState.WAITING and step.type is not StepType.JOIN and step.due_at != NEVER
    return StepStatus(
        name=step.name,
        type=step.type,
        state=step.state,
        number=step.number,
        result=None if step.result is None else own_result(job, kind, readable(step.result), task_of),
        tries=step.tries,
        error=None if step.state is StepState.DONE else step.error,
        started_at=step.started_at,
        ended_at=step.ended_at,
        due_at=step.due_at if is_timed and not step.abandoned else None,
        child_id=step.child_id,
        abandoned=step.abandoned,
    )


def status_of(job: JobRow, *, result: Any, waits: Sequence[Waiting] = ()) -> JobStatus:
    """Builds a status from a job's row, its decoded result and the events that it waits for."""
    return JobStatus(
        id=job.id,
        kind=job.kind,
        tenant=job.tenant,
        state=job.state,
        tries=job.tries,
        progress=msgspec.json.decode(job.progress or "{}"),
        result=result,
        error=None if job.state is State.DONE else job.last_error,
        created_at=job.created_at,
        run_after=due_at(job),
        finished_at=job.finished_at,
        waiting_for=describe_waits(waits, job.now) if waits else awaited_key(job),
    )
