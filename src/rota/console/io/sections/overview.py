"""The Overview page, its operations, and the admin endpoint.

Every open console polls this page, so each part is shared through the cache, and the charts are cached as rendered.
Workers and health checks describe the jobs of all tenants, so only the deployment's users see them.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, cast

from msgspec import structs

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.masking import masked, masked_checks
from rota.console.io.section import Section
from rota.console.io.sections.limits import list_limits
from rota.console.io.sections.pauses import PauseList, list_pauses
from rota.console.models import attention
from rota.console.models.activity import Activity, Period, activity_of
from rota.console.models.kind_table import Column, KindTable, kind_table
from rota.console.models.overview import (
    AdminJobs,
    HealthReport,
    KindCounts,
    QueueOverview,
    WorkerList,
    queue_overview,
    worker_info,
)
from rota.console.parameters import ExactName, Name, Params
from rota.console.views import LIVE_S, Page
from rota.errors import DatabaseAway, DatabaseError, SettingsError
from rota.formats import viewer_time
from rota.io.logs.log import get_logger
from rota.queue.fleet.servers import OrphanKind
from rota.queue.io.store import Store
from rota.queue.monitor.health import Check, Level, has_findings
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.silent_workers import read_silent
from rota.queue.monitor.io.webhooks import troubled_targets
from rota.queue.monitor.overview import FAILED_MAX, Overview
from rota.queue.monitor.series import Series, Span
from rota.runners.monitor.io.doctor import run_checks
from rota.runners.monitor.io.status import PAGE_TIMEOUT_S

CHARTS_CACHE_S: Final = 4.0
HEALTH_CACHE_S: Final = 15.0
"""The checks run a dozen queries and contact every gateway."""
FAILURES_EXAMINED: Final = 500
"""The most failed jobs that are read to find the tasks that are failing."""

section = Section("Overview")
log = get_logger("rota.console")


class SeriesParams(Params, frozen=True):
    """The period, and optionally one task."""

    span: Span = Span.HOUR
    kind: ExactName | None = None


class OverviewParams(Params, frozen=True):
    """What the charts show, the search and the order of the tasks, and whether the lists are shown in full."""

    period: Period | None = None
    kind: ExactName | None = None
    q: Name | None = None
    sort: Column | None = None
    reverse: bool = False
    all_kinds: bool = False
    all_workers: bool = False

    @property
    def query(self) -> dict[str, Any]:
        """The fields that are set, which the page's links to itself keep."""
        return {name: value for name, value in structs.asdict(self).items() if value}

    def table(self, kinds: Sequence[KindCounts], troubles: Collection[Troubles]) -> KindTable:
        """Returns the table of kinds, given the troubles of each database that it covers."""
        failing = {kind for one in troubles for kind in one.failing}
        paused = {kind for one in troubles for kind in one.pauses.kinds}
        return kind_table(
            kinds,
            failing=failing,
            paused=paused,
            search=self.q,
            sort=self.sort,
            reverse=self.reverse,
            show_all=self.all_kinds,
        )


@dataclass(frozen=True, slots=True)
class Troubles:
    """What needs attention in one database. `failing` has the tasks with recently failed jobs."""

    findings: list[attention.Finding]
    failing: Collection[str]
    pauses: PauseList


@section.operation("GET", "/admin/jobs", role=Role.ADMIN)
async def admin_jobs(call: Call, params: Params) -> AdminJobs:
    """Count the jobs by task and state, and list the 20 that failed last.

    The result is that of `rota admin jobs --json`. A tenant's admin gets the tenant's and the deployment's jobs.
    """
    return cast(AdminJobs, (await masked(call, await counts_and_failures(call))).plain())


async def counts_and_failures(call: Call) -> Overview:
    """Reads the result of the admin endpoint."""
    return await call.read(lambda database: MonitorQueries(database, primary=call.database).overview(call.user.viewer))


@section.operation("GET", "/overview", role=Role.VIEWER)
async def get_overview(call: Call, params: Params) -> QueueOverview:
    """Count the running, waiting, scheduled and ended jobs of each task."""
    return (await _counts_and_orphans(call))[0]


