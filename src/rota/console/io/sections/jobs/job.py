"""The page of one job: its contents, steps, runs, log and relatives, and why it waits."""

import contextlib
from typing import Annotated, Final, Literal

from msgspec import Meta, Raw

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.jobs.cancel_plan import consequences_for_page
from rota.console.io.sections.jobs.listing import SLOW_LIVE_S
from rota.console.io.sections.jobs.lookup import (
    JobRef,
    actor_of,
    find_job,
    inspector_of,
    may_change,
    may_clear_steps,
    related_to,
    require_contents,
)
from rota.console.io.sections.jobs.retry_plan import plan_values, received_signals
from rota.console.io.sections.jobs.steps import RESULT_CHARS_SHOWN
from rota.console.job_graph import in_columns, in_rows
from rota.console.models.answers import answer_forms
from rota.console.models.job_log import log_row
from rota.console.models.job_versions import version_of
from rota.console.models.jobs import JobInFull, JobLogLines, actions_for, fields_of, log_line, raw_json, runs_of
from rota.console.models.related_jobs import nodes_of
from rota.console.models.runner_jobs import RunnerJobList, runner_job
from rota.console.models.runner_progress import RunnerProgress, runner_progress
from rota.console.models.steps import step_chart
from rota.console.views import LIVE_S, Page
from rota.errors import JobNotFound
from rota.model.ids import JobId
from rota.model.lease import PROGRESS_EVERY_S
from rota.model.stored_options import LABELLED, labelled
from rota.queue.admin.actions import Action, is_built_in
from rota.queue.admin.details import JobDetails, Relative
from rota.queue.admin.manual import is_ordinary
from rota.queue.admin.rejected import RejectedValues, with_rejected
from rota.queue.admin.sending import VERDICT_WAIT_S
from rota.queue.admin.tenant_view import for_tenant
from rota.queue.arguments.metadata import trace_context_of
from rota.queue.history.tries import LOG_LINES_KEPT
from rota.queue.job import ENDED, JobRow, State
from rota.queue.monitor.conditions import limit_of
from rota.queue.monitor.explain import Explanation, explain
from rota.queue.monitor.facts import Facts
from rota.queue.monitor.io.conditions import end_facts
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.search import JobSearch
from rota.queue.monitor.search import SearchFilter
from rota.queue.monitor.waits import WaitType
from rota.runners.gateway.io.devices import Devices
from rota.runners.monitor.executions import ExecutionJob, with_workspaces
from rota.runners.monitor.explain import explain_runner
from rota.runners.monitor.io.status import RunnerStatus

CHILDREN_SHOWN: Final = 10
STEPS_SHOWN: Final = 25
"""The page of a job shows the steps that wait or have failed and then the latest, and links to all of them."""
RELATED_JOBS_READ: Final = 20
"""How many jobs of each group the graph chooses its single nodes from."""
DEPENDENTS_READ: Final = 100
"""The most dependents that the plan of a retry examines for the page."""
RUNS_SHOWN: Final = 10
"""The page of a job shows only the latest runs at first, because each may have a long traceback."""
LOG_LINES_SHOWN: Final = 100
"""The page of a job shows the end of the log, and links to all of it."""
GATEWAY_TIMEOUT_S: Final = 2.0

section = Section("Jobs")


class JobLogParams(JobRef, frozen=True, kw_only=True):
    """Names a job, and the number of its last log records."""

    limit: Annotated[int, Meta(ge=1, le=LOG_LINES_KEPT)] = LOG_LINES_KEPT


class JobPageParams(JobRef, frozen=True, kw_only=True):
    """Names a job. `all_tries` also shows its older runs."""

    all_tries: bool = False


@section.operation("GET", "/jobs/{id}", role=Role.VIEWER)
async def get_job(call: Call, params: JobRef) -> JobInFull:
    """Get a job with its payload, result, runs and relatives."""
    return await _in_full(call, await find_job(call, params.id))


@section.operation("GET", "/jobs/{id}/why", role=Role.VIEWER)
async def explain_job(call: Call, params: JobRef) -> Explanation:
    """Explain why a job is not running, or how it is running or has ended.

    A tenant's user gets no queue position, and nothing else that depends on other tenants' jobs.
    """
    job = (await find_job(call, params.id)).job
    return await _explanation(call, job, rejected=await inspector_of(call).rejected(job))


@section.operation("GET", "/jobs/{id}/runner-jobs", role=Role.VIEWER)
async def list_runner_jobs(call: Call, params: JobRef) -> RunnerJobList:
    """List the runner jobs that a job opened. For a runner job, list all those of its execution."""
    return await _with_credits(call, await _runner_jobs(call, (await find_job(call, params.id)).job))


