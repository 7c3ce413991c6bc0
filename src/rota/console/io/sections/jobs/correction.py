"""Correcting the payload of a job that did not succeed, and retrying it."""

from typing import Final

from msgspec import Raw, structs

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.actions import RetryParams, reported
from rota.console.io.sections.jobs.lookup import JobRef, actor_of, find_job, find_own_job, inspector_of
from rota.console.io.sections.jobs.payloads import payload_to_store
from rota.console.models.job_actions import JobOutcome, not_retried
from rota.console.models.job_versions import check_version, version_of
from rota.console.problems import Problem, invalid
from rota.console.views import Page, Redirect
from rota.queue.admin.actions import APPLIES_TO, Action, ActionOutcome
from rota.queue.admin.correction import Missing
from rota.queue.admin.io.correction import Undecided, correct, preview_correction
from rota.queue.admin.io.retries import read_dependents
from rota.queue.admin.manual import NOT_ENDED, NOT_ORDINARY, is_ordinary
from rota.queue.history.retry_plan import NO_CHOICE, StepChoice
from rota.queue.io.pauses import pauses_holding
from rota.queue.job import JobRow
from rota.queue.pause import describe_pauses

_CHOICES: Final = {"plain": NO_CHOICE, "restart": StepChoice(restart=True), "keep": StepChoice(keep_steps=True)}

section = Section("Jobs")


class Correction(RetryParams, frozen=True, kw_only=True):
    """A job and its whole new payload. A job with steps needs one of `restart`, `from_step` and `keep_steps`.

    If steps have run after the failure, `keep_steps` also needs `nothing_undone`.
    """

    payload: Raw
    nothing_undone: bool = False

    def __post_init__(self) -> None:
        if self.restart + self.keep_steps + (self.from_step is not None) > 1:
            raise invalid("restart", "give only one of restart, from_step and keep_steps")


@section.operation("POST", "/jobs/{id}/correct", role=Role.OPERATOR, payloads=True)
async def correct_job(call: Call, params: Correction) -> JobOutcome:
    """Replace the payload of a failed, cancelled or expired job, and retry it. The old payload is not kept.

    The payload is checked as for a new job. A mask such as `"(hidden 1)"` keeps the hidden value. The job keeps its
    uniqueness key and a start time that is still to come. It loses its stored progress unless `keep_steps` is set. The
    message names whatever makes the job differ from a fresh one.
    """
    job = await _correctable(call, params, seen=params.seen)
    payload = await payload_to_store(call, job.kind, bytes(params.payload), original=job)
    try:
        result = await correct(
            call.database,
            job.id,
            payload,
            params.choice,
            actor=actor_of(call),
            nothing_undone=params.nothing_undone,
            check=lambda locked: check_version(params.seen, locked),
        )
    except Undecided as error:
        if error.missing is Missing.STEP_CHOICE:
            raise Problem(409, f"{error} Give restart, from_step or keep_steps.", field="restart") from None
        advice = "Retry from the start, or confirm that nothing was undone."
        raise Problem(409, f"{error} {advice}", field="nothing_undone") from None
    if result.outcome is ActionOutcome.NO_SUCH_STEP:
        raise invalid("from_step", f"the job has no step {params.from_step!r}")
    outcome = reported(call, result)
    message = " ".join(["The job was queued again with the new payload.", *result.notes])
    left = await read_dependents(call.database, [job.id], tenant=call.user.tenant)
    return structs.replace(outcome, message=message + not_retried(left))


@section.form(correct_job)
def _corrected(params: Correction, result: JobOutcome) -> Redirect:
    return Redirect(f"/jobs/{params.id}", result.message)


@section.page("/jobs/{id}/correct", role=Role.OPERATOR, payloads=True)
async def correction_page(call: Call, params: JobRef) -> Page:
    """Shows the form, with the plan for each choice."""
    job = await _correctable(call, params)
    plans = await preview_correction(call.database, job.id, list(_CHOICES.values()))
    payload = (await find_job(call, job.id)).payload
    pauses = (await pauses_holding(call.database, [job.id])).get(job.id)
    values = {
        "job": job,
        "seen": version_of(job),
        "payload": payload,
        "steps": (await inspector_of(call).timeline(job, limit=1)).total,
        "plans": dict(zip(_CHOICES, plans, strict=True)),
        "pauses": describe_pauses(pauses) if pauses else None,
        "has_dependents": bool(await read_dependents(call.database, [job.id], tenant=call.user.tenant, limit=1)),
    }
    return Page("jobs/correct.html", values)


async def _correctable(call: Call, params: JobRef, *, seen: str | None = None) -> JobRow:
    job = await find_own_job(call, params.id)
    check_version(seen, job)
    if not is_ordinary(job):
        raise Problem(409, NOT_ORDINARY)
    if job.state not in APPLIES_TO[Action.RETRY]:
        raise Problem(409, NOT_ENDED)
    return job