async def _counts_and_orphans(call: Call) -> tuple[QueueOverview, list[OrphanKind]]:
    viewer = call.user.viewer

    async def load() -> tuple[QueueOverview, list[OrphanKind]]:
        overview = await call.read(
            lambda database: MonitorQueries(database, spawn=call.spawn, primary=call.database).overview(viewer)
        )
        orphans = await Store(call.database).orphan_kinds()
        return queue_overview(overview.counts, overview.failed, {one.kind for one in orphans}), orphans

    return await call.cached("overview", load)


@section.operation("GET", "/overview/series", role=Role.VIEWER)
async def get_series(call: Call, params: SeriesParams) -> Series:
    """Get the done and failed jobs, the retried tries, and the mean waiting and run times of an hour, day or week."""
    return await call.read(
        lambda database: MonitorQueries(database).series(params.span, viewer=call.user.viewer, kind=params.kind)
    )


@section.operation("GET", "/workers", role=Role.VIEWER, deployment=True)
async def list_workers(call: Call, params: Params) -> WorkerList:
    """List the workers and the tasks that each runs. A worker reports every 15 seconds."""

    async def load() -> WorkerList:
        servers = await Store(call.database).servers()
        silent = {one.row.holder: one for one in await read_silent(call.database, servers)}
        return WorkerList([worker_info(row, silent.get(row.holder)) for row in servers])

    return await call.cached("workers", load)


@section.operation("GET", "/doctor", role=Role.VIEWER, deployment=True)
async def check_health(call: Call, params: Params) -> HealthReport:
    """Run the checks of `rota doctor`. The result is up to 15 seconds old."""

    async def load() -> HealthReport:
        try:
            checks = await run_checks(
                call.database, call.app.settings, gateway_timeout_s=PAGE_TIMEOUT_S, spawn=call.spawn
            )
        except DatabaseAway:
            raise
        except (DatabaseError, SettingsError) as error:
            # A missing grant or certificate must not take the rest of the Overview with it.
            log.warning("health checks failed", error=str(error))
            checks = [Check("console", Level.WARNING, "the checks could not run", "The console's log has the reason.")]
        return HealthReport(not has_findings(checks), await masked_checks(call, checks))

    return await call.state.cached("health", load, for_s=HEALTH_CACHE_S)


async def find_troubles(call: Call, params: Params) -> Troubles:
    """Collects what needs attention, mostly from the results that the page shows anyway."""
    viewer, now = call.user.viewer, datetime.now(UTC)
    overview, orphans = await _counts_and_orphans(call)
    failures = attention.recent_failures(overview.failed, limit=FAILED_MAX, now=now)
    if failures.partial:
        latest = await call.cached(
            "latest failures",
            lambda: call.read(lambda database: MonitorQueries(database).failed(viewer=viewer, limit=FAILURES_EXAMINED)),
        )
        failures = attention.recent_failures(latest, limit=FAILURES_EXAMINED, now=now)
    failures = await masked(call, failures)
    targets = await call.cached(
        "troubled targets",
        lambda: call.read(lambda database: troubled_targets(database, viewer, limit=attention.FINDINGS_SHOWN)),
        for_s=CHARTS_CACHE_S,
    )
    orphans, checks = ([], []) if call.user.tenant else (orphans, (await check_health(call, params)).checks)
    findings = attention.findings(overview.kinds, failures, orphans, targets, checks)
    return Troubles(findings, failures.jobs, await list_pauses(call, params))


@section.page("/")
async def overview_page(call: Call, params: OverviewParams) -> Page:
    """Shows the state of the queue."""
    zone = str(viewer_time.zone())

    async def draw() -> Activity:
        wanted = SeriesParams(span=(params.period or Period.HOUR).span, kind=params.kind)
        series = await get_series(call, wanted)
        with viewer_time.using(zone):
            return activity_of(series, params.period)

    overview, troubles = await get_overview(call, params), await find_troubles(call, params)
    values: dict[str, Any] = {
        "params": params,
        "overview": overview,
        "troubles": {None: troubles},
        "kinds": params.table(overview.kinds, [troubles]),
        "activity": await call.cached(("activity", params.period, params.kind, zone), draw, for_s=CHARTS_CACHE_S),
        "limits": {},
        "workers": None,
        "health": None,
    }
    if call.user.tenant is None:
        values |= {"workers": await list_workers(call, params), "health": await check_health(call, params)}
        values["limits"] = {one.kind: one.words for one in (await list_limits(call, params)).limits}
    return Page("overview/overview.html", values, live_s=LIVE_S)
