"""Stored schedules. A tenant's users see and change only that tenant's."""

from typing import Annotated, ClassVar, Final

import msgspec
from msgspec import Meta, Raw, structs

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.masking import masked_with
from rota.console.io.section import Section
from rota.console.io.sections.jobs.enqueue import check_manual_kind, offered_kinds
from rota.console.io.sections.jobs.options import check_home, check_rights, inputs_for, job_with, may_set
from rota.console.io.sections.jobs.payloads import checked_payload
from rota.console.models.schedules import (
    ScheduleRun,
    StoredSchedule,
    StoredScheduleList,
    editable_facts,
    stored_schedule,
)
from rota.console.parameters import ExactName, Name, Params, Seconds, Verbatim
from rota.console.problems import Problem
from rota.console.stale_forms import Seen, changed, check_seen, fingerprint
from rota.console.views import LIVE_S, Page, Redirect
from rota.errors import EnqueueError, PayloadError
from rota.model.stored_options import LEFT_OUT, with_fields
from rota.queue.admin.hidden_fields import JobMask
from rota.queue.arguments.option_fields import SCHEDULE_FIELDS, given_fields
from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.io.pauses import pauses_holding
from rota.queue.io.store import Store
from rota.queue.pause import describe_pauses
from rota.queue.payloads.edits import edited
from rota.queue.payloads.noted import noted
from rota.queue.schedules import (
    DeleteSchedule,
    GetSchedule,
    LastRun,
    ListSchedules,
    PauseSchedule,
    RunSchedule,
    ScheduleRequest,
    ScheduleRow,
    SetSchedule,
    as_run,
    define,
)
from rota.settings.django_setting import time_zone

PAGE_SIZE: Final = 50
LIST_PATH: Final = "/periodic/schedules"
NOT_FOUND: Final = "No schedule has this name and tenant."
EXISTS: Final = "A schedule with this name exists. Edit it, or choose another name."
SUBJECT: Final = "This schedule"

section = Section("Stored schedules")


class ScheduleRef(Params, frozen=True, kw_only=True):
    """A stored schedule. The tenant defaults to the user's."""

    selects: ClassVar[bool] = True

    name: ExactName
    tenant: ExactName | None = None


class ScheduleFilter(Params, frozen=True, kw_only=True):
    """Selects schedules by their tenant and the beginning of their name."""

    tenant: ExactName | None = None
    prefix: Name | None = None
    after_tenant: Verbatim | None = None
    after_name: Verbatim | None = None


@with_fields(SCHEDULE_FIELDS)
class ScheduleFields(Params, frozen=True, kw_only=True):
    """A schedule with either `cron` or `every_s`. Only with `replace` may one of this name and tenant exist."""

    name: ExactName
    tenant: ExactName | None = None
    kind: Name
    payload: Raw = msgspec.field(default_factory=Raw)
    cron: str | None = None
    tz: Name | None = None
    every_s: Seconds | None = None
    priority: Annotated[int, Meta(ge=-PRIORITY_MAX, le=PRIORITY_MAX)] | None = None
    replace: bool = False
    seen: Seen | None = None


@section.operation("GET", "/schedules", role=Role.VIEWER)
async def list_schedules(call: Call, params: ScheduleFilter) -> StoredScheduleList:
    """List stored schedules, 50 at a time."""
    store, start = Store(call.database).schedules, (params.after_tenant or "", params.after_name or "")
    tenant = _tenant(call, params.tenant) or None
    rows = await store.apply(ListSchedules(tenant, params.prefix or "", *start, PAGE_SIZE + 1))
    page = rows[:PAGE_SIZE]
    await call.masks.of_tasks({row.kind for row in page})
    schedules = [
        masked_with(await _mask_of(call, row), stored_schedule(row, last))
        for row, last in zip(page, await store.last_runs(page), strict=True)
    ]
    return StoredScheduleList(schedules, len(rows) > PAGE_SIZE)


@section.operation("GET", "/schedules/schedule", role=Role.VIEWER)
async def get_schedule(call: Call, params: ScheduleRef) -> StoredSchedule:
    """Get a stored schedule with its payload."""
    return await _apply(call, GetSchedule(_tenant(call, params.tenant), params.name))


