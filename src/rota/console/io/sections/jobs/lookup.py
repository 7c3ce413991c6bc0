"""Finds the job that a request names, with the rights of its user."""

from typing import Annotated, Final
from uuid import UUID

from msgspec import Meta

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.parameters import Params
from rota.console.problems import Problem
from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import REFUSALS, ActionOutcome, Actor, is_built_in
from rota.queue.admin.details import JobDetails
from rota.queue.admin.io.inspector import JobInspector
from rota.queue.admin.related import Related
from rota.queue.job import JobRow, State
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.overview import JobCount
from rota.queue.steps import NAME_LENGTH_MAX

NO_SUCH_JOB: Final = "No job has this ID. It may have been deleted, by hand or after its retention period."

StepName = Annotated[str, Meta(min_length=1, max_length=NAME_LENGTH_MAX, extra={"verbatim": True})]
"""The name of a step or signal. Its surrounding spaces count, as they do in the handler."""


class JobRef(Params, frozen=True, kw_only=True):
    """Names a job."""

    id: UUID


def actor_of(call: Call) -> Actor:
    """Returns the user as the actor of an action."""
    return Actor(call.user.name, call.user.tenant)


def inspector_of(call: Call, database: Database | None = None) -> JobInspector:
    """Returns a reader of jobs with the user's rights. By default it reads from the primary."""
    return JobInspector(database or call.database, call.user.viewer, payloads=call.user.payloads, masks=call.masks)


async def find_job(call: Call, job_id: UUID, *, field: str = "id") -> JobDetails:
    """Returns a job. Raises the same `Problem` for a missing job and for another tenant's."""
    details = await inspector_of(call).get(JobId(job_id))
    if details is None:
        raise Problem(404, NO_SUCH_JOB, field=field)
    return details


async def find_own_job(call: Call, job_id: UUID) -> JobRow:
    """Like `find_job`, but also raises a `Problem` if the user may see the job and not change it."""
    job = (await find_job(call, job_id)).job
    if not call.user.owns(job.tenant):
        raise Problem(403, REFUSALS[ActionOutcome.NOT_OWNED])
    if is_built_in(job.kind) and call.user.tenant is not None:
        raise Problem(403, REFUSALS[ActionOutcome.BUILT_IN])
    return job


def may_change(call: Call, job: JobRow) -> bool:
    """Returns whether the user has the role and the tenant for acting on a job."""
    return call.user.has_role(Role.OPERATOR) and call.user.owns(job.tenant)


def may_clear_steps(call: Call, job: JobRow) -> bool:
    """Returns whether the user can retry a job from one of its steps."""
    return may_change(call, job) and job.state not in (State.LEASED, State.DONE)


def require_contents(details: JobDetails) -> None:
    """Raises a `Problem` unless the user may see the job's payload, result and log."""
    if not details.contents_shown:
        raise Problem(403, "Only a user of the whole deployment may see the contents of a job without a tenant.")


async def related_to(call: Call, job: JobRow, *, limit: int) -> Related:
    """Returns the related jobs that the user may see. Counting a large fan-out is a heavy query."""
    return await call.read(lambda database: inspector_of(call, database).related(job, limit=limit))


async def job_counts(call: Call) -> list[JobCount]:
    """Returns the user's jobs counted by kind and state, at most a few seconds old."""

    async def count(database: Database) -> list[JobCount]:
        queries = MonitorQueries(database, spawn=call.spawn, primary=call.database)
        return await queries.counts(ended=True, viewer=call.user.viewer)

    return await call.cached("job counts", lambda: call.read(count))
