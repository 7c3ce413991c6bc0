"""The Periodic pages. Periodic tasks belong to the deployment, so a tenant's users see them but cannot change them."""

from typing import Final

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections.pauses import list_pauses
from rota.console.models.periodic import ManualRun, PeriodicTask, PeriodicTaskList, periodic_task
from rota.console.parameters import Name, Params
from rota.console.problems import Problem
from rota.console.views import LIVE_S, Page, Redirect
from rota.queue.io.pauses import pauses_holding
from rota.queue.io.store import Store
from rota.queue.job import State
from rota.queue.monitor.io.search import JobSearch
from rota.queue.monitor.search import SearchFilter
from rota.queue.periodic import PeriodicRow

RUNS_IN_LIST: Final = 10
RUNS_IN_HISTORY: Final = 50
ENDED: Final = (State.DONE, State.FAILED, State.CANCELLED, State.EXPIRED)
NOT_FOUND: Final = "No schedule in the code has this name."

# The title is an OpenAPI tag, after which generated clients name a class.
section = Section("Periodic tasks")


class PeriodicTaskRef(Params, frozen=True):
    """The name of a schedule in the code, which is also the name of its task."""

    name: Name


@section.operation("GET", "/periodic", role=Role.VIEWER)
async def list_periodic_tasks(call: Call, params: Params) -> PeriodicTaskList:
    """List the schedules in the code, each with its next run and its last 10 runs."""

    async def load() -> PeriodicTaskList:
        return PeriodicTaskList(await _describe(call, await _passes(call), runs=RUNS_IN_LIST))

    return await call.cached("periodic", load)


@section.operation("GET", "/periodic/task", role=Role.VIEWER)
async def get_periodic_task(call: Call, params: PeriodicTaskRef) -> PeriodicTask:
    """Get a schedule in the code, with its last 50 runs."""

    async def load() -> PeriodicTask:
        return (await _describe(call, [await _pass(call, params.name)], runs=RUNS_IN_HISTORY))[0]

    return await call.cached(("periodic", params.name), load)


@section.operation("POST", "/periodic/run", role=Role.OPERATOR, deployment=True)
async def run_periodic_task(call: Call, params: PeriodicTaskRef) -> ManualRun:
    """Run a schedule in the code now, in addition to its regular runs."""
    row = await _pass(call, params.name)
    if (run := await Store(call.database).run_pass(row.name)) is None:
        raise Problem(404, NOT_FOUND, field="name")
    job_id, state = run
    paused = job_id in await pauses_holding(call.database, [job_id])
    return ManualRun(job_id, already_running=state is State.LEASED, paused=paused)


@section.form(run_periodic_task)
def _requested(params: PeriodicTaskRef, run: ManualRun) -> Redirect:
    if run.already_running:
        return Redirect(message=f"{params.name} is already running.", tone="info")
    if run.paused:
        return Redirect(message=f"{params.name} will run when its pause ends.", tone="warning")
    return Redirect(message=f"{params.name} is due now.")


@section.page("/periodic")
async def periodic_page(call: Call, params: Params) -> Page:
    """Shows all periodic tasks."""
    values = {"tasks": (await list_periodic_tasks(call, params)).tasks, "pauses": await list_pauses(call, params)}
    return Page("periodic/tasks.html", values, live_s=LIVE_S)


@section.page("/periodic/task")
async def periodic_task_page(call: Call, params: PeriodicTaskRef) -> Page:
    """Shows one periodic task and its history."""
    values = {"task": await get_periodic_task(call, params), "pauses": await list_pauses(call, params)}
    return Page("periodic/task.html", values, live_s=LIVE_S)


async def _passes(call: Call) -> list[PeriodicRow]:
    return [row for row in await Store(call.database).passes() if row.removed_at is None]


async def _pass(call: Call, name: str) -> PeriodicRow:
    for row in await _passes(call):
        if row.name == name:
            return row
    raise Problem(404, NOT_FOUND, field="name")


async def _describe(call: Call, rows: list[PeriodicRow], *, runs: int) -> list[PeriodicTask]:
    orphans = {orphan.kind for orphan in await Store(call.database).orphan_kinds() if not orphan.queues}
    search = JobSearch(call.database, call.user.viewer)
    tasks = []
    for row in rows:
        history = await search.page(SearchFilter(kinds=(row.name,), states=ENDED), limit=runs)
        tasks.append(periodic_task(row, history.jobs, orphan=row.name in orphans))
    return tasks
