"""The runner jobs of one execution, as the page of a job shows them."""

from datetime import datetime
from decimal import Decimal
from uuid import UUID

from msgspec import Struct

from rota.runners.monitor.executions import CreditsRow, ExecutionJob


class RunnerJobCredits(Struct, frozen=True):
    """The credits of a runner job, as decimal strings. `state` is `reserved`, then `charged` or `refunded`."""

    state: str
    reserved: Decimal
    settled: Decimal


class RunnerJobInfo(Struct, frozen=True):
    """A runner job. A workspace has a `template`, and `replaces` is the job of the lost one that it rebuilds.

    `credits` is null if the job ended without running.
    """

    id: UUID
    job_type: str
    state: str
    tenant: str
    runner_id: str | None
    created_at: datetime
    template: str | None
    replaces: UUID | None
    credits: RunnerJobCredits | None


class RunnerJobList(Struct, frozen=True):
    """The newest 100 runner jobs of an execution, oldest first."""

    jobs: list[RunnerJobInfo]


def job_credits(row: CreditsRow | None) -> RunnerJobCredits | None:
    """Describes the credits of a runner job, if it has any."""
    return None if row is None else RunnerJobCredits(row.state, row.reserved, row.settled)


def runner_job(job: ExecutionJob, cost: CreditsRow | None) -> RunnerJobInfo:
    """Describes a runner job."""
    return RunnerJobInfo(
        id=job.id,
        job_type=job.job_type,
        state=job.state,
        tenant=job.org_id,
        runner_id=job.runner_id,
        created_at=job.created_at,
        template=job.template_label,
        replaces=job.replaces,
        credits=job_credits(cost),
    )
