"""Ending a job's sleep early."""

from uuid import UUID

from msgspec import Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import JobRef, StepName, find_own_job
from rota.console.views import Redirect
from rota.queue.admin.sending import describe_wake
from rota.queue.io.pauses import pauses_holding
from rota.queue.io.store import Store

section = Section("Jobs")


class WakeParams(JobRef, frozen=True, kw_only=True):
    """Names a job and one of its sleeps. Without `name`, it means all sleeps that are in progress."""

    name: StepName | None = None


class WakeOutcome(Struct, frozen=True):
    """What became of a wake-up. `woken` is false if no such sleep was in progress."""

    id: UUID
    woken: bool
    message: str


@section.operation("POST", "/jobs/{id}/wake", role=Role.OPERATOR)
async def wake_job(call: Call, params: WakeParams) -> WakeOutcome:
    """End a job's `ctx.sleep` early, so that the job continues now."""
    job = await find_own_job(call, params.id)
    woken = call.audit["woken"] = await Store(call.database).steps.end_sleeps(job.id, params.name)
    if not woken:
        where = "" if params.name is None else f" in step {params.name!r}"
        return WakeOutcome(job.id, woken, f"The job is not sleeping{where}.")
    pauses = await pauses_holding(call.database, [job.id])
    return WakeOutcome(job.id, woken, describe_wake(pauses.get(job.id, ())))


@section.form(wake_job)
def _woken(params: WakeParams, result: WakeOutcome) -> Redirect:
    return Redirect(message=result.message, tone="success" if result.woken else "warning")