@section.operation("POST", "/schedules", role=Role.OPERATOR)
async def set_schedule(call: Call, params: ScheduleFields) -> StoredSchedule:
    """Create or replace a stored schedule.

    The task and the payload are checked as for a new job. If the task stays the same, so do the values behind masks,
    an omitted payload and omitted metadata, and for a tenant's user the keys. A paused schedule stays paused.
    """
    tenant = _tenant(call, params.tenant)
    check_home(call, tenant or None, advice="Store it there.")
    rows = await Store(call.database).schedules.apply(GetSchedule(tenant, params.name))
    stored = rows[0] if rows else None
    if stored and not params.replace:
        raise Problem(409, EXISTS, field="name")
    check_seen(params.seen, stored and editable_facts(await _shown(call, stored)), subject=SUBJECT)
    # Another handler could reveal the values that this user may not see.
    old = next((row for row in rows if row.kind == params.kind), None)
    if old is None:
        await check_manual_kind(call, params.kind)
    if old is not None and not params.payload:
        payload = old.payload
    else:
        original = old.payload if old is not None and call.user.payloads else None
        payload = await checked_payload(call, params.kind, bytes(params.payload) or b"{}", stored=original)
    if old is not None:
        payload = edited(noted(old.payload, old.payload_notes), payload)
    given, before = given_fields(params), given_fields(old)
    before.pop("metadata", None)
    if stored:
        # A key that was shown with a mask keeps its value.
        keys = {name: value for name, value in given_fields(stored).items() if name.endswith("_key")}
        shown = masked_with(await _mask_of(call, stored), keys)
        given |= {name: keys[name] for name in keys if given.get(name) == shown[name]}
    check_rights(call, given, stored=before)
    kept = {name: value for name, value in before.items() if not may_set(call, name)}
    if tenant or stored:
        given["tenant"] = tenant or None
    # A schedule that exists was stored without those options of its task that it cannot keep.
    job = job_with(call, params.kind, payload, kept | given, removed=LEFT_OUT["schedule"] if old else ())
    if job.tenant and not tenant:
        message = f"The task gives this payload the tenant {job.tenant}, which identifies the schedule. Name it."
        raise Problem(400, message, field="tenant")
    try:
        job = as_run(job, params.name, tenant=tenant or None, default_tenant=None)
        request = define(
            params.name, job, project_zone=time_zone(), cron=params.cron, tz=params.tz, every_s=params.every_s
        )
    except (EnqueueError, PayloadError) as error:
        raise Problem(400, str(error)) from None
    if old is not None and "metadata" not in given:
        request = structs.replace(request, metadata=old.metadata)
    try:
        return await _with_last_run(call, await _store(call, params, request, stored))
    except EnqueueError as error:
        raise Problem(400, str(error), field="tz") from None


@section.operation("POST", "/schedules/run", role=Role.OPERATOR)
async def run_schedule(call: Call, params: ScheduleRef) -> ScheduleRun:
    """Enqueue an extra run of a stored schedule, even a paused one, unless a run is queued or running."""
    rows = await Store(call.database).schedules.apply(RunSchedule(_tenant(call, params.tenant), params.name))
    if not rows or (run := rows[0].run) is None:
        raise Problem(404, NOT_FOUND, field="name")
    call.audit["id"] = str(run.id)
    pauses = await pauses_holding(call.database, [run.id])
    return ScheduleRun(run.id, run.created, pauses.get(run.id, []))


@section.operation("POST", "/schedules/pause", role=Role.OPERATOR)
async def pause_schedule(call: Call, params: ScheduleRef) -> StoredSchedule:
    """Pause a stored schedule, and cancel its queued run."""
    return await _apply(call, PauseSchedule(_tenant(call, params.tenant), params.name, paused=True))


@section.operation("POST", "/schedules/resume", role=Role.OPERATOR)
async def resume_schedule(call: Call, params: ScheduleRef) -> StoredSchedule:
    """Resume a stored schedule at its next time. The times of the pause get no run."""
    return await _apply(call, PauseSchedule(_tenant(call, params.tenant), params.name, paused=False))


