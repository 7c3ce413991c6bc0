"""`rota jobs`: lists, shows and retries jobs."""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Annotated, Any
from uuid import UUID

from rich.text import Text

from rota.cli.commands import DashedArgumentsCommand, Group
from rota.cli.options import Dsn, Json, Schema, read_settings
from rota.cli.parameters import Argument, Option
from rota.cli.queue import moving, signals, streams
from rota.errors import SettingsError
from rota.formats.durations import measured
from rota.formats.text import visible
from rota.io import terminal
from rota.model.ids import JobId
from rota.model.stored_options import labelled
from rota.queue.arguments.metadata import metadata_json, metadata_of, trace_context_of
from rota.queue.payloads.codec import readable
lazy from rota.cli.messages import warn
lazy from rota.cli.queue import filters, history, job_ids, retries, timeline
lazy from rota.cli.queue.job_ids import find
lazy from rota.cli.queue.names import warn_about_unknown_kinds
lazy from rota.cli.queue.running import run_on_store
lazy from rota.queue.admin.actions import Action
lazy from rota.queue.admin.hidden_fields import HiddenFields
lazy from rota.queue.admin.io.inspector import JobInspector
lazy from rota.queue.history.retry_plan import StepChoice
lazy from rota.queue.io.store import Store
lazy from rota.queue.job import JobRow, State
lazy from rota.queue.monitor.conditions import limit_of
lazy from rota.queue.monitor.io.listing import list_page
lazy from rota.queue.monitor.io.waits import WaitQueries
lazy from rota.queue.monitor.overview import EVERYTHING
lazy from rota.queue.monitor.search import SearchPage
lazy from rota.queue.monitor.substates import Substate
lazy from rota.queue.monitor.waits import Waiting, awaited_key, describe_waits, due_at, is_deferred

app = Group(help="Add, list, inspect, retry, cancel and delete jobs.")
Ids = Annotated[list[str], Argument(help="Job ids, or their first digits (8 or more).", metavar="ID…")]


