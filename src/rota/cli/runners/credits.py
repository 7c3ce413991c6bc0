"""`rota runner credits`: shows the reserved and the settled credits of organisations, or of one runner job."""

import asyncio
from dataclasses import asdict
from decimal import Decimal
from typing import Annotated
from uuid import UUID

import click

from rota.app import App
from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.cli.parameters import Option
from rota.cli.runners.devices import OptionalOrg
from rota.io import terminal
from rota.runners import pairing
from rota.runners.gateway.io.usage import CreditTotals, UsageRecorder
from rota.settings import Settings
lazy from rota.runners.gateway.io.store import RunnerStore
lazy from rota.runners.gateway.usage import PLACES, credits_of


def show_credits(
    org: OptionalOrg = None,
    job: Annotated[UUID | None, Option("--job", help="Show only this runner job.", metavar="ID")] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Show the credits that unfinished runner jobs have reserved, and those that finished jobs were charged."""
    if org is not None and job is not None:
        raise click.BadParameter("Give --org or --job, not both.")
    if org is not None:
        pairing.check_name("organisation", org)
    settings = read_settings(dsn=dsn, schema=schema)
    found = asyncio.run(_read(settings, org, job))
    rows = [
        {name: str(value.quantize(PLACES)) if isinstance(value, Decimal) else value for name, value in row.items()}
        for row in found
    ]
    if as_json:
        terminal.print_json(rows if job is None else rows[0])
    elif rows:
        headings = {"org_id": "organisation", "job_id": "job"}
        terminal.print_table(
            tuple(headings.get(name, name.replace("_", " ")) for name in rows[0]),
            [tuple(terminal.plain(str(value)) for value in row.values()) for row in rows],
            whole=("job", "price", "reserved", "settled"),
        )
    else:
        terminal.write("No runner job has reserved or used credits.\n")


async def _read(settings: Settings, org: str | None, job_id: UUID | None) -> list[dict[str, object]]:
    async with App(settings=settings) as program:
        database = await program._database()
        if job_id is not None:
            job = await RunnerStore(database).job(job_id)
            return [{"job_id": str(job.id), "org_id": job.org_id, **asdict(credits_of(job))}]
        totals = await UsageRecorder(database).totals(org)
    if org is not None and not totals:
        totals = [CreditTotals(org, 0, Decimal(0), 0, Decimal(0))]
    return [asdict(row) for row in totals]
