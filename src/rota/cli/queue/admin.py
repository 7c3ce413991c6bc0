"""`rota admin`: prints the overview that the admin endpoint returns."""

import asyncio
from typing import Annotated

from rich.text import Text

from rota.app import App
from rota.cli.commands import Group
from rota.cli.options import Dsn, Json, Schema, filter_option, read_settings
from rota.cli.queue import job_ids
from rota.formats.vocabulary import label
from rota.io import terminal
from rota.model.ids import JobId
from rota.queue.job import State
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.overview import EVERYTHING, Overview, Viewer
from rota.queue.monitor.substates import Substate

app = Group(help="Count jobs by task and state, and list the latest failures.")


@app.command(short_help="Count jobs by task and state, and list recent failures.")
def jobs(
    tenant: Annotated[
        str | None,
        filter_option("--tenant", help="Include only this tenant's jobs and the jobs without a tenant.", metavar="T"),
    ] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Count the jobs by task and state, and list the 20 that failed most recently."""
    viewer = EVERYTHING if tenant is None else Viewer.of_tenant(tenant)

    async def run() -> tuple[Overview, dict[JobId, str]]:
        async with App(settings=read_settings(dsn=dsn, schema=schema)) as program:
            database = await program._database()
            overview = await MonitorQueries(database).overview(viewer)
            return overview, await job_ids.for_list(database, [entry.id for entry in overview.failed])

    overview, ids = asyncio.run(run())
    if as_json:
        terminal.print_json(overview.plain())
        return
    if not overview.counts:
        terminal.out.print("No jobs yet.")
        return
    _print_counts(overview)
    if overview.as_of is not None:
        terminal.out.print(f"Queued jobs as of {overview.as_of:%H:%M:%S} UTC.", style="dim")
    if overview.failed:
        terminal.out.print()
        _print_failures(overview, ids)


def _print_counts(overview: Overview) -> None:
    """Prints a row for each task, and a column for each state that has jobs."""
    kinds = sorted({entry.kind for entry in overview.counts})
    counts = {(entry.kind, entry.state): entry.count for entry in overview.counts}
    states_in_use = {entry.state for entry in overview.counts}
    states = [state for state in State if state in states_in_use]
    rows: list[list[str | Text]] = []
    for kind in kinds:
        cells = [_count_cell(counts.get((kind, state), 0)) for state in states]
        rows.append([kind, *cells])
    headings = [label(state) for state in states]
    terminal.print_table(("task", *headings), rows, right=headings)

    for substate in (Substate.RETRYING, Substate.SUSPENDED, Substate.WAITING_FOR_KEY):
        parts = []
        for entry in overview.counts:
            count = entry.substates.get(substate)
            if count:
                parts.append(f"{count:,} {entry.kind}")
        if parts:
            terminal.out.print(terminal.plain(f"Queued and {substate.replace('_', ' ')}: {', '.join(parts)}."))


def _print_failures(overview: Overview, ids: dict[JobId, str]) -> None:
    rows = []
    for job in overview.failed:
        failed_at = f"{job.finished_at:%Y-%m-%d %H:%M}"
        rows.append((failed_at, ids[job.id], job.kind, job.tenant or "", str(job.tries), terminal.plain(job.error)))
    terminal.print_table(("failed", "id", "task", "tenant", "tries", "error"), rows, right=("tries",), whole=("id",))


def _count_cell(count: int) -> Text:
    if not count:
        return Text("·", style="dim")
    return Text(f"{count:,}")
