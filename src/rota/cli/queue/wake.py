"""`rota jobs wake`: ends a job's sleep early."""

import asyncio
from typing import Annotated

from click.exceptions import Exit

from rota.app import App
from rota.cli.options import Dsn, Json, Schema
from rota.cli.parameters import Argument
from rota.cli.queue.job_ids import find
from rota.cli.queue.running import opened_app
from rota.io import terminal
from rota.queue.admin.sending import describe_wake
from rota.queue.io.pauses import pauses_holding
from rota.queue.job import ENDED, JobRow
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.waits import describe_waits


def wake(
    job_id: Annotated[str, Argument(help="A job id, or its first digits (8 or more).", metavar="ID")],
    name: Annotated[
        str | None,
        Argument(help="The name that the task gives to ctx.sleep. Default: all sleeps.", metavar="NAME"),
    ] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """End a job's sleep early, so that the job continues now.

    If no such sleep is in progress, nothing changes and the command exits with status 1.
    """

    async def run() -> bool:
        async with opened_app(dsn=dsn, schema=schema, ids=[job_id]) as program:
            job = await find(await program._store(), job_id)
            woken = await program.wake(job.id, name)
            if as_json:
                terminal.print_json({"id": str(job.id), "name": name, "woken": woken})
            elif woken:
                pauses = await pauses_holding(await program._database(), [job.id])
                terminal.out.print(terminal.plain(f"{job.id}: {describe_wake(pauses.get(job.id, ()))}"), soft_wrap=True)
            else:
                outcome = await _why_not(program, job, name)
                terminal.out.print(terminal.plain(f"{job.id} {outcome}"), soft_wrap=True)
            return woken

    if not asyncio.run(run()):
        raise Exit(1)


async def _why_not(program: App, job: JobRow, name: str | None) -> str:
    if job.state in ENDED:
        return f"has already ended: {job.state}"
    words = "is not sleeping"
    if name is not None:
        words += f" in step {name}"
    waits = await WaitQueries(await program._database()).waits([job])
    if waits.get(job.id):
        words += f"; it is waiting for {describe_waits(waits[job.id], job.now)}"
    return words
