"""The Queues page: each queue's depth, longest wait, rate and workers."""

from rota.console.access import Role
from rota.console.io.call import Call
from rota.console.io.section import Section
from rota.console.parameters import Params
from rota.console.views import LIVE_S, Page
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.queues import QueueList

section = Section("Queues")


@section.operation("GET", "/queues", role=Role.VIEWER)
async def list_queues(call: Call, params: Params) -> QueueList:
    """List the queues with their depth, longest wait, rate and workers.

    A job is in the queue that it names, or else in the queue of its task. A tenant's user gets the figures of the
    jobs that it can see.
    """
    # A standby cannot read the table of workers.
    queries = MonitorQueries(call.database, spawn=call.spawn)
    return await call.cached("queues", lambda: queries.queues(viewer=call.user.viewer))


@section.page("/queues")
async def queues_page(call: Call, params: Params) -> Page:
    """Lists the queues."""
    return Page("overview/queues.html", {"found": await list_queues(call, params)}, live_s=LIVE_S)
