"""Retrying, expediting, moving, cancelling and deleting jobs by their IDs."""

from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Annotated
from uuid import UUID

from msgspec import Meta, structs

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.cancel_plan import IDS_MAX, confirm_again
from rota.console.io.sections.jobs.lookup import NO_SUCH_JOB, JobRef, StepName, actor_of
from rota.console.models.job_actions import JobOutcome, JobOutcomes, destination, job_outcome, not_retried, summary
from rota.console.models.job_versions import check_version
from rota.console.parameters import Name, Params
from rota.console.problems import Problem, invalid
from rota.console.stale_forms import AskAgain, Seen, SeenJobs
from rota.console.views import Redirect
from rota.model.ids import JobId
from rota.queue.admin.actions import Action, ActionOutcome, ActionResult
from rota.queue.admin.cancel_confirmation import NotConfirmed
from rota.queue.admin.io.actions import JobActions
from rota.queue.admin.io.retries import read_dependents
from rota.queue.history.retry_plan import StepChoice
from rota.queue.job import RetryOutcome

section = Section("Jobs")


class JobSelection(Params, frozen=True, kw_only=True):
    """An action and the jobs to apply it to. A move needs `to_queue`. With `force`, a cancel skips compensation."""

    action: Action
    ids: Annotated[tuple[UUID, ...], Meta(min_length=1, max_length=IDS_MAX)]
    to_queue: Name | None = None
    force: bool = False
    seen: SeenJobs | None = None


class MoveParams(JobRef, frozen=True, kw_only=True):
    """Names a job and its new queue."""

    to_queue: Name


class RetryParams(JobRef, frozen=True, kw_only=True):
    """Names a job, and the steps to run again: `from_step` and all later ones, or with `restart` all of them.

    With `keep_signals`, the waits among them keep the signals that they had received.
    """

    from_step: StepName | None = None
    restart: bool = False
    keep_steps: bool = False
    dependents: bool = False
    keep_signals: bool = False
    seen: Seen | None = None

    @property
    def choice(self) -> StepChoice:
        """What becomes of the job's steps."""
        return StepChoice(self.from_step, self.restart, self.keep_steps, self.keep_signals)

    def __post_init__(self) -> None:
        if self.restart and self.from_step is not None:
            raise invalid("restart", "give either from_step or restart, not both")
        if self.keep_steps and (self.restart or self.from_step is not None):
            raise invalid("keep_steps", "give only one of from_step, restart and keep_steps")


class CancelParams(JobRef, frozen=True, kw_only=True):
    """Names a job. `force` skips or interrupts the compensation of a job whose task has `compensate=True`."""

    force: bool = False
    seen: SeenJobs | None = None


class DeleteParams(JobRef, frozen=True, kw_only=True):
    """Names a job."""

    seen: SeenJobs | None = None


@section.operation("POST", "/jobs/{id}/retry", role=Role.OPERATOR)
async def retry_job(call: Call, params: RetryParams) -> JobOutcome:
    """Queue a failed, cancelled or expired job again, with its tries reset to 0.

    A job with steps continues, and its finished steps do not run again. `from_step` and `restart` clear steps first,
    and also apply to a queued job. If steps have run after the failure, the job needs one of those or `keep_steps`.
    Steps that are cleared lose their progress, and their signals unless `keep_signals` is set. The message names
    whatever makes the job differ from a fresh one.

    `dependents` also retries its cancelled dependents and failed parents, if they can continue.
    """
    check = None if params.seen is None else partial(check_version, params.seen)
    actions, actor = JobActions(call.database), actor_of(call)
    result = await actions.retry(JobId(params.id), params.choice, actor=actor, check=check)
    if result.outcome is ActionOutcome.NO_SUCH_STEP:
        raise invalid("from_step", f"the job has no step {params.from_step!r}")
    outcome = reported(call, result)
    message, left = outcome.message, await read_dependents(call.database, [result.id], tenant=actor.tenant)
    if params.dependents and left:
        plans = await actions.retry_dependents(left, actor=actor)
        left = [plan.id for plan in plans.values() if plan.outcome is not RetryOutcome.QUEUED]
        message += f" Dependents queued again: {len(plans) - len(left):,}."
    return structs.replace(outcome, message=message + not_retried(left))


@section.operation("POST", "/jobs/{id}/run-now", role=Role.OPERATOR)
async def run_job_now(call: Call, params: JobRef) -> JobOutcome:
    """Make a queued job that is scheduled for later due at once."""
    return await _apply_to_one(call, Action.RUN_NOW, params)


