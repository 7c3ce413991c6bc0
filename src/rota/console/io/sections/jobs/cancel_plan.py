"""The plan of a cancellation or a deletion of jobs by their IDs, which the user sees before the action."""

from collections.abc import Sequence
from typing import Annotated, Final, Literal, NamedTuple
from uuid import UUID

from msgspec import Meta

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import actor_of, may_change
from rota.console.models.job_actions import EFFECTS, JobActionPlan, action_plan
from rota.console.parameters import Params
from rota.console.views import Page
from rota.model.ids import JobId
from rota.queue.admin.actions import Action
from rota.queue.admin.cancel_confirmation import seen_jobs
from rota.queue.admin.cancel_plan import plan_cancels
from rota.queue.admin.consequences import consequences
from rota.queue.admin.io.bulk import PLANNED_MAX
from rota.queue.admin.io.cancels import read_cancel_plans, read_facts
from rota.queue.admin.next_runs import ticked
from rota.queue.io.statements import queue_statements
from rota.queue.job import ENDED, JobRow

IDS_MAX: Final = 500
"""The most jobs in one request. They are changed in one transaction."""
DEPENDENTS_READ: Final = 200
"""The most dependents that the page of a job examines, which it does at each live update."""

section = Section("Jobs")


class PlanParams(Params, frozen=True, kw_only=True):
    """An action and the jobs to plan it for.

    `ticked` spares the next runs of schedules among several jobs, as the list of jobs does. `next` is the page that a
    form returns to. With `force`, a cancellation skips the compensation.
    """

    action: Literal["cancel", "delete"]
    ids: Annotated[tuple[UUID, ...], Meta(min_length=1, max_length=IDS_MAX)]
    ticked: bool = False
    force: bool = False
    next: Annotated[str, Meta(pattern="^/")] = "/jobs"


@section.operation("GET", "/job-actions/preview", role=Role.OPERATOR)
async def preview_job_action(call: Call, params: PlanParams) -> JobActionPlan:
    """Show what cancelling or deleting these jobs would do to them and to other jobs, without changing any."""
    ids = list(dict.fromkeys(map(JobId, params.ids)))
    plans = await read_cancel_plans(
        queue_statements(call.database).fetch,
        Action(params.action),
        ids,
        actor=actor_of(call),
        force=params.force,
        selected_by=ticked(ids) if params.ticked else None,
        dependents_max=PLANNED_MAX,
    )
    return action_plan(ids, plans)


@section.form(preview_job_action)
def _previewed(params: PlanParams, plan: JobActionPlan) -> Page:
    return _confirmation(params, plan, back=params.next)


async def confirm_again(call: Call, action: Action, ids: Sequence[UUID], *, force: bool, back: str | None) -> Page:
    """Returns the confirmation with the current plan, for `AskAgain`."""
    params = PlanParams(action="delete" if action is Action.DELETE else "cancel", ids=tuple(ids), force=force)
    return _confirmation(params, await preview_job_action(call, params), back=back)


def _confirmation(params: PlanParams, plan: JobActionPlan, *, back: str | None) -> Page:
    values = {"action": params.action, "plan": plan, "force": params.force, "effect": EFFECTS[Action(params.action)]}
    return Page("jobs/cancel_confirm.html", values | {"back": back})


class Question(NamedTuple):
    """The sentences that follow the question of a button, and the value for its form's field `seen`."""

    text: str
    seen: str


async def consequences_for_page(call: Call, job: JobRow) -> dict[str, Question]:
    """Returns the consequences of the buttons `cancel`, `force` and `delete` on a job's page."""
    buttons = {"cancel": (Action.CANCEL, False), "force": (Action.CANCEL, True), "delete": (Action.DELETE, False)}
    questions = dict.fromkeys(buttons, Question("", seen_jobs([])))
    if job.state in ENDED or not may_change(call, job):
        return questions
    fetch = queue_statements(call.database).fetch
    facts, dependents = await read_facts(fetch, [job.id], dependents_max=DEPENDENTS_READ)
    is_partial = len(dependents) == DEPENDENTS_READ
    for button, (action, force) in buttons.items():
        plans = plan_cancels(action, facts, dependents, actor=actor_of(call), force=force, is_partial=is_partial)
        text = "".join(f" {consequence}" for consequence in consequences(plans))
        questions[button] = Question(text, seen_jobs(plans))
    return questions