@app.command("list")
def list_jobs(  # noqa: PLR0917 - the options of a command
    kind: filters.ListedKinds = None,
    queue: filters.ListedQueues = None,
    state: filters.States = None,
    tenant: filters.ListedTenant = None,
    older: filters.Older = None,
    newer: filters.Newer = None,
    payload: filters.Payload = None,
    metadata: filters.Metadata = None,
    worker: filters.ListedWorker = None,
    error: filters.ListedError = None,
    scan: Annotated[
        int,
        Option(
            "--scan",
            min=1,
            help="With --payload, --metadata, --worker, --queue or --error: stop after this many jobs.",
            metavar="N",
        ),
    ] = 50_000,
    limit: Annotated[int, Option("--limit", min=1, max=10_000, help="The page size.", metavar="N")] = 20,
    cursor: Annotated[
        str | None,
        Option("--cursor", help="Show the next page, starting after this job.", metavar="ID"),
    ] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """List jobs, newest first."""
    wanted = filters.parse_filter(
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
    # The job is not looked up, so paging continues even if it has been deleted.
    below = None if cursor is None else job_ids.id_range(cursor)[0]

    async def work(store: Store) -> None:
        page = await list_page(
            store,
            (await wanted.with_all_kinds(store.database)).jobs,
            wanted.payload,
            metadata=wanted.metadata,
            substates=wanted.substates,
            worker=worker,
            queues=wanted.queues,
            error=wanted.error,
            signatures=wanted.signatures,
            limit=limit,
            below=below,
            examined_max=scan,
        )
        rows = page.jobs
        listed = {row.kind for row in rows}
        unlisted = [name for name in kind or () if name not in listed]
        await warn_about_unknown_kinds(store.database, unlisted, as_json=as_json)
        queries = WaitQueries(store.database)
        waits = await queries.waits(rows)
        substates = await queries.substates(rows)
        if as_json:
            report: dict[str, Any] = {
                "jobs": [_as_json(row, waits.get(row.id, ()), substates.get(row.id), whole=False) for row in rows],
                "next": _id_text(page.next),
            }
            is_bounded_by_scan = any((payload, metadata, worker, queue, error))
            if is_bounded_by_scan:
                report.update(examined=page.examined, partial=page.partial)
            terminal.print_json(report)
            return
        if rows:
            await _print_list(store, rows, waits, substates)
        elif not page.partial:
            is_filtered = wanted != filters.Selection() or cursor
            message = "No matching jobs." if is_filtered else "No jobs yet."
            terminal.out.print(message)
        _print_how_to_continue(page)

    run_on_store(work, dsn=dsn, schema=schema)


async def _print_list(
    store: Store, rows: list[JobRow], waits: Mapping[JobId, Sequence[Waiting]], substates: Mapping[JobId, Substate]
) -> None:
    ids = await job_ids.for_list(store.database, [row.id for row in rows])
    table = []
    for row in rows:
        state = terminal.state(substates.get(row.id, row.state))
        tries = f"{row.tries}/{row.max_tries or '–'}"
        added = terminal.between(row.created_at, row.now)
        details = _details(row, waits.get(row.id, ()))
        table.append((ids[row.id], row.kind, state, tries, added, details))
    terminal.print_table(("id", "task", "state", "tries", "added", "details"), table, right=("tries",), whole=("id",))


def _print_how_to_continue(page: SearchPage) -> None:
    if page.partial:
        outcome = "Searched" if page.jobs else "No match in"
        searched = f"{outcome} {page.examined:,} jobs"
        if page.reached:
            searched += f", back to {page.reached:%Y-%m-%d %H:%M:%S} UTC"
        terminal.out.print(f"{searched}. To search further, raise --scan or add: --cursor {page.next}", soft_wrap=True)
    elif page.next is not None:
        terminal.out.print(f"More: --cursor {page.next}", style="dim", soft_wrap=True)


@app.command(short_help="Show jobs in full, with their steps, tries and logs.")
def show(  # noqa: PLR0917 - the options of a command
    ids: Ids,
    logs: Annotated[bool, Option("--logs", help="Also show what the task logged.")] = False,
    everything: Annotated[bool, Option("--all", help="List all steps and related jobs, as --json does.")] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Show jobs in full, with their steps and their related jobs.

    Tries (attempts) are listed for every job that did not succeed on its first run.
    """

    async def work(store: Store) -> None:
        rows = [await find(store, job_id) for job_id in ids]
        tries = await store.tries({row.id for row in rows})
        records = await store.logs({row.id for row in rows}) if logs else None
        inspector = JobInspector(store.database, EVERYTHING, payloads=True)
        waits = await inspector.waits(rows)
        substates = await inspector.substates(rows)
        reports = []
        for number, row in enumerate(rows):
            steps, related = await timeline.read(inspector, row, everything=everything or as_json, as_json=as_json)
            tail = await inspector.stream(row)
            if as_json:
                values = _as_json(row, waits.get(row.id, ()), substates.get(row.id), whole=True)
                report = history.plain(values, row, tries, records)
                reports.append(report | timeline.as_json(steps, related) | streams.size_as_json(tail))
                continue
            if number:
                terminal.out.print()
            _print_job(
                row, waits.get(row.id, ()), database=store.database.target.name, chunk=await inspector.chunk(row)
            )
            timeline.print_steps(row, steps)
            timeline.print_related(row, related)
            streams.print_tail(tail)
            history.print_tries(row, tries)
            if records is not None:
                history.print_log(row, records)
        if as_json:
            terminal.print_json(reports)
        if not await WaitQueries(store.database).allowed():
            schema_name = store.database.target.schema
            warn(
                "Steps and related jobs are not shown, because this database role cannot read them. "
                f"Grant it SELECT on {schema_name}.steps and {schema_name}.dependencies.",
                as_json=as_json,
            )

    run_on_store(work, dsn=dsn, schema=schema, ids=ids)


@app.command(short_help="Run failed or cancelled jobs again.")
def retry(  # noqa: PLR0917 - the options of a command
    ids: Annotated[
        list[str] | None, Argument(help="Job ids, or their first digits (8 or more).", metavar="ID…")
    ] = None,
    failed: Annotated[bool, Option("--failed", help="Retry all failed jobs instead of given ids.")] = False,
    error_group: Annotated[
        str | None,
        Option("--error-group", help="Retry the failed jobs of a group that rota errors lists.", metavar="GROUP"),
    ] = None,
    state: filters.States = None,
    kind: filters.Kinds = None,
    queue: filters.Queues = None,
    tenant: filters.Tenant = None,
    payload: filters.Payload = None,
    metadata: filters.Metadata = None,
    worker: filters.Worker = None,
    error: filters.Error = None,
    message: filters.Message = None,
    since: Annotated[
        str | None,
        Option("--since", help="Only jobs that ended within 90s, 15m, 2h, 3d.", metavar="AGE"),
    ] = None,
    yes: filters.Yes = False,
    dry_run: Annotated[bool, Option("--dry-run", help="Only show the plan.")] = False,
    from_step: Annotated[
        str | None, Option("--from-step", help="Run this step and all later ones again.", metavar="NAME")
    ] = None,
    restart: Annotated[bool, Option("--restart", help="Run all steps again.")] = False,
    keep_steps: Annotated[
        bool, Option("--keep-steps", help="Continue even if steps have run after the failure.")
    ] = False,
    keep_signals: retries.KeepSignals = False,
    dependents: Annotated[
        bool, Option("--dependents", help="Also retry cancelled dependents and failed parents.")
    ] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Run failed or cancelled jobs again, with their tries reset to 0. A job scheduled for later becomes due at once.

    A job with steps continues: its finished steps do not run again, unless --from-step or --restart clears them. If
    steps have run after its failure, such as a refund, it needs one of those options or --keep-steps. Steps that are
    cleared lose their progress, and their signals unless you add --keep-signals.

    With --failed, --error-group or --state, this counts the matching jobs and asks for confirmation. It skips a job
    that has a newer version with the same replace or debounce key. A job whose failure has enqueued another job, which
    may have undone its work, needs one of the options above. Give the ID of such a job to retry it anyway.
    """
    fingerprint = filters.parse_error_group(error_group)
    if fingerprint is not None and not state:
        failed = True
    has_filter = any((failed, state, kind, queue, tenant, payload, metadata, worker, error, message, since is not None))
    if has_filter == bool(ids):
        raise SettingsError("Give either job ids or --failed, which a filter such as --task can narrow down.")
    if has_filter and failed == bool(state):
        raise SettingsError("A filter needs the state of the jobs: add --failed or --state, but not both.")
    choice = retries.checked_choice(StepChoice(from_step, restart, keep_steps, keep_signals))
    if has_filter:
        wanted = filters.parse_filter(
            kinds=kind,
            queues=queue,
            states=state or ["failed"],
            tenant=tenant,
            older=None,
            newer=None,
            payload=payload,
            metadata=metadata,
            worker=worker,
            error=error,
        )
        recent = dataclasses.replace(wanted.jobs, newer_s=filters.parse_age(since, "--since"))
        wanted = dataclasses.replace(wanted, jobs=recent, fingerprint=fingerprint, message=message)
        settings = read_settings(dsn=dsn, schema=schema)
        command = retries.RetryFailed if failed else retries.RetryMatching
        matching = command(Action.RETRY, wanted, settings, as_json, choice=choice, with_dependents=dependents)
        matching.run(yes=yes, dry_run=dry_run)
        return

    async def work(store: Store) -> None:
        found = [(await find(store, job_id)).id for job_id in ids or ()]
        await retries.retry_each(store, found, choice, with_dependents=dependents, dry_run=dry_run, as_json=as_json)

    run_on_store(work, dsn=dsn, schema=schema, ids=ids or ())


app.command(short_help="Send a signal to a job.", cls=DashedArgumentsCommand)(signals.signal)
app.command(short_help="Send a message to a job.", cls=DashedArgumentsCommand)(signals.send)
app.command(short_help="Print what a job emits, until it ends.")(streams.stream)
app.command(short_help="Change the queue, priority or start time of queued jobs.")(moving.move)


def _details(row: JobRow, waits: Sequence[Waiting]) -> Text:
    """Returns the most useful detail about a job in its state, for the last column of a list."""
    if row.state is State.LEASED:
        progress = history.progress(row.progress, facts=False)
        reported = terminal.between(row.heartbeat_at, row.now)
        running = f"on {row.leased_by}, last progress {reported}"
        if progress:
            running = f"{progress}, {running}"
        return terminal.plain(running)
    waiting = _waiting_for(row, waits)
    if waiting is not None:
        errors = [wait.error for wait in waits if wait.error is not None]
        if errors:
            waiting += f"; {errors[0]}"
        return terminal.plain(f"waiting for {waiting}")
    if is_deferred(row):
        due = f"due {terminal.between(row.run_after, row.now)}"
        if row.last_error is not None:
            due += f"; {row.last_error}"
        return terminal.plain(due)
    if row.state is State.DONE and row.finished_at is not None and row.started_at is not None:
        return terminal.plain(f"took {measured((row.finished_at - row.started_at).total_seconds())}")
    return terminal.plain(row.last_error)


def _waiting_for(row: JobRow, waits: Sequence[Waiting]) -> str | None:
    key = awaited_key(row)
    if key:
        return key
    if waits or (is_deferred(row) and due_at(row) is None):
        return describe_waits(waits, row.now)
    return None


def _print_job(row: JobRow, waits: Sequence[Waiting], *, database: str | None, chunk: str | None) -> None:
    # A fact whose value is None is not printed.
    expires_at = None if row.started_at else row.expires_at
    due = due_at(row) if row.state is State.QUEUED else None
    epoch = str(row.lease_epoch) if row.lease_epoch else None
    key = f"{row.dedupe_key} ({row.dedupe_scope})" if row.dedupe_key else None
    payload = row.payload
    if payload:
        payload = HiddenFields().mask(payload)
    terminal.out.print(Text(str(row.id), style="bold"), soft_wrap=True)
    terminal.print_facts(
        [
            ("task", row.kind),
            ("state", terminal.state(row.state)),
            ("waiting for", _waiting_for(row, waits)),
            ("database", database),
            ("tenant", row.tenant),
            ("priority", str(row.priority)),
            ("tries", f"{row.tries} of {row.max_tries or 'the default of its task'}"),
            *labelled(row),
            ("key limit", limit_of(row)),
            ("expires", _time(expires_at, row)),
            ("added", _time(row.created_at, row)),
            ("due", _time(due, row)),
            ("started", _time(row.started_at, row)),
            ("ended", _time(row.finished_at, row)),
            ("parent", _id_text(row.parent_id)),
            ("batch", _id_text(row.batch_id)),
            ("chunk", chunk),
            ("worker", row.leased_by),
            ("lease until", _time(row.lease_until, row)),
            ("epoch", epoch),
            ("last progress", _time(row.heartbeat_at, row)),
            ("cancel requested", _time(row.cancel_asked_at, row)),
            ("compensating since", _time(row.compensation_asked_at, row)),
            ("key", key),
            ("error", row.last_error),
            ("progress", history.progress(row.progress)),
            ("payload", _json_text(payload)),
            ("metadata", _json_text(metadata_json(row.trace))),
            ("result", _json_text(row.result)),
        ]
    )


def _json_text(stored: str | None) -> Text | None:
    """Formats stored JSON for the terminal. Unlike `terminal.plain`, this keeps the spaces inside strings."""
    if stored is None:
        return None
    return Text(visible(stored))


def _time(when: Any, row: JobRow) -> str | None:
    if when is None:
        return None
    return f"{when:%Y-%m-%d %H:%M:%S} UTC ({terminal.between(when, row.now)})"


def _id_text(value: UUID | None) -> str | None:
    return None if value is None else str(value)


def _as_json(row: JobRow, waits: Sequence[Waiting], substate: Substate | None, *, whole: bool) -> dict[str, Any]:
    """Returns a job as JSON values. Without `whole`, its payload, result and metadata are left out, as in a list."""
    values = {name: value for name, value in dataclasses.asdict(row).items() if not name.startswith("_")}
    values.update(run_after=due_at(row), waiting_for=timeline.plain(waits), substate=substate)
    for name in ("progress", "payload", "result"):
        if values[name] is not None:
            values[name] = readable(values[name], exact=True)
    if whole:
        values.update(trace=trace_context_of(row.trace), metadata=metadata_of(row.trace))
    else:
        for name in ("payload", "result", "trace", "execution_id"):
            del values[name]
    for name, value in values.items():
        if hasattr(value, "isoformat"):
            values[name] = value.isoformat()
    for name in ("id", "parent_id", "batch_id"):
        values[name] = _id_text(values[name])
    return values
