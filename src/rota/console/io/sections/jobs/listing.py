"""The Jobs and Workflows pages: searching jobs, and going to one by its ID."""

import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Annotated, Final
from uuid import UUID

from msgspec import Meta, structs

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Reply, Section
from rota.console.io.sections.jobs.lookup import NO_SUCH_JOB, inspector_of, job_counts
from rota.console.models.job_actions import LABELS
from rota.console.models.job_filters import JobFilterParams, conditions_of, query_of, search_filter, states_of
from rota.console.models.jobs import JobList, ListedJob, listed_job, tab_counts
from rota.console.parameters import Params
from rota.console.problems import Problem, invalid
from rota.console.views import LIVE_S, Page, Redirect
from rota.io.postgres.database import Database
from rota.model.ids import JobId
from rota.queue.admin.actions import APPLIES_TO, Action
from rota.queue.admin.io.masked_errors import masked_errors
from rota.queue.monitor.fields import FilterError
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.search import JobSearch, WorkflowSearch
from rota.queue.monitor.overview import JobCount, counted_at
from rota.queue.monitor.search import SearchPage
from rota.queue.monitor.substates import join_states

PREFIX_DIGITS_MIN: Final = 8
AMBIGUOUS_PREFIX: Final = "several jobs begin with these digits, so give more of them"
SLOW_LIVE_S: Final = 30.0
"""The interval of live updates for a search that reads many jobs."""

section = Section("Jobs")


class JobListParams(JobFilterParams, frozen=True, kw_only=True):
    """A filter and a page."""

    cursor: UUID | None = None
    limit: Annotated[int, Meta(ge=1, le=500)] = 50
    workflows: Annotated[bool, Meta(description="Only jobs that have steps, each with its current `step`.")] = False


class JobPrefix(Params, frozen=True, kw_only=True):
    """A job's ID or its beginning, as a person pastes it."""

    id: Annotated[str, Meta(max_length=200)] = ""

    @property
    def id_range(self) -> tuple[JobId, JobId]:
        """The lowest and the highest ID that begin with it. Raises a `Problem` if it is too short or not an ID."""
        digits = self.id.strip("\"'{},.…").rpartition("/")[2].lower().replace("-", "")
        if not re.fullmatch(rf"[0-9a-f]{{{PREFIX_DIGITS_MIN},32}}", digits):
            raise invalid("id", f"give a job's ID, or at least its first {PREFIX_DIGITS_MIN} digits")
        return JobId(UUID(digits.ljust(32, "0"))), JobId(UUID(digits.ljust(32, "f")))


@section.operation("GET", "/jobs", role=Role.VIEWER)
async def list_jobs(call: Call, params: JobListParams) -> JobList:
    """List the jobs that match a filter, newest first.

    The work of one request is bounded, so a page can be short or empty although more jobs match. Follow `next` until it
    is null. Filtering by `payload` or `metadata` needs the right to see payloads.
    """
    now = datetime.now(UTC)
    wanted = search_filter(params, call.user, now=now, hidden=call.hidden)
    below = None if params.cursor is None else JobId(params.cursor)

    async def search(database: Database) -> tuple[SearchPage, list[ListedJob]]:
        search_type = WorkflowSearch if params.workflows else JobSearch
        jobs = search_type(database, call.user.viewer, spawn=call.spawn, mask=masked_errors)
        try:
            page = await jobs.page(wanted, limit=params.limit, below=below)
        except FilterError as error:
            raise Problem(400, str(error), field=error.field) from None
        inspector = inspector_of(call, database)
        previews, waits = await inspector.previews(page.jobs), await inspector.waits(page.jobs)
        substates, queues = await inspector.substates(page.jobs), await inspector.queues(page.jobs)
        prefetched = await MonitorQueries(call.database).prefetched(page.jobs)
        steps = await inspector.current_steps(page.jobs) if params.workflows else {}
        return page, [
            listed_job(
                job,
                previews.get(job.id),
                waits.get(job.id, ()),
                substate=substates.get(job.id),
                queues=queues.get(job.id, ()),
                prefetched=job.id in prefetched,
                step=steps.get(job.id),
            )
            for job in page.jobs
        ]

    page, listed = await call.read(search)
    return JobList(
        jobs=listed,
        next=page.next,
        partial=page.partial,
        searched=page.examined if page.partial and call.user.tenant is None else None,
        searched_back_to=page.reached if page.partial else None,
        now=page.jobs[0].now if page.jobs else now,
    )


@section.page("/jobs")
async def jobs_page(call: Call, params: JobListParams) -> Page:
    """Shows a page of jobs. An invalid filter stays in the form, so that the user can correct it."""
    counts = await job_counts(call)
    try:
        return list_page(params, counts, await list_jobs(call, params))
    except Problem as problem:
        return list_page(params, counts, problem)


@section.page("/workflows")
async def workflows_page(call: Call, params: JobListParams) -> Reply:
    """Shows a page of the jobs that have steps."""
    return await jobs_page(call, structs.replace(params, workflows=True))


@section.page("/jobs/find")
async def find_page(call: Call, params: JobPrefix) -> Redirect:
    """Goes to the job whose ID is, or begins with, the given text, or that has it as its execution ID."""
    inspector, ids = inspector_of(call), []
    with suppress(Problem):
        ids = await inspector.ids_between(*params.id_range)
    # The last call reports an invalid ID.
    ids = ids or await inspector.ids_of_execution(params.id) or await inspector.ids_between(*params.id_range)
    if not ids:
        raise Problem(404, NO_SUCH_JOB, field="id")
    if len(ids) > 1:
        raise invalid("id", AMBIGUOUS_PREFIX)
    return Redirect(f"/jobs/{ids[0]}")


def list_page(
    params: JobListParams,
    counts: Sequence[JobCount],
    found: JobList | Problem,
    *,
    left_out: Sequence[str] | None = None,
) -> Page:
    """Returns the page of a list. For a list over several databases, `left_out` names those that failed."""
    query, (states, substates) = query_of(params), states_of(params)
    actions = [action for action in Action if not states or set(states) & set(APPLIES_TO[action])]
    # The counts are kept by kind and state, so they would be wrong for any other filter.
    is_counted = query.keys() <= {"kind", "state", "due"} and not params.workflows
    values = {
        "params": params,
        "query": query,
        "conditions": list(conditions_of(params)),
        "states": sorted(join_states(states, substates)),
        "kinds": sorted({count.kind for count in counts}),
        "counts": tab_counts(counts, params.kind) if is_counted else None,
        "counted_at": counted_at(counts),
        "actions": {action: LABELS[action] for action in actions},
        "combined": left_out is not None,
        "left_out": left_out,
    }
    if isinstance(found, Problem):
        return Page("jobs/list.html", {**values, "found": None, "problem": found}, status=found.status)
    live_s = SLOW_LIVE_S if params.payload or params.metadata or params.error or found.partial else LIVE_S
    return Page("jobs/list.html", {**values, "found": found, "problem": None}, live_s=live_s)
