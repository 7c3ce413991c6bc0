"""Enqueueing a job by hand."""

from typing import Annotated, Any, Final
from uuid import UUID

import asyncpg
import msgspec
from msgspec import Meta, Raw, Struct

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.masking import masked_with
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import find_job, job_counts, require_contents
from rota.console.io.sections.jobs.options import check_home, check_rights, inputs_for, job_with
from rota.console.io.sections.jobs.payloads import parameters_of, payload_to_store, payload_types
from rota.console.parameters import ExactName, Name, Params, Seconds
from rota.console.problems import Problem
from rota.console.views import Page, Redirect
from rota.errors import EnqueueError
from rota.model.stored_options import COLUMNS, with_fields
from rota.queue.admin.actions import is_built_in
from rota.queue.admin.details import JobDetails
from rota.queue.admin.manual import check_kind
from rota.queue.admin.start_times import has_times, past_start, why_never_runs
from rota.queue.arguments.option_fields import JOB_FIELDS, given_fields
from rota.queue.arguments.validation import PRIORITY_MAX
from rota.queue.client.io.adapters import is_key_conflict
from rota.queue.io.store import Store
from rota.queue.job import JobRow, NewJob
from rota.queue.payloads.edits import edited
from rota.queue.payloads.noted import noted

AFTER_MAX: Final = 100
"""Each job of `after` is looked up with the rights of the user."""

section = Section("Jobs")


@with_fields(JOB_FIELDS)
class ManualJob(Params, frozen=True, kw_only=True):
    """A job to enqueue. Masks stand for the hidden values of `hidden_from`, a job of its task and tenant.

    The new job also gets the queue, the order key and the key limit of that job, unless it has its own.
    `refuse_past_start` refuses a `run_after` of more than five minutes ago, as the console's form does.
    """

    kind: Name
    payload: Raw = msgspec.field(default_factory=lambda: Raw(b"{}"))
    tenant: ExactName | None = None
    priority: Annotated[int, Meta(ge=-PRIORITY_MAX, le=PRIORITY_MAX)] | None = None
    delay_s: Seconds | None = None
    timeout_s: Seconds | None = None
    hidden_from: UUID | None = None
    refuse_past_start: bool = False


class EnqueuedJob(Struct, frozen=True, omit_defaults=True):
    """The job that was enqueued. If `created` is false, it is the existing job with the same key.

    `warning` points out a start time that is long past.
    """

    id: UUID
    created: bool
    warning: str | None = None


class EnqueuePageParams(Params, frozen=True, kw_only=True):
    """Fills in the form with a task, or with the fields of the job `copy`."""

    kind: ExactName | None = None
    copy: UUID | None = None


@section.operation("POST", "/jobs", role=Role.OPERATOR)
async def enqueue_job(call: Call, params: ManualJob) -> EnqueuedJob:
    """Enqueue a job.

    `kind` is the name of the task. If the console's app has that task, the payload must fit its parameters. The job of
    a tenant's user belongs to that tenant, and such a user cannot set keys or metadata. Schedules in the code are
    refused, and so are Rota's own tasks, whose names begin with `rota.`. So is a job that would expire before it
    can start.
    """
    tenant = params.tenant or call.user.tenant
    if not call.user.owns(tenant):
        raise Problem(403, f"You can enqueue jobs only for the tenant {call.user.tenant}.", field="tenant")
    await check_manual_kind(call, params.kind)
    original = None if params.hidden_from is None else (await _original(call, params.hidden_from, "hidden_from")).job
    # Another handler could reveal the hidden values, and another tenant must not get them.
    if original is not None and (original.kind, original.tenant) != (params.kind, tenant):
        original = None
    text = await payload_to_store(call, params.kind, bytes(params.payload), original=original)
    if original is not None:
        for row in await Store(call.database).show(original.id):
            text = edited(noted(row.payload or "null", row._payload_notes), text)
    given, kept = given_fields(params), _kept_by_copy(original)
    check_rights(call, given, stored=kept)
    job = job_with(call, params.kind, text, kept | given | ({"tenant": tenant} if tenant else {}))
    # The task may have chosen the tenant.
    check_home(call, job.tenant, advice="Enqueue the job there.")
    if original is not None and job.tenant != original.tenant:
        raise Problem(400, "The task gives this job another tenant than the original. Name the tenant.", field="tenant")
    if len(job.after) > AFTER_MAX:
        raise Problem(400, f"Name at most {AFTER_MAX} jobs in after.", field="after")
    for field, job_id in (("parent_id", job.parent_id), *(("after", one) for one in job.after)):
        if job_id is not None and not call.user.owns((await find_job(call, job_id, field=field)).job.tenant):
            raise Problem(403, f"You can name only jobs of the tenant {call.user.tenant}.", field=field)
    warning = await _check_times(call, job, refuse_past_start=params.refuse_past_start)
    try:
        enqueued = await Store(call.database).enqueue(job)
    except asyncpg.DataError as error:
        field = "dedupe_key" if is_key_conflict(error) else "payload"
        raise Problem(400, str(error).removeprefix("rota: "), field=field) from None
    call.audit["id"] = str(enqueued.id)
    return EnqueuedJob(enqueued.id, enqueued.created, warning if enqueued.created else None)


