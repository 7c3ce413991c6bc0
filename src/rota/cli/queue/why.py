"""`rota jobs why`: prints every blocker that keeps a job from running, and how to remove it."""

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Annotated, Any

from rich.text import Text

from rota.app import App
from rota.cli.options import Dsn, Json, Schema
from rota.cli.parameters import Argument, Option
from rota.cli.queue.job_ids import find
from rota.cli.queue.running import opened_app
from rota.errors import JobNotFound, SettingsError
from rota.formats.text import visible
from rota.io import terminal
from rota.queue.admin.io.inspector import JobInspector
from rota.queue.admin.rejected import with_rejected
from rota.queue.io.store import Store
from rota.queue.job import JobRow, Scope, State
from rota.queue.monitor.explain import Explanation, explain, plain
from rota.queue.monitor.facts import Facts
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.overview import EVERYTHING, KeyHolder
from rota.queue.payloads.codec import check_text
from rota.runners.monitor.executions import with_workspaces
from rota.runners.monitor.io.status import RunnerStatus
from rota.settings import Settings
from rota.slots.client.io.status import JobCall, calls_of, query_servers
lazy from rota.runners.monitor.explain import explain_runner
lazy from rota.slots.client.io.from_settings import options_of

INDENT = 2
KEY_DESCRIPTIONS = {
    Scope.OPEN: "holds the key while it is queued or running: enqueueing with that key returns this job.",
    Scope.QUEUED: "holds the key while it is queued: enqueueing with that key returns this job.",
    Scope.FOREVER: "holds the key forever: enqueueing with that key returns this job.",
}


@dataclass(frozen=True, slots=True)
class _Report:
    """What the command prints about one job.

    Attributes:
        holder: How the job holds the key, if it was found by one.
        row: The job, or None if it holds a key although it has been deleted.
        explanation: Its explanation, or None if it has been deleted.
        calls: Its calls on exec servers.
    """

    holder: KeyHolder | None
    row: JobRow | None = None
    explanation: Explanation | None = None
    calls: Sequence[JobCall] = ()


def why(
    job_id: Annotated[str | None, Argument(help="A job id, or its first digits (8 or more).", metavar="ID")] = None,
    key: Annotated[
        str | None, Option("--key", help="Explain the job that holds this uniqueness key.", metavar="KEY")
    ] = None,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Explain why a job is not running and how to unblock it, or how it is running or has ended.

    With --key, this finds the job that makes an enqueue with that key a duplicate.
    """
    if (job_id is None) == (key is None):
        raise SettingsError("Give a job id, or a key as --key KEY.")
    check_text("--key", key)

    async def run() -> None:
        ids = [] if job_id is None else [job_id]
        async with opened_app(dsn=dsn, schema=schema, ids=ids) as program:
            reports = await _read_reports(program, job_id, key)
        if not as_json:
            for number, report in enumerate(reports):
                if number:
                    terminal.out.print()
                _show(report)
        elif key is None:
            terminal.print_json(_as_json(reports[0]))
        else:
            terminal.print_json([_as_json(report) for report in reports])

    asyncio.run(run())


async def _read_reports(program: App, job_id: str | None, key: str | None) -> list[_Report]:
    """Explains the job with this ID, or else every job that holds the key."""
    database = await program._database()
    queries = MonitorQueries(database)
    store = Store(database)
    found: list[tuple[KeyHolder | None, JobRow | None]]
    if job_id is not None:
        found = [(None, await find(store, job_id))]
    else:
        found = [(holder, await _row(store, holder)) for holder in await queries.key_holders(key or "")]
        if not found:
            raise JobNotFound(f"No job holds the key {key!r}: enqueueing with it adds a new job.")
    runner_status = RunnerStatus(database, program.settings)
    inspector = JobInspector(database, EVERYTHING, payloads=True)
    reports = []
    for holder, row in found:
        if row is None:
            reports.append(_Report(holder))
            continue
        explanation, facts = await _explained(row, queries, runner_status)
        explanation = with_rejected(explanation, row, await inspector.rejected(row))
        calls = await _calls(facts, program.settings)
        reports.append(_Report(holder, row, explanation, calls))
    return reports


async def _explained(
    row: JobRow, queries: MonitorQueries, runner_status: RunnerStatus
) -> tuple[Explanation, Facts | None]:
    """Explains a job. If it needs a runner, the gateways are queried too."""
    if row.place != "worker":
        # A job may have been enqueued for a runner directly, without a gateway.
        with contextlib.suppress(JobNotFound):
            return explain_runner(row, *await runner_status.facts(row.id)), None
    facts = await queries.facts(row)
    explanation = with_workspaces(explain(facts), row, await runner_status.execution_jobs(str(row.id)))
    return await runner_status.with_wait(explanation, row), facts


async def _calls(facts: Facts | None, settings: Settings) -> list[JobCall]:
    """Queries the exec servers for a running job's calls, unless its worker has already reported them."""
    if facts is None or facts.job.state is not State.LEASED or settings.exec_addresses is None:
        return []
    if facts.calls and all(call.runs or call.place is not None for call in facts.calls):
        return []
    row = facts.job
    options = options_of(settings)
    return calls_of(str(row.id), await query_servers(options.addresses, token=options.token, tls=options.tls))


async def _row(store: Store, holder: KeyHolder) -> JobRow | None:
    rows = await store.show(holder.id)
    return rows[0] if rows else None


def _as_json(report: _Report) -> dict[str, Any]:
    values: dict[str, Any] = {}
    row = report.row
    if report.holder is not None:
        values |= {"id": str(report.holder.id), "scope": report.holder.scope, "exists": row is not None}
    if row is not None and report.explanation is not None:
        values |= {"id": str(row.id), "kind": row.kind, "state": row.state, **plain(report.explanation)}
    if report.calls:
        values["calls"] = [asdict(call) for call in report.calls]
    return values


def _show(report: _Report) -> None:
    holder = report.holder
    row = report.row
    explanation = report.explanation
    if row is None or explanation is None:
        assert holder is not None, "a job requested by ID has a row"
        _print_paragraph(
            f"Job {holder.id} {KEY_DESCRIPTIONS[holder.scope]} The job itself has ended and was deleted.", indent=0
        )
        return
    kind = terminal.plain(row.kind)
    kind.stylize("bold")
    head = Text.assemble(kind, f"  {row.id}  ", terminal.plain(explanation.headline))
    terminal.out.print(head, soft_wrap=True)
    if holder is not None:
        _print_paragraph(f"It {KEY_DESCRIPTIONS[holder.scope]}")
    for blocker in explanation.gates:
        terminal.out.print()
        _print_paragraph(blocker.words)
        for detail in blocker.details:
            _print_paragraph(detail, indent=2 * INDENT)
        if blocker.opens is not None:
            _print_paragraph(f"→ {blocker.opens}")
    if explanation.line is not None:
        terminal.out.print()
        _print_paragraph(explanation.line)
    for call in report.calls:
        _print_paragraph(call.words)


def _print_paragraph(words: str, *, indent: int = INDENT) -> None:
    """Prints a paragraph with a hanging indent, and keeps the spaces that align columns."""
    terminal.print_hanging(Text(), Text(visible(words)), indent=indent)
