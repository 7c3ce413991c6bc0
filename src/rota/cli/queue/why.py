"""`rota jobs why`: prints every blocker that keeps a job from running, and how to remove it."""

import asyncio
import contextlib
from dataclasses import asdict
from typing import Annotated, Any

import typer
from rich.text import Text

from rota.cli.options import Dsn, Json, Schema
from rota.cli.queue.job_ids import find
from rota.cli.queue.running import opened_app
from rota.errors import JobNotFound, SettingsError
from rota.formats.text import visible
from rota.io import terminal
from rota.queue.io.store import Store
from rota.queue.job import JobRow, Scope, State
from rota.queue.monitor.explain import Explanation, explain, plain
from rota.queue.monitor.facts import Facts
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.overview import KeyHolder
from rota.queue.payloads.codec import check_text
from rota.runners.monitor.executions import with_workspaces
from rota.runners.monitor.explain import explain_runner
from rota.runners.monitor.io.status import RunnerStatus
from rota.settings import Settings
from rota.slots.client.io.from_settings import options_of
from rota.slots.client.io.status import JobCall, calls_of, query_servers

INDENT = 2
KEY_DESCRIPTIONS = {
    Scope.OPEN: "holds the key while it is queued or running: enqueueing with that key returns this job.",
    Scope.QUEUED: "holds the key while it is queued: enqueueing with that key returns this job.",
    Scope.FOREVER: "holds the key forever: enqueueing with that key returns this job.",
}


def why(
    job_id: Annotated[
        str | None, typer.Argument(help="A job id, or its first digits (8 or more).", metavar="ID")
    ] = None,
    key: Annotated[
        str | None, typer.Option("--key", help="Explain the job that holds this uniqueness key.", metavar="KEY")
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
        async with opened_app(dsn=dsn, schema=schema, ids=() if job_id is None else [job_id]) as program:
            database = await program.database()
            queries, store = MonitorQueries(database), Store(database)
            if job_id is not None:
                found: list[tuple[KeyHolder | None, JobRow | None]] = [(None, await find(store, job_id))]
            else:
                found = [(one, await _row(store, one)) for one in await queries.key_holders(key or "")]
                if not found:
                    raise JobNotFound(f"No job holds the key {key!r}: enqueueing with it adds a new job.")
            runner_status = RunnerStatus(database, program.settings)
            explained = [
                (None, None) if row is None else await _explained(row, queries, runner_status) for _, row in found
            ]
            report = [(*one, explanation) for one, (explanation, _) in zip(found, explained, strict=True)]
            calls = [await _calls(facts, program.settings) for _, facts in explained]
        if as_json:
            reports = [
                _as_json(*entry) | _calls_as_json(job_calls) for entry, job_calls in zip(report, calls, strict=True)
            ]
            terminal.print_json(reports if key is not None else reports[0])
            return
        for number, entry in enumerate(report):
            if number:
                terminal.out.print()
            _show(*entry)
            for call in calls[number]:
                _print_paragraph(call.words)

    asyncio.run(run())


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


def _calls_as_json(calls: list[JobCall]) -> dict[str, Any]:
    return {"calls": [asdict(call) for call in calls]} if calls else {}


async def _row(store: Store, holder: KeyHolder) -> JobRow | None:
    rows = await store.show(holder.id)
    return rows[0] if rows else None


def _as_json(holder: KeyHolder | None, row: JobRow | None, explanation: Explanation | None) -> dict[str, Any]:
    report: dict[str, Any] = {}
    if holder is not None:
        report |= {"id": str(holder.id), "scope": holder.scope, "exists": row is not None}
    if row is not None and explanation is not None:
        report |= {"id": str(row.id), "kind": row.kind, "state": row.state, **plain(explanation)}
    return report


def _show(holder: KeyHolder | None, row: JobRow | None, explanation: Explanation | None) -> None:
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


def _print_paragraph(words: str, *, indent: int = INDENT) -> None:
    """Prints a paragraph with a hanging indent, and keeps the spaces that align columns."""
    terminal.print_hanging(Text(), Text(visible(words)), indent=indent)