@section.operation("POST", "/jobs/{id}/move", role=Role.OPERATOR)
async def move_job(call: Call, params: MoveParams) -> JobOutcome:
    """Move a queued job to another queue. It keeps its priority and its due time. A tenant's user may not."""
    return await _apply_to_one(call, Action.MOVE, params, destination(Action.MOVE, params.to_queue, call.user))


@section.operation("POST", "/jobs/{id}/cancel", role=Role.OPERATOR)
async def cancel_job(call: Call, params: CancelParams) -> JobOutcome:
    """Cancel a queued job, or ask the worker of a running job to stop it.

    A job that compensates has the outcome `stopping`, and ends after its compensation.
    """
    (result,) = await _apply(call, Action.CANCEL, [params.id], force=params.force, seen=params.seen)
    return reported(call, result)


@section.operation("DELETE", "/jobs/{id}", role=Role.OPERATOR)
async def delete_job(call: Call, params: DeleteParams) -> JobOutcome:
    """Delete a job with its tries and its log.

    A running job, a runner's job and a job of an open batch are refused with status 409.
    """
    (result,) = await _apply(call, Action.DELETE, [params.id], seen=params.seen, back="/jobs")
    return reported(call, result)


@section.operation("POST", "/job-actions", role=Role.OPERATOR)
async def act_on_jobs(call: Call, params: JobSelection) -> JobOutcomes:
    """Apply an action to several jobs, and report the outcome for each."""
    to_queue = destination(params.action, params.to_queue, call.user)
    results = await _apply(call, params.action, params.ids, to_queue=to_queue, force=params.force, seen=params.seen)
    call.audit["outcomes"] = dict(Counter(result.outcome.value for result in results))
    if dependents_cancelled := sum(len(result.dependents) for result in results):
        call.audit["dependents"] = dependents_cancelled
    retried = [result.id for result in results if result.outcome is ActionOutcome.RETRIED]
    dependents = await read_dependents(call.database, retried, tenant=call.user.tenant) if retried else []
    return JobOutcomes([job_outcome(result) for result in results], list(dependents))


@section.form(retry_job)
def _retried(params: RetryParams, result: JobOutcome) -> Redirect:
    # The form may be on the page that asks about the signals.
    path = f"/jobs/{params.id}" if params.choice.clears else None
    return Redirect(path, result.message, tone="warning" if result.is_paused else "success")


@section.form(run_job_now)
def _changed(params: JobRef, result: JobOutcome) -> Redirect:
    return Redirect(message=result.message, tone="warning" if result.is_paused else "success")


@section.form(cancel_job)
def _cancelled(params: CancelParams, result: JobOutcome) -> Redirect:
    return Redirect(message=result.message)


@section.form(move_job)
def _moved(params: MoveParams, result: JobOutcome) -> Redirect:
    return Redirect(message=f"The job was moved to the queue {params.to_queue}.")


@section.form(delete_job)
def _deleted(params: DeleteParams, result: JobOutcome) -> Redirect:
    return Redirect("/jobs", result.message)


@section.form(act_on_jobs)
def _applied(params: JobSelection, result: JobOutcomes) -> Redirect:
    message = summary(result.results) + not_retried(result.dependents)
    has_caveat = any(one.is_paused or not one.changed for one in result.results)
    return Redirect(message=message, tone="warning" if has_caveat else "success")


async def _apply_to_one(call: Call, action: Action, params: JobRef, to_queue: str | None = None) -> JobOutcome:
    (result,) = await _apply(call, action, [params.id], to_queue=to_queue)
    return reported(call, result)


async def _apply(
    call: Call,
    action: Action,
    ids: Sequence[UUID],
    *,
    to_queue: str | None = None,
    force: bool = False,
    seen: str | None = None,
    back: str | None = None,
) -> list[ActionResult]:
    try:
        return await JobActions(call.database).apply(
            action, map(JobId, ids), actor=actor_of(call), to_queue=to_queue, force=force, seen=seen
        )
    except NotConfirmed as error:
        raise AskAgain(str(error), await confirm_again(call, action, ids, force=force, back=back)) from None


def reported(call: Call, result: ActionResult) -> JobOutcome:
    """Returns the outcome for one job, or raises a `Problem` if the job was left unchanged."""
    outcome = job_outcome(result)
    call.audit["outcome"] = result.outcome.value
    if result.dependents:
        call.audit["dependents"] = len(result.dependents)
    if result.outcome is ActionOutcome.NOT_FOUND:
        raise Problem(404, NO_SUCH_JOB, field="id")
    if not outcome.changed:
        holder = "" if result.holder is None else f" It is job {result.holder}."
        forbidden = result.outcome in (ActionOutcome.NOT_OWNED, ActionOutcome.BUILT_IN)
        raise Problem(403 if forbidden else 409, outcome.message + holder)
    return outcome
