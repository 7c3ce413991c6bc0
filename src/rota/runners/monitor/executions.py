"""The runner jobs of one execution, and what they mean for the queue job that opened them."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from decimal import Decimal
from uuid import UUID

from rota.formats.durations import duration
from rota.queue.job import JobRow, State
from rota.queue.monitor.advice import see_job
from rota.queue.monitor.blockers import Blocker
from rota.queue.monitor.explain import Explanation
lazy from rota.runners.codes import JobType


@dataclass(frozen=True, slots=True)
class ExecutionJob:
    """A runner job as a part of its execution.

    Attributes:
        execution_job: The queue job that is the execution, if there is one.
        execution_epoch: The run of that queue job.
        template: The name of a workspace's template.
        replaces: The job of the lost workspace that this one rebuilds.
    """

    id: UUID
    job_type: str
    state: str
    org_id: str
    execution_id: str
    created_at: datetime
    execution_job: UUID | None = None
    execution_epoch: int | None = None
    runner_id: str | None = None
    accepted_at: datetime | None = None
    template: str | None = None
    template_version: str | None = None
    replaces: UUID | None = None

    @property
    def is_open(self) -> bool:
        """Whether the job is queued or running, and so keeps its execution from opening another session."""
        return self.state in (State.QUEUED, State.LEASED)

    @property
    def template_label(self) -> str | None:
        """The template's name, followed by its version if the job requires one."""
        return self.template and " ".join(filter(None, (self.template, self.template_version)))


@dataclass(frozen=True, slots=True)
class CreditsRow:
    """The credits of a runner job. `state` is `reserved`, `charged` or `refunded`."""

    job_id: UUID
    state: str
    reserved: Decimal
    settled: Decimal


def with_workspaces(explanation: Explanation, row: JobRow, jobs: Sequence[ExecutionJob]) -> Explanation:
    """Adds the workspace of a queue job's latest run to its explanation. `jobs` are those of its execution."""
    workspaces = [job for job in jobs if job.job_type == JobType.REMOTION and job.execution_epoch == row.lease_epoch]
    gates = list(explanation.gates)
    if row.state is State.LEASED:
        gates += [_left_open(job) for job in jobs if job.is_open and job.execution_epoch != row.lease_epoch]
        gates += [_open(job, row.now) for job in workspaces if job.is_open]
    rebuilt = [job for job in workspaces if job.replaces is not None and job.accepted_at is not None]
    if rebuilt and row.state is not State.QUEUED:
        times = {1: "once", 2: "twice"}.get(len(rebuilt), f"{len(rebuilt)} times")
        words = f"Its workspace was rebuilt {times} in {'this' if row.state is State.LEASED else 'its last'} try."
        gates.append(Blocker("workspace_rebuilt", words, [f"The last lost session was job {rebuilt[-1].replaces}."]))
    return replace(explanation, gates=gates)


def _left_open(job: ExecutionJob) -> Blocker:
    return Blocker(
        "session_open",
        "A session of an earlier try is still open. This try cannot open one until that has ended.",
        [f"That is the {job.job_type} job {job.id}."],
        "wait: the gateways cancel it, and its runner has 10 s to stop",
    )


def _open(job: ExecutionJob, now: datetime) -> Blocker:
    template = f", template {job.template_label}" if job.template else ""
    if job.accepted_at is None:
        purpose = "rebuild its lost workspace" if job.replaces else "open its workspace"
        words = f"It has waited {duration((now - job.created_at).total_seconds())} for a runner to {purpose}."
        return Blocker("workspace_waiting", words, [f"Job {job.id}{template}."], see_job(job.id))
    words = f"It has held a workspace for {duration((now - job.accepted_at).total_seconds())}."
    details = [f"Job {job.id}{template}, on {job.runner_id}.", "Any other session of this job waits until it closes."]
    return Blocker("workspace_held", words, details)
