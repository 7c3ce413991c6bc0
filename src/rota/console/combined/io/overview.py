"""The Overview of all databases, and their states."""

import asyncio

from rota.console.access import Role
from rota.console.combined.io.fan_out import NONE_AVAILABLE, ask_all
from rota.console.combined.models import (
    CombinedAdminJobs,
    CombinedOverview,
    DatabaseInfo,
    DatabaseList,
    combined_admin_jobs,
    combined_overview,
)
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.io.sections import overview
from rota.console.io.surroundings import note_used_pages
from rota.console.models.overview import QueueOverview
from rota.console.parameters import Params
from rota.console.problems import Problem
from rota.console.views import LIVE_S, Page

section = Section("All databases", combined=True)


@section.operation("GET", "/databases", role=Role.VIEWER)
async def list_databases(call: Call, params: Params) -> DatabaseList:
    """List the databases, each with its state and its numbers of jobs."""
    return DatabaseList((await _overview(call, params)).databases)


@section.operation("GET", "/overview", role=Role.VIEWER)
async def get_overview(call: Call, params: Params) -> CombinedOverview:
    """Count the running, waiting, scheduled and ended jobs of each task, over all available databases."""
    found = await _overview(call, params)
    if not any(one.available for one in found.databases):
        raise Problem(503, NONE_AVAILABLE)
    return found


@section.operation("GET", "/admin/jobs", role=Role.ADMIN)
async def admin_jobs(call: Call, params: Params) -> CombinedAdminJobs:
    """Count the jobs of all available databases by task and state, and list the 20 that failed last."""
    answers = await ask_all(call, overview.counts_and_failures)
    answers.require_any()
    return combined_admin_jobs(answers.results, list(answers.errors))


@section.page("/")
async def overview_page(call: Call, params: overview.OverviewParams) -> Page:
    """Shows what needs attention, the totals and the state of each database."""
    # Asked apart from the counts, so that slow health checks do not make a database look unavailable.
    found, troubles = await asyncio.gather(
        _overview(call, params), ask_all(call, lambda one: overview.find_troubles(one, params))
    )
    values = {
        "params": params,
        "overview": found,
        "troubles": troubles.results,
        "unchecked": [name for name in troubles.errors if name not in found.unavailable],
        "kinds": params.table(found.kinds, troubles.results.values()),
    }
    return Page("combined/overview.html", values, live_s=LIVE_S)


async def _overview(call: Call, params: Params) -> CombinedOverview:
    async def load(one: Call) -> tuple[QueueOverview, DatabaseInfo]:
        found = await overview.get_overview(one, params)
        await note_used_pages(one)
        workers, replica = None, None
        if one.user.tenant is None:
            workers = (await overview.list_workers(one, params)).live
            replica = one.state.replica.status if one.state.replica else None
        return found, DatabaseInfo(str(one.state.name), True, None, found.total, workers, replica)

    answers = await ask_all(call, load)
    databases = [
        answers.results[name][1] if name in answers.results else DatabaseInfo(name, False, answers.errors[name])
        for name in call.shown
    ]
    return combined_overview({name: found for name, (found, _) in answers.results.items()}, databases)
