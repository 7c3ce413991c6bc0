"""`rota admin`: prints the overview that the admin endpoint returns."""

import asyncio
from typing import Annotated

import typer
from rich.text import Text

from rota.app import App
from rota.cli.options import Dsn, Json, Schema, filter_option, read_settings
from rota.cli.queue import job_ids
from rota.formats.vocabulary import label
from rota.io import terminal
from rota.model.ids import JobId
from rota.queue.job import State
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.overview import EVERYTHING, Overview, Viewer
from rota.queue.monitor.substates import Substate

app = typer.Typer(
    help="Count jobs by task and state, and list the latest failures.",
    no_args_is_help=True,
    rich_markup_mode=None,
)


@app.callback()
def _root() -> None:
    """Count jobs by task and state, and list the latest failures."""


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
            database = await program.database()
            overview = await MonitorQueries(database).overview(viewer)
            return overview, await job_ids.for_list(database, [entry.id for entry in overview.failed])

    overview, ids = asyncio.run(run())
    if as_json:
        terminal.print_json(overview.plain())
        return
    if not overview.counts:
        terminal.out.print("No jobs yet.")
        return
    kinds = sorted({entry.kind for entry in overview.counts})
    counts = {(entry.kind, entry.state): entry.count for entry in overview.counts}
    states = [state for state in State if any((kind, state) in counts for kind in kinds)]
    terminal.print_table(
        ("task", *map(label, states)),
        [(kind, *(_count_cell(counts.get((kind, state), 0)) for state in states)) for kind in kinds],
        right=tuple(map(label, states)),
    )
    for substate in (Substate.RETRYING, Substate.SUSPENDED, Substate.WAITING_FOR_KEY):
        if parts := [f"{jobs:,} {one.kind}" for one in overview.counts if (jobs := one.substates.get(substate))]:
            terminal.out.print(terminal.plain(f"Queued and {substate.replace('_', ' ')}: {', '.join(parts)}."))
    if overview.as_of is not None:
        terminal.out.print(f"Queued jobs as of {overview.as_of:%H:%M:%S} UTC.", style="dim")
    if overview.failed:
        terminal.out.print()
        terminal.print_table(
            ("failed", "id", "task", "tenant", "tries", "error"),
            [
                (
                    f"{entry.finished_at:%Y-%m-%d %H:%M}", ids[entry.id], entry.kind, entry.tenant or "",
                    str(entry.tries), terminal.plain(entry.error),
                )
                for entry in overview.failed
            ],
            right=("tries",), whole=("id",),
        )  # fmt: skip


def _count_cell(count: int) -> Text:
    return Text(f"{count:,}" if count else "·", style="" if count else "dim")
