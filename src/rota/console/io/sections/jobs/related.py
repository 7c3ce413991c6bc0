"""The jobs that are related to a job, as lists."""

from typing import Annotated, Final

from msgspec import Meta

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import JobRef, find_job, related_to
from rota.console.views import Page
from rota.queue.admin.related import Related

GROUP_JOBS_MAX: Final = 500

section = Section("Jobs")


class RelatedParams(JobRef, frozen=True, kw_only=True):
    """Names a job, and the most jobs to list of each group."""

    limit: Annotated[int, Meta(ge=1, le=GROUP_JOBS_MAX)] = 100


@section.operation("GET", "/jobs/{id}/related", role=Role.VIEWER)
async def list_related_jobs(call: Call, params: RelatedParams) -> Related:
    """List a job's parent, children, joined jobs, predecessors and dependents.

    Each group counts all its jobs by state. If it has more than `limit`, those that did not succeed are listed.
    """
    return await related_to(call, (await find_job(call, params.id)).job, limit=params.limit)


@section.page("/jobs/{id}/related")
async def related_page(call: Call, params: RelatedParams) -> Page:
    """Shows a table for each group."""
    job = (await find_job(call, params.id)).job
    return Page("jobs/related.html", {"job": job, "related": await related_to(call, job, limit=params.limit)})
