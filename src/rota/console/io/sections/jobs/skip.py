"""Skipping a failed job that blocks its order key."""

from uuid import UUID

from msgspec import Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import JobRef, find_own_job
from rota.console.views import Redirect
from rota.queue.io.store import Store
from rota.queue.monitor.conditions import describe_skip

section = Section("Jobs")


class SkipOutcome(Struct, frozen=True):
    """What became of a skip. `skipped` is false if the job blocked no key."""

    id: UUID
    skipped: bool
    message: str


@section.operation("POST", "/jobs/{id}/skip", role=Role.OPERATOR)
async def skip_job(call: Call, params: JobRef) -> SkipOutcome:
    """Let the next job of an order key start, although this one has failed. It stays failed."""
    job = await find_own_job(call, params.id)
    skipped = call.audit["skipped"] = bool(await Store(call.database).skip([job.id]))
    return SkipOutcome(job.id, skipped, f"The job {describe_skip(job, skipped=skipped)}.")


@section.form(skip_job)
def _skipped(params: JobRef, result: SkipOutcome) -> Redirect:
    return Redirect(message=result.message, tone="success" if result.skipped else "warning")