@section.form(enqueue_job)
def _enqueued(params: ManualJob, result: EnqueuedJob) -> Redirect:
    held = "This job holds the key, so no job was added. If the key replaces or merges, it has the new payload."
    return Redirect(f"/jobs/{result.id}", "The job was enqueued." if result.created else held)


@section.page("/jobs/new", role=Role.OPERATOR)
async def enqueue_page(call: Call, params: EnqueuePageParams) -> Page:
    """Shows the form."""
    original = None if params.copy is None else await _original(call, params.copy, "copy")
    kinds, types = await offered_kinds(call), payload_types(call)
    parameters = {kind: parameters_of(types[kind]) for kind in kinds if kind in types}
    values = {"kind": params.kind, "original": original, "kinds": kinds, "parameters": parameters}
    edited = {column.name for column, option in COLUMNS.items() if option.copy == "edited"}
    job = original.job if original else None
    options = {
        "inputs": inputs_for(call, JOB_FIELDS),
        "edited": {name: value for name, value in given_fields(job).items() if name in edited},
        "kept": masked_with(await call.masks.of_job(job.id), _kept_by_copy(job)) if job else {},
    }
    return Page("jobs/new.html", values | options)


async def check_manual_kind(call: Call, kind: str) -> None:
    """Raises `Problem` if users may not create jobs of this kind."""
    try:
        check_kind(kind, passes=await _pass_names(call))
    except EnqueueError as error:
        raise Problem(400, str(error), field="kind") from None


async def offered_kinds(call: Call) -> list[str]:
    """Returns the kinds that a form suggests."""
    # A tenant's user is not offered the declared kinds, because some may exist only for other tenants.
    declared = payload_types(call) if call.user.tenant is None else {}
    kinds = {*declared, *(count.kind for count in await job_counts(call))} - await _pass_names(call)
    return sorted(one for one in kinds if not is_built_in(one))


async def _check_times(call: Call, job: NewJob, *, refuse_past_start: bool) -> str | None:
    """Raises `Problem` for times that cannot be meant, and returns any warning about them."""
    if not has_times(job):
        return None
    now = await Store(call.database).clock()
    if reason := why_never_runs(job, now):
        raise Problem(400, reason, field="expires_at")
    warning = past_start(job, now)
    if warning and refuse_past_start:
        raise Problem(400, f"{warning} Correct it, or leave it empty to start now.", field="run_after")
    return warning


def _kept_by_copy(job: JobRow | None) -> dict[str, Any]:
    kept = {column.name for column, option in COLUMNS.items() if option.copy == "kept"}
    return {name: value for name, value in given_fields(job).items() if name in kept}


async def _original(call: Call, job_id: UUID, field: str) -> JobDetails:
    if not call.user.payloads:
        raise Problem(403, "Copying a job needs the right to see payloads.", field=field)
    original = await find_job(call, job_id, field=field)
    require_contents(original)
    return original


async def _pass_names(call: Call) -> set[str]:
    stored = await Store(call.database).passes()
    return {*call.app._passes, *(row.name for row in stored if row.removed_at is None)}
