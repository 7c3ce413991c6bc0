"""Actions on all jobs that match a filter: the count, the start, the progress and the abort."""

from datetime import UTC, datetime
from typing import Annotated, Final
from uuid import UUID

from msgspec import Meta

from rota.app import App
from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import actor_of
from rota.console.models.job_actions import (
    EFFECTS,
    BulkActionList,
    BulkActionPreview,
    BulkActionReport,
    bulk_report,
    destination,
)
from rota.console.models.job_filters import JobFilterParams, conditions_of, query_of, search_filter
from rota.console.parameters import Name, Params
from rota.console.problems import Problem, invalid
from rota.console.views import LIVE_S, Page, Redirect
from rota.queue.admin.actions import Action
from rota.queue.admin.bulk import BulkAction, BulkState
from rota.queue.admin.io.bulk import BulkActions
from rota.queue.admin.io.bulk_runner import BulkRunner
from rota.queue.monitor.search import SearchFilter

PROGRESS_LIVE_S: Final = 1.0

section = Section("Bulk actions")


class NewBulkAction(JobFilterParams, frozen=True, kw_only=True):
    """An action and a filter. To start a move, add `to_queue`."""

    selects = True

    action: Action
    to_queue: Name | None = None
    as_of: (
        Annotated[datetime, Meta(description="Leaves out jobs that were enqueued or ended later. By default, now.")]
        | None
    ) = None


class BulkActionRef(Params, frozen=True, kw_only=True):
    """Names a bulk action."""

    id: UUID


class BulkActionListParams(Params, frozen=True, kw_only=True):
    """A page of bulk actions."""

    cursor: UUID | None = None
    limit: Annotated[int, Meta(ge=1, le=200)] = 50


@section.background
async def _run_bulk_actions(app: App) -> None:
    await BulkRunner(await app._database()).run()


@section.operation("GET", "/bulk-actions/preview", role=Role.OPERATOR)
async def preview_bulk_action(call: Call, params: NewBulkAction) -> BulkActionPreview:
    """Count the jobs that a bulk action would select, and find its consequences, without changing any.

    Pass the returned `as_of` when you start the action, so that it leaves newer jobs alone.
    """
    bulks, wanted, actor = BulkActions(call.database), _filter(call, params), actor_of(call)
    counted = await bulks.preview(params.action, wanted, actor=actor, as_of=params.as_of)
    consequences = await bulks.consequences(params.action, wanted, actor=actor, as_of=counted.as_of)
    return BulkActionPreview(counted.count, counted.exact, counted.as_of, counted.queued, consequences)


@section.operation("POST", "/bulk-actions", role=Role.OPERATOR)
async def start_bulk_action(call: Call, params: NewBulkAction) -> BulkActionReport:
    """Start an action on all jobs that match a filter. Without a filter, it selects every job that it applies to.

    A field that is null or empty is refused. The action runs in the background.
    For a tenant's user it selects only that tenant's jobs. The next run of a schedule in the code is selected only
    if `kind` names its task.
    """
    bulks = BulkActions(call.database)
    to_queue = destination(params.action, params.to_queue, call.user)
    bulk = await bulks.start(
        params.action, _filter(call, params), actor=actor_of(call), as_of=params.as_of, to_queue=to_queue
    )
    call.audit |= {"bulk_action": str(bulk.id), "total": bulk.total}
    return _report(call, bulk)


@section.operation("GET", "/bulk-actions", role=Role.VIEWER)
async def list_bulk_actions(call: Call, params: BulkActionListParams) -> BulkActionList:
    """List the bulk actions of the last 30 days, newest first."""
    found = await BulkActions(call.database).page(actor=actor_of(call), limit=params.limit + 1, below=params.cursor)
    page = found[: params.limit]
    return BulkActionList([_report(call, bulk) for bulk in page], page[-1].id if len(found) > len(page) else None)


@section.operation("GET", "/bulk-actions/{id}", role=Role.VIEWER)
async def get_bulk_action(call: Call, params: BulkActionRef) -> BulkActionReport:
    """Get the progress and the results of a bulk action."""
    return _report(call, await BulkActions(call.database).get(params.id, actor=actor_of(call)))


@section.operation("POST", "/bulk-actions/{id}/abort", role=Role.OPERATOR)
async def abort_bulk_action(call: Call, params: BulkActionRef) -> BulkActionReport:
    """Stop a bulk action. The jobs that it has changed stay changed. One that has ended is returned as it is."""
    return _report(call, await BulkActions(call.database).abort(params.id, actor=actor_of(call)))


@section.form(start_bulk_action)
def _started(params: NewBulkAction, result: BulkActionReport) -> Redirect:
    return Redirect(f"/bulk-actions/{result.id}")


@section.form(abort_bulk_action)
def _aborted(params: BulkActionRef, result: BulkActionReport) -> Redirect:
    aborted = result.state is BulkState.ABORTED
    return Redirect(message="The bulk action was aborted." if aborted else "The bulk action had already ended.")


@section.page("/bulk-actions/new", role=Role.OPERATOR)
async def confirmation_page(call: Call, params: NewBulkAction) -> Page:
    """Shows how many jobs match, and asks for confirmation."""
    preview = await preview_bulk_action(call, params)
    values = {
        "action": params.action,
        "preview": preview,
        "query": query_of(params),
        "conditions": list(conditions_of(params)),
        "effect": EFFECTS[params.action],
    }
    if params.action is Action.RETRY:
        values["plans"], values["dependents"] = await BulkActions(call.database).retry_plans(
            _filter(call, params), actor=actor_of(call), as_of=preview.as_of
        )
    return Page("jobs/bulk_confirm.html", values)


@section.page("/bulk-actions")
async def bulk_actions_page(call: Call, params: BulkActionListParams) -> Page:
    """Lists the bulk actions."""
    found = await list_bulk_actions(call, params)
    values = {"found": found, "params": params, "conditions_of": conditions_of}
    return Page("jobs/bulk_list.html", values, live_s=LIVE_S)


@section.page("/bulk-actions/{id}")
async def bulk_action_page(call: Call, params: BulkActionRef) -> Page:
    """Shows the progress of a bulk action."""
    bulk = await get_bulk_action(call, params)
    values = {"bulk": bulk, "conditions": list(conditions_of(bulk.filter)), "query": query_of(bulk.filter)}
    return Page("jobs/bulk.html", values, live_s=PROGRESS_LIVE_S if bulk.state is BulkState.RUNNING else None)


def _filter(call: Call, params: NewBulkAction) -> SearchFilter:
    """Converts the filter. Its ages count back from `as_of`, so that they mean the same as in the preview."""
    now = datetime.now(UTC)
    if params.as_of is not None and params.as_of.year < 1970:
        raise invalid("as_of", "use the time that the preview returned")
    return search_filter(params, call.user, now=min(params.as_of or now, now), hidden=call.hidden)


def _report(call: Call, bulk: BulkAction | None) -> BulkActionReport:
    if bulk is None:
        raise Problem(404, "No bulk action has this ID. It may have ended more than 30 days ago.", field="id")
    is_hidden = any(map(call.hidden.is_tested_by, (*bulk.filter.payload, *bulk.filter.metadata)))
    return bulk_report(bulk, payloads=call.user.payloads and not is_hidden)
