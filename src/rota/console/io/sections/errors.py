"""The Errors pages: failures grouped by cause, and one group with its traceback and jobs."""

from functools import partial
from typing import Annotated, Final

from msgspec import Meta, Struct, structs

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.bulk_actions import NewBulkAction, start_bulk_action
from rota.console.models.job_actions import BulkActionReport
from rota.console.parameters import ExactName, Name, Params, Seconds
from rota.console.problems import Problem
from rota.console.views import LIVE_S, Page
from rota.io.postgres.database import Database
from rota.queue.admin.actions import Action
from rota.queue.admin.io.masked_errors import masked_errors
from rota.queue.admin.quotes import NOT_EXAMINED
from rota.queue.failures import parse_fingerprint
from rota.queue.monitor.error_groups import ErrorDetails, ErrorFilter, ErrorGroup, ErrorOrder
from rota.queue.monitor.io.error_groups import ErrorGroups

PAGE_SIZE: Final = 50

section = Section("Errors")


class ErrorQuery(Params, frozen=True, kw_only=True):
    """Selects error groups.

    `q` is found in the fingerprint, task, class or error. `within` is the most seconds since a group was last seen.
    `failed` leaves out the groups in which no job has failed for good.
    """

    q: Name | None = None
    kind: ExactName | None = None
    tenant: ExactName | None = None
    within: Seconds | None = None
    failed: bool = False
    order: ErrorOrder = ErrorOrder.LAST_SEEN
    offset: Annotated[int, Meta(ge=0, le=1_000_000)] = 0
    limit: Annotated[int, Meta(ge=1, le=200)] = PAGE_SIZE


class ErrorGroupRef(Params, frozen=True, kw_only=True):
    """An error group. With `tenant`, only that tenant's part of it."""

    fingerprint: Name
    tenant: ExactName | None = None


class ErrorGroupList(Struct, frozen=True):
    """One page of error groups. `next_offset` is the `offset` of the next page, if there is one."""

    groups: list[ErrorGroup]
    next_offset: int | None


@section.operation("GET", "/errors", role=Role.VIEWER)
async def list_error_groups(call: Call, params: ErrorQuery) -> ErrorGroupList:
    """List failures grouped by cause."""
    wanted = ErrorFilter(
        kind=params.kind, tenant=params.tenant, text=params.q, within_s=params.within, failed_only=params.failed
    )
    found = await call.read(
        lambda database: _groups(call, database).page(
            wanted, order=params.order, offset=params.offset, limit=params.limit + 1
        )
    )
    return ErrorGroupList(found[: params.limit], params.offset + params.limit if len(found) > params.limit else None)


@section.operation("GET", "/errors/{fingerprint}", role=Role.VIEWER)
async def get_error_group(call: Call, params: ErrorGroupRef) -> ErrorDetails:
    """Get an error group with its different messages and its newest jobs.

    To list or retry the jobs of one message, pass `fingerprint` and `message` to `/jobs` or `/bulk-actions`.
    The traceback is null for a user who may not see payloads. A tenant's user gets it only from that tenant's jobs.
    """
    try:
        fingerprint = parse_fingerprint(params.fingerprint)
    except ValueError as error:
        raise Problem(400, str(error), field="fingerprint") from None
    details = await call.read(lambda database: _groups(call, database).details(fingerprint, tenant=params.tenant))
    if details is None:
        message = "No error group has this fingerprint. A group is deleted with the last of its jobs."
        raise Problem(404, message, field="fingerprint")
    examined = [one for one in details.messages.counts if one.message != NOT_EXAMINED]
    if examined != details.messages.counts:
        details = structs.replace(details, messages=structs.replace(details.messages, counts=examined, complete=False))
    return details if call.user.payloads else structs.replace(details, traceback=None)


@section.operation("POST", "/errors/{fingerprint}/retry", role=Role.OPERATOR)
async def retry_error_group(call: Call, params: ErrorGroupRef) -> BulkActionReport:
    """Retry the jobs that have failed for good with this cause.

    This starts a bulk action. For a tenant's user it selects only that tenant's jobs.
    """
    group = (await get_error_group(call, params)).group
    bulk = NewBulkAction(action=Action.RETRY, state=("failed",), fingerprint=group.fingerprint, tenant=params.tenant)
    return await start_bulk_action(call, bulk)


@section.page("/errors")
async def errors_page(call: Call, params: ErrorQuery) -> Page:
    """The list of groups."""
    found = await call.cached(("errors", params), lambda: list_error_groups(call, params))
    query = {name: value for name, value in structs.asdict(params).items() if value != getattr(ErrorQuery(), name)}
    query.pop("offset", None)
    return Page("errors/list.html", {"found": found, "params": params, "query": query}, live_s=LIVE_S)


@section.page("/errors/{fingerprint}")
async def error_group_page(call: Call, params: ErrorGroupRef) -> Page:
    """One group."""
    values = {"details": await get_error_group(call, params), "tenant": params.tenant}
    return Page("errors/group.html", values, live_s=LIVE_S)


def _groups(call: Call, database: Database) -> ErrorGroups:
    mask = partial(masked_errors, database, call.hidden.chosen, whole=False) if call.hidden.chosen else None
    return ErrorGroups(database, call.user.viewer, mask=mask)
