"""The steps of a job, page by page."""

from dataclasses import replace
from typing import Annotated, Final

from msgspec import Meta, Raw

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.lookup import JobRef, find_job, inspector_of, may_clear_steps, require_contents
from rota.console.models.steps import JobSteps, job_message, job_rejected, job_step, page_links, step_chart
from rota.console.problems import Problem
from rota.console.views import LIVE_S, Page
from rota.queue.admin.details import TEXT_CHARS_MAX
from rota.queue.admin.timeline import Timeline
from rota.queue.job import JobRow

PAGE_STEPS: Final = 100
RESULT_CHARS_SHOWN: Final = 2000
NUMBER_MAX: Final = 2**31 - 1

StepNumber = Annotated[int, Meta(ge=1, le=NUMBER_MAX)]

section = Section("Jobs")


class StepListParams(JobRef, frozen=True, kw_only=True):
    """Names a job, and a page of its steps."""

    cursor: Annotated[int, Meta(ge=0, le=NUMBER_MAX)] = 0
    limit: Annotated[int, Meta(ge=1, le=500)] = PAGE_STEPS


class StepRef(JobRef, frozen=True, kw_only=True):
    """Names a step by its job and its number."""

    number: StepNumber


class StepsPageParams(JobRef, frozen=True, kw_only=True):
    """Names a job, and the first step to show."""

    start: StepNumber = 1


@section.operation("GET", "/jobs/{id}/steps", role=Role.VIEWER)
async def list_job_steps(call: Call, params: StepListParams) -> JobSteps:
    """List the steps of a job in order, and the signals and messages that it has not received or has rejected.

    A tenant's user gets no steps of a job without a tenant.
    """
    details = await find_job(call, params.id)
    timeline, more = await _page(call, details.job, params.cursor, limit=params.limit, result_chars=TEXT_CHARS_MAX)
    return JobSteps(
        steps=[job_step(step) for step in timeline.steps],
        signals=[job_step(signal) for signal in timeline.signals],
        total=timeline.total,
        next=timeline.steps[-1].number if more else None,
        contents_shown=details.contents_shown,
        now=details.job.now,
        messages=[job_message(message) for message in timeline.messages],
        unread=timeline.unread,
        rejected=job_rejected(timeline.rejected),
    )


@section.operation("GET", "/jobs/{id}/steps/{number}/result", role=Role.VIEWER, payloads=True)
async def get_step_result(call: Call, params: StepRef) -> Raw:
    """Get the whole result of a step, however large it is. It is null if the step has none."""
    details = await find_job(call, params.id)
    require_contents(details)
    steps = (await inspector_of(call).timeline(details.job, after=params.number - 1, limit=1, result_chars=None)).steps
    if not steps or steps[0].number != params.number:
        raise Problem(404, f"The job has no step number {params.number}.", field="number")
    return Raw("null" if steps[0].result is None else steps[0].result.text)


@section.page("/jobs/{id}/steps")
async def steps_page(call: Call, params: StepsPageParams) -> Page:
    """Shows a page of a job's timeline."""
    job = (await find_job(call, params.id)).job
    timeline, more = await _page(call, job, params.start - 1, limit=PAGE_STEPS, result_chars=RESULT_CHARS_SHOWN)
    values = {
        "job": job,
        "chart": step_chart(job, timeline.steps),
        "total": timeline.total,
        "links": page_links(timeline, params.start, size=PAGE_STEPS, more=more),
        "may_retry": may_clear_steps(call, job),
    }
    return Page("jobs/steps.html", values, live_s=LIVE_S)


async def _page(call: Call, job: JobRow, after: int, *, limit: int, result_chars: int) -> tuple[Timeline, bool]:
    """Returns the steps that follow a number, and whether there are more."""
    inspector = inspector_of(call)
    timeline = await inspector.timeline(job, after=after, limit=limit + 1, result_chars=result_chars)
    if after and not timeline.total:
        # The total comes with the steps, so a page beyond the last one lacks it.
        first = await inspector.timeline(job, limit=1)
        timeline = replace(first, steps=(), signals=(), messages=(), rejected=timeline.rejected)
    return replace(timeline, steps=timeline.steps[:limit]), len(timeline.steps) > limit
