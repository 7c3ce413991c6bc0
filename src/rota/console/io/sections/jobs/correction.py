"""Correcting the payload of a job that did not succeed, and retrying it."""

from msgspec import Raw

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.actions import RetryParams, reported
from rota.console.io.sections.jobs.lookup import JobRef, actor_of, find_job, find_own_job, inspector_of
from rota.console.io.sections.jobs.payloads import payload_to_store
from rota.console.io.sections.jobs.retry_plan import received_signals
from rota.console.models.job_actions import JobOutcome
from rota.console.problems import Problem, invalid
from rota.console.views import Page, Redirect
from rota.errors import StepError
from rota.queue.admin.actions import APPLIES_TO, Action, ActionOutcome
from rota.queue.admin.io.actions import JobActions
from rota.queue.admin.manual import NOT_ENDED, NOT_ORDINARY, is_ordinary
from rota.queue.job import JobRow

section = Section("Jobs")


class Correction(RetryParams, frozen=True, kw_only=True):
    """A job and its whole new payload. A job with steps needs one of `restart`, `from_step` and `keep_steps`."""

    payload: Raw
    keep_steps: bool = False

    def __post_init__(self) -> None:
        if self.restart + self.keep_steps + (self.from_step is not None) > 1:
            raise invalid("restart", "give only one of restart, from_step and keep_steps")


@section.operation("POST", "/jobs/{id}/correct", role=Role.OPERATOR, payloads=True)
async def correct_job(call: Call, params: Correction) -> JobOutcome:
    """Replace the payload of a failed, cancelled or expired job, and retry it. The old payload is not kept.

    The payload is checked as for a new job. A mask such as `"(hidden 1)"` keeps the hidden value. The job keeps its
    uniqueness key, and loses its stored progress unless `keep_steps` is set.
    """
    job = await _correctable(call, params)
    payload = await payload_to_store(call, job.kind, bytes(params.payload), original=job)
    try:
        result = await JobActions(call.database).correct(job.id, payload, params.choice, actor=actor_of(call))
    except StepError as error:
        raise Problem(409, f"{error} Give restart, from_step or keep_steps.", field="restart") from None
    if result.outcome is ActionOutcome.NO_SUCH_STEP:
        raise invalid("from_step", f"the job has no step {params.from_step!r}")
    return reported(call, result)


@section.form(correct_job)
def _corrected(params: Correction, result: JobOutcome) -> Redirect:
    return Redirect(f"/jobs/{params.id}", "The job was queued again with the new payload.")


@section.page("/jobs/{id}/correct", role=Role.OPERATOR, payloads=True)
async def correction_page(call: Call, params: JobRef) -> Page:
    """Shows the form."""
    job = await _correctable(call, params)
    steps = (await inspector_of(call).timeline(job, limit=1)).total
    payload = (await find_job(call, job.id)).payload
    signals = await received_signals(call, job)
    return Page("jobs/correct.html", {"job": job, "payload": payload, "steps": steps, "signals": signals})


async def _correctable(call: Call, params: JobRef) -> JobRow:
    job = await find_own_job(call, params.id)
    if not is_ordinary(job):
        raise Problem(409, NOT_ORDINARY)
    if job.state not in APPLIES_TO[Action.RETRY]:
        raise Problem(409, NOT_ENDED)
    return job