@section.operation("POST", "/schedules/delete", role=Role.OPERATOR)
async def delete_schedule(call: Call, params: ScheduleRef) -> StoredSchedule:
    """Delete a stored schedule, and cancel its queued run."""
    return await _apply(call, DeleteSchedule(_tenant(call, params.tenant), params.name))


@section.form(set_schedule)
def _stored(params: ScheduleFields, result: StoredSchedule) -> Redirect:
    return Redirect(LIST_PATH, f"{result.name} was saved.")


@section.form(run_schedule)
def _started(params: ScheduleRef, result: ScheduleRun) -> Redirect:
    if not result.created:
        return Redirect(message=f"{params.name} is already queued or running.", tone="info")
    if result.pauses:
        message = f"{params.name} is queued, but does not start during {describe_pauses(result.pauses)}."
        return Redirect(message=message, tone="warning")
    return Redirect(message=f"{params.name} is due now.")


@section.form(pause_schedule)
@section.form(resume_schedule)
def _toggled(params: ScheduleRef, result: StoredSchedule) -> Redirect:
    return Redirect(message=f"{result.name} is {'paused' if result.paused else 'resumed'}.")


@section.form(delete_schedule)
def _deleted(params: ScheduleRef, result: StoredSchedule) -> Redirect:
    return Redirect(LIST_PATH, f"{result.name} was deleted.")


@section.page(LIST_PATH)
async def schedules_page(call: Call, params: ScheduleFilter) -> Page:
    """Shows a page of schedules."""
    values = {"page": await list_schedules(call, params), "params": params}
    return Page("periodic/schedules.html", values, live_s=LIVE_S)


@section.page(f"{LIST_PATH}/new", role=Role.OPERATOR)
async def new_schedule_page(call: Call, params: Params) -> Page:
    """Shows the empty form."""
    return await _form(call, None)


@section.page(f"{LIST_PATH}/schedule")
async def schedule_page(call: Call, params: ScheduleRef) -> Page:
    """Shows one schedule, with the form for operators."""
    return await _form(call, await get_schedule(call, params))


async def _form(call: Call, schedule: StoredSchedule | None) -> Page:
    inputs = inputs_for(call, (name for name in SCHEDULE_FIELDS if name != "tenant"))
    values = {
        "schedule": schedule,
        "seen": schedule and fingerprint(editable_facts(schedule)),
        "kinds": await offered_kinds(call),
        "inputs": inputs,
        "stored": given_fields(schedule),
    }
    return Page("periodic/schedule.html", values)


def _tenant(call: Call, given: str | None) -> str:
    if not call.user.owns(tenant := given or call.user.tenant):
        raise Problem(403, f"You can access only the schedules of the tenant {call.user.tenant}.", field="tenant")
    return tenant or ""


async def _store(call: Call, params: ScheduleFields, request: SetSchedule, before: ScheduleRow | None) -> ScheduleRow:
    store = Store(call.database).schedules
    if params.replace and params.seen is None:
        return (await store.apply(request))[0]
    if row := await store.set_if_unchanged(request, before):
        return row
    raise changed(SUBJECT) if params.replace else Problem(409, EXISTS, field="name")


async def _apply(call: Call, request: ScheduleRequest) -> StoredSchedule:
    if not (rows := await Store(call.database).schedules.apply(request)):
        raise Problem(404, NOT_FOUND, field="name")
    return await _with_last_run(call, rows[0])


async def _with_last_run(call: Call, row: ScheduleRow) -> StoredSchedule:
    (last,) = await Store(call.database).schedules.last_runs([row])
    return await _shown(call, row, last)


async def _shown(call: Call, row: ScheduleRow, last: LastRun | None = None) -> StoredSchedule:
    mask = await _mask_of(call, row)
    payload = mask.payload(row.payload) if call.user.payloads else None
    return masked_with(mask, stored_schedule(row, last, payload=payload))


async def _mask_of(call: Call, row: ScheduleRow) -> JobMask:
    return JobMask(await call.masks.of_task(row.kind), row.payload, [row.metadata])
