"""The list of the jobs of all databases, and finding the database that has a job."""

from msgspec import structs

from rota.console.access import Role
from rota.console.combined.io.fan_out import ask_all
from rota.console.combined.models import CombinedJobList, combined_list
from rota.console.database_names import base_of
from rota.console.io.call import Call
from rota.console.io.section import Reply, Section
from rota.console.io.sections.jobs import listing
from rota.console.io.sections.jobs.listing import AMBIGUOUS_PREFIX, JobListParams, JobPrefix, list_page
from rota.console.io.sections.jobs.lookup import NO_SUCH_JOB, inspector_of, job_counts
from rota.console.models.jobs import JobList
from rota.console.problems import Problem, invalid
from rota.console.views import Page, Redirect
from rota.model.ids import JobId
from rota.queue.monitor.overview import JobCount

section = Section("All databases", combined=True)


@section.operation("GET", "/jobs", role=Role.VIEWER)
async def list_jobs(call: Call, params: JobListParams) -> CombinedJobList:
    """List the jobs of all available databases that match a filter, newest first.

    The work of one request is bounded, so a page can be short or empty although more jobs match. Follow `next` until it
    is null. Filtering by `payload` needs the right to see payloads.
    """
    answers = await ask_all(call, lambda one: listing.list_jobs(one, params))
    answers.require_any()
    return combined_list(answers.results, list(answers.errors), limit=params.limit)


@section.page("/jobs")
async def jobs_page(call: Call, params: JobListParams) -> Page:
    """Shows a page of the jobs of all databases."""

    async def load(one: Call) -> tuple[list[JobCount], JobList]:
        return await job_counts(one), await listing.list_jobs(one, params)

    try:
        answers = await ask_all(call, load)
    except Problem as problem:
        answered = await ask_all(call, job_counts)
        counts = [count for some in answered.results.values() for count in some]
        return list_page(params, counts, problem, left_out=list(answered.errors))
    answers.require_any()
    counts = [count for some, _ in answers.results.values() for count in some]
    pages = {name: page for name, (_, page) in answers.results.items()}
    found = combined_list(pages, list(answers.errors), limit=params.limit)
    return list_page(params, counts, found, left_out=found.unavailable)


@section.page("/workflows")
async def workflows_page(call: Call, params: JobListParams) -> Reply:
    """Shows a page of the jobs that have steps, from all databases."""
    return await jobs_page(call, structs.replace(params, workflows=True))


@section.page("/jobs/find")
async def find_page(call: Call, params: JobPrefix) -> Redirect:
    """Goes to the job whose ID is, or begins with, the given text, in whichever database has it."""
    name, job_id = await locate(call, *params.id_range)
    return Redirect(f"{base_of(name)}/jobs/{job_id}")


async def locate(call: Call, lowest: JobId, highest: JobId) -> tuple[str, JobId]:
    """Returns the database and the ID of the one job in a range of IDs that the user may see, or raises a `Problem`."""
    answers = await ask_all(call, lambda one: inspector_of(one).ids_between(lowest, highest))
    found = [(name, job_id) for name, ids in answers.results.items() for job_id in ids]
    if not found and answers.errors:
        names = ", ".join(answers.errors)
        raise Problem(503, f"No available database has this job. It may be in one that is unavailable: {names}.")
    if not found:
        raise Problem(404, NO_SUCH_JOB, field="id")
    if len({job_id for _, job_id in found}) > 1:
        raise invalid("id", AMBIGUOUS_PREFIX)
    if len(found) > 1:
        paths = " or ".join(base_of(name) for name, _ in found)
        raise Problem(409, f"Several databases have a job with this ID. Put {paths} in front of the path.", field="id")
    return found[0]