@section.operation("GET", "/jobs/{id}/log", role=Role.VIEWER, payloads=True)
async def get_job_log(call: Call, params: JobLogParams) -> JobLogLines:
    """Get the log records of a job's task."""
    details = await find_job(call, params.id)
    require_contents(details)
    return await _log(call, details.job, params.limit)


@section.operation("GET", "/jobs/{id}/payload", role=Role.VIEWER, payloads=True)
async def get_job_payload(call: Call, params: JobRef) -> Raw:
    """Get the whole payload of a job, however large it is."""
    return await _whole(call, params, "payload")


@section.operation("GET", "/jobs/{id}/result", role=Role.VIEWER, payloads=True)
async def get_job_result(call: Call, params: JobRef) -> Raw:
    """Get the whole result of a job, however large it is. It is null if the job has none."""
    return await _whole(call, params, "result")


@section.page("/jobs/{id}")
async def job_page(call: Call, params: JobPageParams) -> Page:
    """Shows one job."""
    details = await find_job(call, params.id)
    job, log = await _in_full(call, details), await _log(call, details.job, LOG_LINES_SHOWN)
    runner_jobs = await _runner_jobs(call, details.job)
    timeline = await inspector_of(call).timeline(details.job, limit=STEPS_SHOWN, result_chars=RESULT_CHARS_SHOWN)
    related = await related_to(call, details.job, limit=RELATED_JOBS_READ)
    nodes = nodes_of(details.job, related, is_waiting=bool(job.waiting_for))
    may_signal = _may_signal(call, details.job)
    values = {
        "job": job,
        "details": details,
        "options": labelled(job),
        "chunk": await inspector_of(call).chunk(details.job),
        "may_copy": details.contents_shown and is_ordinary(details.job),
        "seen": version_of(details.job),
        "may_signal": may_signal,
        "signal_forms": answer_forms(job.waiting_for, WaitType.SIGNAL) if may_signal else [],
        "message_forms": answer_forms(job.waiting_for, WaitType.MESSAGE) if may_signal else [],
        "verdict_wait_s": VERDICT_WAIT_S,
        "may_retry": may_clear_steps(call, details.job),
        "signals": await received_signals(call, details.job) if timeline.total else [],
        "plan": None,
        "consequences": await consequences_for_page(call, details.job),
        "may_skip": job.blocks_key and may_change(call, details.job),
        "timeline": timeline,
        "chart": step_chart(details.job, timeline.steps),
        "graphs": (in_columns(*nodes), in_rows(*nodes)) if related else None,
        "why": None if job.state in ENDED else await _explanation(call, details.job),
        "runs": (job.runs if params.all_tries else job.runs[-RUNS_SHOWN:])[::-1],
        "log": [log_row(line) for line in log.lines],
        "stream": await inspector_of(call).stream(details.job),
        "more_log": log.more,
        "runner_jobs": (await _with_credits(call, runner_jobs)).jobs,
        "runner_progress": await _runner_progress(call, details.job, runner_jobs),
        "device_names": await _device_names(call, runner_jobs),
        "opened_by": await _opened_by(call, details.job, runner_jobs),
    }
    if Action.RETRY in job.actions:
        values |= await plan_values(call, details.job.id, dependents_max=DEPENDENTS_READ)
    # The page of an ended job stays live: its last log records are written after its end, and it may be retried.
    live_s = PROGRESS_EVERY_S if job.state is State.LEASED and job.place == "worker" else LIVE_S
    return Page("jobs/job.html", values, live_s=SLOW_LIVE_S if params.all_tries else live_s)


@section.page("/jobs/{id}/log", payloads=True)
async def job_log_page(call: Call, params: JobLogParams) -> Page:
    """Shows the whole log of a job."""
    details = await find_job(call, params.id)
    require_contents(details)
    log = await _log(call, details.job, params.limit)
    values = {"job": details.job, "log": [log_row(line) for line in log.lines]}
    return Page("jobs/log.html", values, live_s=LIVE_S)


def _may_signal(call: Call, job: JobRow) -> bool:
    return may_change(call, job) and job.state not in ENDED and job.place == "worker" and not is_built_in(job.kind)


