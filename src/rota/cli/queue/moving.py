"""`rota jobs move`: changes the queue, the priority or the start time of queued jobs."""

from collections.abc import Sequence
from typing import Annotated

from click.exceptions import Exit

from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.cli.parameters import Option
from rota.errors import SettingsError
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.queue.arguments.validation import checked_option
lazy from rota.cli.queue import filters
lazy from rota.cli.queue.by_filter import FilterCommand
lazy from rota.cli.queue.job_ids import find
lazy from rota.cli.queue.removal import Everything, Ids, check_selection
lazy from rota.cli.queue.running import run_on_store
lazy from rota.queue.admin.actions import REFUSALS, Action, ActionOutcome, is_built_in
lazy from rota.queue.io.store import Store
lazy from rota.queue.job import JobRow, State
lazy from rota.queue.monitor.io.waits import WaitQueries
lazy from rota.queue.monitor.waits import Waiting, describe_waits
lazy from rota.queue.new_job import check_times


def move(  # noqa: PLR0917 - the options of a command
    ids: Ids = None,
    to_queue: Annotated[str | None, Option("--to-queue", help="The new queue.", metavar="Q")] = None,
    priority: Annotated[
        int | None, Option("--priority", help="The new priority; higher runs first.", metavar="N")
    ] = None,
    delay: Annotated[
        str | None,
        Option("--delay", help="The new delay from now: 90s, 15m, 2h, 3d. 0s means at once.", metavar="TIME"),
    ] = None,
    queue: filters.Queues = None,
    kind: filters.Kinds = None,
    state: filters.States = None,
    tenant: filters.Tenant = None,
    older: filters.Older = None,
    newer: filters.Newer = None,
    payload: filters.Payload = None,
    metadata: filters.Metadata = None,
    error: filters.Error = None,
    everything: Everything = False,
    yes: filters.Yes = False,
    dry_run: filters.DryRun = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Change the queue, the priority or the start time of queued jobs.

    With a filter instead of ids, this counts the matching jobs and asks for confirmation before it changes their queue.
    """
    if priority is None and delay is None and to_queue is None:
        raise SettingsError("Nothing to change: give --to-queue, --priority or --delay.")
    if to_queue is not None:
        checked_option("queue", to_queue)
    job_filter = filters.parse_filter(
        kinds=kind,
        queues=queue,
        states=state,
        tenant=tenant,
        older=older,
        newer=newer,
        payload=payload,
        metadata=metadata,
        worker=None,
        error=error,
    )
    check_selection(ids, filtered=job_filter != filters.Selection() or everything)
    if ids and dry_run:
        raise SettingsError(f"--dry-run counts the jobs that match a filter. To see jobs by id, use {ROTA} jobs show.")
    if not ids:
        if priority is not None or delay is not None:
            raise SettingsError("--priority and --delay work with job ids only.")
        settings = read_settings(dsn=dsn, schema=schema)
        FilterCommand(Action.MOVE, job_filter, settings, as_json, to_queue=to_queue).run(yes=yes, dry_run=dry_run)
        return
    if priority is not None:
        checked_option("priority", priority)
    delay_s = filters.parse_age(delay, "--delay")
    check_times(None, delay_s)

    async def work(store: Store) -> None:
        found = [(await find(store, job_id)) for job_id in ids]
        for row in found:
            if to_queue is not None and (row.place != "worker" or is_built_in(row.kind)):
                raise SettingsError(f"Job {row.id} cannot be moved. {REFUSALS[ActionOutcome.NO_QUEUE]}")
        # A new delay does not end a wait, which the output then points out.
        waits = {} if delay_s is None else await WaitQueries(store.database).waits(found)
        states = await store.move([row.id for row in found], priority=priority, delay_s=delay_s, queue=to_queue)
        if as_json:
            terminal.print_json([{"id": str(row.id), "state": states.get(row.id, row.state)} for row in found])
        else:
            for row in found:
                outcome = _describe(row, states.get(row.id), waits.get(row.id))
                terminal.out.print(terminal.plain(f"{row.id} {outcome}"), soft_wrap=True)
        if any(states.get(row.id) is not State.QUEUED for row in found):
            raise Exit(1)

    run_on_store(work, dsn=dsn, schema=schema, ids=ids)


def _describe(row: JobRow, state: State | None, waits: Sequence[Waiting] | None) -> str:
    """Describes what the command has done to a job. `state` is None if the job had ended."""
    if state is None:
        return f"has already ended: {row.state}"
    if state is State.LEASED:
        return f"is running on {row.leased_by} and was not changed"
    if waits is not None:
        return f"was moved, but still waits for {describe_waits(waits, row.now)}"
    return "was moved"
