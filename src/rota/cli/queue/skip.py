"""`rota jobs skip`: frees the order key that a failed job blocks."""

import asyncio
from typing import Annotated

from click.exceptions import Exit

from rota.cli.options import Dsn, Json, Schema
from rota.cli.parameters import Argument
from rota.cli.queue import audit
from rota.cli.queue.job_ids import find
from rota.cli.queue.running import opened_app
from rota.io import terminal
from rota.queue.monitor.conditions import describe_skip


def skip(
    ids: Annotated[list[str], Argument(help="Job ids, or their first digits (8 or more).", metavar="ID…")],
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Let the next job of an order key start, although this one has failed. It stays failed, with its error and tries.

    If a job blocks no key, the command exits with status 1.
    """

    async def run() -> bool:
        async with opened_app(dsn=dsn, schema=schema, ids=ids) as program:
            store = await program._store()
            found = [await find(store, job_id) for job_id in ids]
            jobs = {job.id: job for job in found}
            skipped = await store.skip(jobs)
            for job_id in skipped:
                await audit.record(program, "skip_job", {"id": str(job_id)}, as_json=as_json)
        if as_json:
            terminal.print_json([{"id": str(job_id), "skipped": job_id in skipped} for job_id in jobs])
        else:
            for job in jobs.values():
                words = describe_skip(job, skipped=job.id in skipped)
                terminal.out.print(terminal.plain(f"{job.id} {words}"), soft_wrap=True)
        return len(skipped) == len(jobs)

    if not asyncio.run(run()):
        raise Exit(1)