async def _in_full(call: Call, details: JobDetails) -> JobInFull:
    job, inspector = details.job, inspector_of(call)
    search = JobSearch(call.database, call.user.viewer, spawn=call.spawn)
    children = (await search.page(SearchFilter(parent_id=job.id), limit=CHILDREN_SHOWN + 1)).jobs
    batch = None if job.batch_id is None else await inspector.batch(job.batch_id)
    waits = (await inspector.waits([job])).get(job.id, ())
    values = {"payload": details.payload, "result": details.result}
    return JobInFull(
        **fields_of(job, waits, contents=details.contents_shown),
        substate=(await inspector.substates([job])).get(job.id),
        queues=(await inspector.queues([job])).get(job.id, ()),
        prefetched=bool(await MonitorQueries(call.database).prefetched([job])),
        heartbeat_at=job.heartbeat_at,
        lease_until=job.lease_until,
        key=job.dedupe_key,
        key_scope=job.dedupe_scope,
        trace=trace_context_of(job.trace),
        **{name: getattr(job, name) for name in LABELLED},
        expires_at=None if job.started_at else job.expires_at,
        key_limit=limit_of(job),
        blocks_key=job.order_key is not None and (await end_facts(call.database, job)).blocks_key,
        contents_shown=details.contents_shown,
        payload=raw_json(details.payload),
        metadata=raw_json(details.metadata),
        result=raw_json(details.result),
        progress=raw_json(details.progress),
        too_large=[name for name, value in values.items() if value is not None and not value.complete],
        runs=runs_of(job, await inspector.tries(job)),
        parent=await inspector.relative(job.parent_id),
        children=[Relative(child.id, child.kind, child.state) for child in children[:CHILDREN_SHOWN]],
        more_children=len(children) > CHILDREN_SHOWN,
        batch=batch,
        actions=actions_for(job, batch, waits, actor=actor_of(call)) if may_change(call, job) else [],
        now=job.now,
    )


async def _explanation(call: Call, job: JobRow, *, rejected: RejectedValues | None = None) -> Explanation:
    explanation = None
    if job.place != "worker":
        # A job may have been enqueued for a runner directly, without a gateway.
        with contextlib.suppress(JobNotFound):
            explanation = explain_runner(job, *await _runner_status(call).facts(job.id))
    if explanation is None:
        if job.state in ENDED:
            explanation = explain(Facts(job, end=await end_facts(call.database, job)))
        else:
            explanation = explain(await MonitorQueries(call.database).facts(job))
        explanation = with_workspaces(explanation, job, await _runner_jobs(call, job))
        explanation = await _runner_status(call).with_wait(explanation, job, is_visible=call.user.owns)
    if rejected is not None:
        explanation = with_rejected(explanation, job, rejected)
    return explanation if call.user.tenant is None else for_tenant(explanation, owned=call.user.owns(job.tenant))


def _runner_status(call: Call) -> RunnerStatus:
    return RunnerStatus(call.database, call.app.settings, timeout_s=GATEWAY_TIMEOUT_S)


async def _runner_jobs(call: Call, job: JobRow) -> list[ExecutionJob]:
    """Returns the runner jobs of a job's execution that belong to the user's tenant."""
    status = _runner_status(call)
    own = None if job.place == "worker" else (await status.described([job.id])).get(job.id)
    jobs = await status.execution_jobs(str(job.id) if own is None else own.execution_id)
    return [one for one in jobs if call.user.owns(one.org_id)]


async def _runner_progress(call: Call, job: JobRow, jobs: list[ExecutionJob]) -> RunnerProgress | None:
    """Returns the latest report of the job's running session, if the user may see it."""
    running = [one.id for one in jobs if one.state == State.LEASED and job.id in (one.id, one.execution_job)]
    details = await inspector_of(call).get(JobId(running[-1])) if running else None
    return runner_progress(details.progress.text) if details and details.progress else None


async def _with_credits(call: Call, jobs: list[ExecutionJob]) -> RunnerJobList:
    costs = await _runner_status(call).credits([job.id for job in jobs])
    return RunnerJobList([runner_job(job, costs.get(job.id)) for job in jobs])


async def _device_names(call: Call, jobs: list[ExecutionJob]) -> dict[str, str]:
    ids = {job.runner_id for job in jobs if job.runner_id is not None}
    devices = await Devices(call.database).find(ids) if ids else {}
    return {device_id: device.name for device_id, device in devices.items()}


async def _opened_by(call: Call, job: JobRow, jobs: list[ExecutionJob]) -> Relative | None:
    """Returns the queue job that opened a runner job, if the user may see it."""
    execution = next((one.execution_job for one in jobs if one.id == job.id), None)
    return await inspector_of(call).relative(None if execution is None else JobId(execution))


async def _log(call: Call, job: JobRow, limit: int) -> JobLogLines:
    records = await inspector_of(call).log(job, limit=limit + 1)
    return JobLogLines([log_line(record) for record in records[-limit:]], more=len(records) > limit)


async def _whole(call: Call, params: JobRef, value: Literal["payload", "result"]) -> Raw:
    details = await find_job(call, params.id)
    require_contents(details)
    return Raw(await inspector_of(call).whole(details.job, value) or "null")
