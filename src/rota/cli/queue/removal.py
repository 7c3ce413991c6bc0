"""`rota jobs cancel` and `rota jobs delete`, by id or by filter."""

from collections import Counter
from collections.abc import Sequence
from typing import Annotated, Final

from click.exceptions import Exit

from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.cli.parameters import Argument, Option
from rota.cli.queue import filters
from rota.errors import SettingsError
from rota.formats.hints import ROTA
from rota.io import terminal
from rota.io.actor import current_actor
from rota.queue.io.store import Store
from rota.queue.job import JobRow, State
from rota.queue.payloads.codec import check_text
lazy from rota.cli.queue.by_filter import FilterCommand
lazy from rota.cli.queue.job_ids import find
lazy from rota.cli.queue.running import run_on_store
lazy from rota.queue.admin.actions import CHANGES, REFUSALS, Action, Actor
lazy from rota.queue.admin.io.actions import JobActions

Ids = Annotated[list[str] | None, Argument(help="Job ids, or their first digits (8 or more).", metavar="ID…")]
Everything = Annotated[bool, Option("--all", help="Select all jobs, without a filter.")]
_COMPENSATES: Final = "was asked to compensate, and is cancelled after that. --force ends it without compensation."


def cancel(  # noqa: PLR0917 - the options of a command
    ids: Ids = None,
    reason: Annotated[
        str, Option("--reason", help="The reason, which is stored with the job.", metavar="TEXT")
    ] = "Cancelled by an operator",
    children: Annotated[bool, Option("--children", help="With ids: also cancel the jobs' descendants.")] = False,
    force: Annotated[bool, Option("--force", help="With ids: skip or interrupt the jobs' compensation.")] = False,
    kind: filters.Kinds = None,
    queue: filters.Queues = None,
    state: filters.States = None,
    tenant: filters.Tenant = None,
    older: filters.Older = None,
    newer: filters.Newer = None,
    payload: filters.Payload = None,
    metadata: filters.Metadata = None,
    worker: filters.Worker = None,
    error: filters.Error = None,
    everything: Everything = False,
    yes: filters.Yes = False,
    dry_run: filters.DryRun = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Cancel jobs. A queued job is cancelled at once; a running job is cancelled when its worker has stopped it.

    A started job whose task has compensate=True first runs the steps that undo its work.

    With a filter instead of ids, this counts the matching jobs and asks for confirmation. The next run of a schedule
    in the code matches only if --task names it.
    """
    check_text("--reason", reason)
    job_filter = filters.parse_filter(
        kinds=kind,
        queues=queue,
        states=state,
        tenant=tenant,
        older=older,
        newer=newer,
        payload=payload,
        metadata=metadata,
        worker=worker,
        error=error,
    )
    check_selection(ids, filtered=job_filter != filters.Selection() or everything, dry_run=dry_run)
    if ids:
        run_on_store(
            lambda store: _cancel_each(store, ids, children=children, reason=reason, force=force, as_json=as_json),
            dsn=dsn,
            schema=schema,
            ids=ids,
        )
    elif children:
        raise SettingsError("--children works with job ids only, because the count would not include the children.")
    elif force:
        raise SettingsError("--force works with job ids only, because each job may be left with work to undo.")
    else:
        settings = read_settings(dsn=dsn, schema=schema)
        FilterCommand(Action.CANCEL, job_filter, settings, as_json, reason).run(yes=yes, dry_run=dry_run)


def delete(  # noqa: PLR0917 - the options of a command
    ids: Ids = None,
    kind: filters.Kinds = None,
    queue: filters.Queues = None,
    state: filters.States = None,
    tenant: filters.Tenant = None,
    older: filters.Older = None,
    newer: filters.Newer = None,
    payload: filters.Payload = None,
    metadata: filters.Metadata = None,
    worker: filters.Worker = None,
    error: filters.Error = None,
    everything: Everything = False,
    yes: filters.Yes = False,
    dry_run: filters.DryRun = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Delete jobs that are not running, with their tries and logs. This cannot be undone.

    With a filter instead of ids, this counts the matching jobs and asks for confirmation. With --older, queued jobs
    match only if --state names them. The next run of a schedule in the code matches only if --task names it.
    """
    job_filter = filters.parse_filter(
        kinds=kind,
        queues=queue,
        states=state,
        tenant=tenant,
        older=older,
        newer=newer,
        payload=payload,
        metadata=metadata,
        worker=worker,
        error=error,
    )
    check_selection(ids, filtered=job_filter != filters.Selection() or everything, dry_run=dry_run)
    if ids:
        run_on_store(lambda store: _delete_each(store, ids, as_json=as_json), dsn=dsn, schema=schema, ids=ids)
    else:
        settings = read_settings(dsn=dsn, schema=schema)
        FilterCommand(Action.DELETE, job_filter, settings, as_json).run(yes=yes, dry_run=dry_run)


def check_selection(ids: Sequence[str] | None, *, filtered: bool, dry_run: bool) -> None:
    """Raises `SettingsError` unless a command has either ids or a filter."""
    if ids and filtered:
        raise SettingsError("Give either job ids or a filter, not both.")
    if not ids and not filtered:
        raise SettingsError("Missing argument: give job ids, a filter such as --task or --state, or --all.")
    if ids and dry_run:
        raise SettingsError(f"--dry-run counts the jobs that match a filter. To see jobs by id, use {ROTA} jobs show.")


async def _cancel_each(
    store: Store, ids: Sequence[str], *, children: bool, reason: str, force: bool, as_json: bool
) -> None:
    found = [(await find(store, job_id)) for job_id in ids]
    states = await store.cancel([row.id for row in found], children=children, reason=reason, force=force)
    named = {row.id for row in found}
    descendants = {job_id: state for job_id, state in states.items() if job_id not in named}
    if as_json:
        reports = [{"id": str(row.id), "state": states.get(row.id, row.state)} for row in found]
        reports += [{"id": str(job_id), "state": state} for job_id, state in sorted(descendants.items())]
        terminal.print_json(reports)
    else:
        for row in found:
            outcome = await _describe_cancel(store, row, states.get(row.id), force=force)
            terminal.out.print(terminal.plain(f"{row.id} {outcome}"), soft_wrap=True)
        if descendants:
            _print_descendants(Counter(descendants.values()))
    if any(row.id not in states for row in found) and not descendants:
        raise Exit(1)


async def _describe_cancel(store: Store, row: JobRow, state: State | None, *, force: bool) -> str:
    """Describes what the command has done to a job. `state` is its new state, or None if it had ended."""
    if state is None:
        return f"has already ended: {row.state}"
    if state is State.CANCELLED:
        return "is cancelled"
    if state is State.QUEUED:
        return _COMPENSATES
    if not force and any(one.compensation_asked_at for one in await store.show(row.id)):
        return _COMPENSATES
    return f"is running on {row.leased_by}, which was asked to stop it"


def _print_descendants(counts: Counter[State]) -> None:
    line = f"Their children: {counts[State.CANCELLED]} cancelled, {counts[State.LEASED]} running and asked to stop"
    if counts[State.QUEUED]:
        line += f", {counts[State.QUEUED]} asked to compensate"
    terminal.out.print(line)


async def _delete_each(store: Store, ids: Sequence[str], *, as_json: bool) -> None:
    found = [(await find(store, job_id)).id for job_id in ids]
    results = await JobActions(store.database).apply(Action.DELETE, found, actor=Actor(current_actor(), tenant=None))
    if as_json:
        terminal.print_json([{"id": str(result.id), "outcome": result.outcome} for result in results])
    else:
        for result in results:
            words = CHANGES.get(result.outcome) or f"not deleted: {REFUSALS[result.outcome]}"
            terminal.out.print(f"{result.id} was {words}", soft_wrap=True)
    if any(result.outcome not in CHANGES for result in results):
        raise Exit(1)
