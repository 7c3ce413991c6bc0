"""The plan of a retry on a job's page, and the page that confirms a retry which clears steps."""

from typing import Final

from msgspec import structs

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.actions import RetryParams
from rota.console.io.sections.jobs.lookup import find_own_job, may_clear_steps
from rota.console.models.job_versions import version_of
from rota.console.problems import invalid
from rota.console.views import Page
from rota.model.ids import JobId
from rota.queue.admin.io.retries import preview, read_dependents
from rota.queue.history.retry_plan import StepChoice, listed
from rota.queue.job import JobRow, RetryOutcome

RESTART: Final = StepChoice(restart=True)

section = Section("Jobs")


async def plan_values(call: Call, job_id: JobId, *, dependents_max: int) -> dict[str, object]:
    """Returns the values for the card in `jobs/retry.html`."""
    dependents = await read_dependents(call.database, [job_id], tenant=call.user.tenant, limit=dependents_max)
    plan = (await preview(call.database, [job_id])).get(job_id)
    # What the dependents can do does not depend on the user's choice.
    others = await preview(call.database, [job_id], structs.replace(RESTART, keep_signals=True), dependents=dependents)
    return {"plan": plan, "dependents": [one for one in others.values() if one.id != job_id], "listed": listed}


async def received_signals(call: Call, job: JobRow) -> list[str]:
    """Returns the signals that a restart would discard, if the user may restart the job."""
    if not may_clear_steps(call, job):
        return []
    plan = (await preview(call.database, [job.id], RESTART)).get(job.id)
    return [] if plan is None else plan.signals


@section.page("/jobs/{id}/retry", role=Role.OPERATOR)
async def retry_page(call: Call, params: RetryParams) -> Page:
    """Shows the plan of a retry that clears steps, and asks what becomes of the signals."""
    job = await find_own_job(call, params.id)
    if not params.choice.clears:
        raise invalid("restart", "give from_step or restart")
    choice = structs.replace(params.choice, keep_signals=False)
    discarding = (await preview(call.database, [job.id], choice)).get(job.id)
    if discarding is None or discarding.outcome is RetryOutcome.NO_SUCH_STEP:
        raise invalid("from_step", f"the job has no step {params.from_step!r}")
    keeping = await preview(call.database, [job.id], structs.replace(choice, keep_signals=True))
    values = {"job": job, "params": params, "signals": discarding.signals, "plan": keeping.get(job.id, discarding)}
    return Page("jobs/retry_signals.html", values | {"seen": version_of(job)})
