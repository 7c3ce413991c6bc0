"""The Slots page: exec servers, the commands that run on them, and the calls that wait for a slot."""

from typing import Final

from rota.console.access import Role
from rota.console.io.call import CACHE_S, Call
from rota.console.io.section import Section
from rota.console.models.slots import CallingJob, ExecServerInfo, SlotGroup, SlotStatus, exec_calls, job_id_of
from rota.console.parameters import Params
from rota.console.views import LIVE_S, Page
from rota.formats.durations import span
from rota.queue.io.statements import queue_statements
from rota.queue.monitor.io.unclaimed import Unclaimed, read_unclaimed
from rota.slots.client.io.from_settings import options_of
from rota.slots.client.io.status import ServerStatus, query_servers, services_of

TIMEOUT_S: Final = 2.0
"""An exec server that takes longer to answer is shown as unreachable."""

section = Section("Slots")


@section.operation("GET", "/slots", role=Role.VIEWER)
async def get_slots(call: Call, params: Params) -> SlotStatus:
    """List the exec servers, the running commands, and the waiting calls with their positions and estimated waits.

    A tenant's user gets that tenant's and the deployment's calls, without exec servers and positions.
    """
    if not call.app.settings.exec_addresses:
        return SlotStatus(configured=False, complete=True, servers=[], running=[], waiting=[])

    async def query() -> list[ServerStatus]:
        options = options_of(call.app.settings)
        return await query_servers(options.addresses, token=options.token, tls=options.tls, timeout_s=TIMEOUT_S)

    async def load() -> SlotStatus:
        # All tenants share the servers' answers, which are filtered below.
        statuses = await call.state.cached("exec servers", query, for_s=CACHE_S)
        overviews = [status.overview for status in statuses if status.overview is not None]
        ids = {job_id for overview in overviews for view in overview.jobs if (job_id := job_id_of(view))}
        rows = await queue_statements(call.database).fetch("open_kinds.sql", list(ids))
        jobs = {row["id"]: CallingJob(row["kind"], row["tenant"]) for row in rows}
        running, waiting = exec_calls(overviews, jobs, call.user)
        servers = []
        if call.user.tenant is None:
            unclaimed = await read_unclaimed(call.database)
            servers = [_server_info(status, unclaimed) for status in statuses]
        complete = all(status.overview is not None and not status.overview.truncated for status in statuses)
        return SlotStatus(configured=True, complete=complete, servers=servers, running=running, waiting=waiting)

    return await call.cached("slots", load)


@section.page("/slots")
async def slots_page(call: Call, params: Params) -> Page:
    """Shows the exec servers and their calls."""
    return Page("slots/slots.html", {"slots": await get_slots(call, params), "span": span}, live_s=LIVE_S)


def _server_info(status: ServerStatus, unclaimed: Unclaimed) -> ExecServerInfo:
    address, overview = status.address.shown, status.overview
    if overview is None:
        return ExecServerInfo(address, instance=None, error=status.error, draining=False, clients=0, groups=[])
    groups = []
    for name, group in sorted(overview.waitgroups.items()):
        services = services_of(overview, name)
        in_use = group.running + group.offered
        groups.append(SlotGroup(name, group.processes, in_use, group.waiting, unclaimed(services), services))
    return ExecServerInfo(address, overview.instance_id, None, overview.draining, overview.clients, groups)
