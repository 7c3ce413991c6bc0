"""`rota slots` shows every reachable exec server with its slots, waiting calls and running commands.

If a database is configured, it also counts the unclaimed jobs that need those slots. The exec servers do not know about
these jobs yet.
"""

from typing import Annotated
lazy import asyncio

from click.exceptions import Exit
from msgspec import structs
from rich.text import Text

from rota.cli.options import Json, read_settings
from rota.cli.parameters import Option
from rota.formats.durations import measured, span
from rota.formats.text import visible
from rota.io import terminal
from rota.slots.client.io.from_settings import options_of
from rota.slots.messages import JobView, Overview
lazy from rota.cli.slots.unclaimed import count_by_service
lazy from rota.queue.monitor.io.unclaimed import Unclaimed
lazy from rota.slots.client.io.status import ServerStatus, missing_programs_of, query_servers, services_of

INSTANCE_SHOWN = 12


def slots(
    job: Annotated[
        str | None, Option("--job", help="Show only the calls of the job with this id prefix.", metavar="ID")
    ] = None,
    exec_addresses: Annotated[
        str | None,
        Option("--exec-addresses", help="The exec servers; defaults to ROTA_EXEC_ADDRESSES.", metavar="HOST:PORT,…"),
    ] = None,
    as_json: Json = False,
) -> None:
    """Show exec servers with their slots, waiting calls and running commands."""
    settings = read_settings(exec_addresses=exec_addresses)
    options = options_of(settings)

    async def query() -> tuple[list[ServerStatus], Unclaimed | None]:
        statuses, unclaimed = await asyncio.gather(
            query_servers(options.addresses, token=options.token, tls=options.tls), count_by_service(settings)
        )
        return statuses, unclaimed

    servers, unclaimed = asyncio.run(query())
    if as_json:
        terminal.print_json([_as_json(server, job, unclaimed) for server in servers])
    else:
        _show(servers, job, unclaimed)
    if not any(server.overview for server in servers):
        raise Exit(1)


def _as_json(server: ServerStatus, job: str | None, unclaimed: Unclaimed | None) -> dict[str, object]:
    fields: dict[str, object] = {"address": server.address.shown}
    if server.error is not None:
        fields["error"] = server.error
    if server.overview is not None:
        # Include the fields with default values, which the wire format omits.
        fields |= structs.asdict(server.overview)
        fields["waitgroups"] = {name: structs.asdict(view) for name, view in server.overview.waitgroups.items()}
        fields["services"] = {name: structs.asdict(view) for name, view in server.overview.services.items()}
        fields["jobs"] = [structs.asdict(view) for view in _calls(server.overview, job)]
        if unclaimed is not None:
            fields["unclaimed"] = {
                name: unclaimed(services_of(server.overview, name)) for name in server.overview.waitgroups
            }
    return fields


def _calls(overview: Overview, job: str | None) -> list[JobView]:
    return [view for view in overview.jobs if job is None or view.job_id.startswith(job)]


def _show(servers: list[ServerStatus], job: str | None, unclaimed: Unclaimed | None) -> None:
    rows: list[tuple[str | Text, ...]] = []
    for server in servers:
        if server.overview is None:
            continue
        name = server.overview.instance_id[:INSTANCE_SHOWN] + (" (draining)" if server.overview.draining else "")
        for waitgroup, view in sorted(server.overview.waitgroups.items()):
            services = services_of(server.overview, waitgroup)
            taken = f"{view.running + view.offered} of {view.processes}"
            row = [server.address.shown, name, waitgroup, taken, str(view.waiting)]
            if unclaimed is not None:
                row.append(str(unclaimed(services)))
            rows.append((*row, str(server.overview.clients), ", ".join(services)))
    if rows:
        optional = () if unclaimed is None else ("unclaimed",)
        columns = ("address", "instance", "waitgroup", "taken", "waiting", *optional, "clients", "services")
        terminal.print_table(columns, rows, right=("taken", "waiting", "unclaimed", "clients"))
    for server in servers:
        if server.overview is None:
            terminal.out.print(Text(visible(f"{server.address.shown}: {server.error}"), style="red"), soft_wrap=True)
    for line in missing_programs_of(servers):
        terminal.out.print(Text(visible(line), style="yellow"), soft_wrap=True)
    calls = [(server.overview, view) for server in servers if server.overview for view in _calls(server.overview, job)]
    if calls:
        terminal.out.print()
        terminal.print_table(
            ("call", "service", "state", "for", "ahead", "turn in", "priority", "client", "instance"),
            [_call_row(overview, view) for overview, view in calls],
            right=("for", "ahead", "turn in", "priority"),
            whole=("call",),
        )
    if any(server.overview and server.overview.truncated for server in servers):
        terminal.out.print("Not all calls are shown.", style="dim")


def _call_row(overview: Overview, view: JobView) -> tuple[str | Text, ...]:
    return (
        view.job_id,
        view.service,
        Text(view.state, style=_STYLES.get(view.state, "")),
        measured(view.for_s),
        "" if view.ahead is None else str(view.ahead),
        _eta(view),
        str(view.priority),
        view.client,
        overview.instance_id[:INSTANCE_SHOWN],
    )


def _eta(view: JobView) -> str:
    if view.eta_low_s is None or view.eta_high_s is None:
        return "" if view.ahead is None else "?"
    return span(view.eta_low_s, view.eta_high_s)


_STYLES = {"waiting": "cyan", "offered": "cyan", "running": "bold blue"}
