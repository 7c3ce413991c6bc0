"""`rota top`: a live terminal view of running and queued jobs, throughput and workers."""

import asyncio
import contextlib
import sys
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Annotated

from click.exceptions import Exit
from rich.console import Group
from rich.text import Text

from rota.app import App
from rota.cli.options import Dsn, Json, Schema, duration_option, read_settings
from rota.cli.parameters import Option
from rota.errors import DatabaseAway
from rota.formats.durations import measured
from rota.formats.text import visible
from rota.io import terminal
from rota.queue.io.overrides import read_overrides
from rota.queue.io.store import Store
from rota.queue.monitor.health import has_findings
from rota.queue.monitor.io.backlogs import read_backlogs
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.silent_workers import read_silent
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.limit_health import examine_limits
from rota.queue.monitor.queues import QueueSummary
from rota.queue.monitor.silent_workers import examine_silent
from rota.queue.monitor.summary import RATE_S, KindSummary, ServerSummary, Summary, summarize
lazy from rota.io.full_screen import FullScreen

NAME_MIN = 12
"""The minimum width of the column of kind or worker names."""
ROLE_MAX = 20
GAP = 2
KIND_COLUMNS = ("task", "running", "due", "retrying", "oldest", "done/min", "failed/min", "scheduled", "suspended")
QUEUE_COLUMNS = ("queue", "running", "due", "for key", "oldest", "done/min", "workers", "failed/min", "later")
WORKER_COLUMNS = ("worker", "queues", "tasks", "running", "seen")
FRAME_LINES = 6
"""The screen lines that are not table rows: the title, headings and gaps."""


def top(
    every: Annotated[
        float, duration_option("--every", low=0.5, high=3600, help="Time between refreshes: seconds, or 500ms, 1m.")
    ] = 2.0,
    once: Annotated[bool, Option("--once", help="Print the view once and exit.")] = False,
    as_json: Json = False,
    dsn: Dsn = None,
    schema: Schema = None,
) -> None:
    """Show a live view of the tasks, the queues and the workers. Press q or Ctrl-C to quit.

    Under running, 2/10 means that 2 jobs are running, and that at most 10 can run at once. A worker's row is from
    its last report, whose age is under seen.

    With --json, or when the output is not a terminal, the view is printed once.
    """

    async def run() -> None:
        async with App(settings=read_settings(dsn=dsn, schema=schema)) as program:
            queries = MonitorQueries(await program._database())
            if as_json:
                summary = await read_summary(queries)
                terminal.print_json(summary.plain())
            elif once or not sys.stdout.isatty():
                summary = await read_summary(queries)
                terminal.out.print(screen(summary, database=program.target.shown, width=terminal.out.width))
            else:
                view = FullScreen(terminal.out)
                status = await view.run(partial(_update, view, queries, program.target.shown, every))
                raise Exit(status)

    # Ctrl-C is a normal way to quit.
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(run())


async def read_summary(queries: MonitorQueries) -> Summary:
    """Queries the job counts and the live workers."""
    counts = await queries.counts(ended=False)
    ended = await queries.ended(within_s=RATE_S)
    store = Store(queries.database)
    now = await store.clock()
    registered, servers = await store.servers(), []
    for server in registered:
        if not server.live:
            continue
        seen_ago_s = (now - server.seen_at).total_seconds()
        servers.append(
            ServerSummary(
                server.holder,
                server.role,
                server.kinds,
                server.running,
                server.draining,
                seen_ago_s,
                server.facts,
                server.chunk_sizes,
            )
        )
    page = await queries.queues()
    backlogs = await read_backlogs(queries.database, counts, registered, await read_overrides(queries.database))
    checks = examine_silent(await read_silent(queries.database, registered), registered) + examine_limits(backlogs)
    summary = replace(summarize(counts, ended, servers), queues=page.queues, checks=checks)
    if not any(row.later for row in summary.kinds):
        return summary
    return replace(summary, waits=await WaitQueries(queries.database).counts())


async def _update(view: FullScreen, queries: MonitorQueries, database: str, every_s: float) -> None:
    while True:
        try:
            view.show(partial(_fitted, await read_summary(queries), database))
        except DatabaseAway as error:
            view.show(partial(Text, visible(f"{error} Trying again."), style="bold red"))
        await asyncio.sleep(every_s)


def _fitted(now: Summary, database: str) -> Group:
    return screen(now, database=database, width=terminal.out.width, lines=terminal.out.height)


def screen(now: Summary, *, database: str, width: int, lines: int | None = None) -> Group:
    """Renders the view.

    Args:
        now: The data to show.
        database: The database's address, without credentials.
        width: The terminal's width. Names are truncated to fit; numbers never are.
        lines: The terminal's height, if the view must fit it. The number of omitted kinds is shown.
    """
    title = Text.assemble(("rota top", "bold"), f"  {database}  {datetime.now(UTC):%H:%M:%S} UTC")
    longest_first = sorted(now.queues, key=lambda row: row.due + row.waiting_for_key, reverse=True)
    shown = replace(now, queues=longest_first)
    if lines is not None:
        title.append("  q quits")
        shown = _first_rows(shown, lines)
    parts = [
        _truncated(title, width),
        _truncated(Text(_totals(now) + _left_out(now, shown)), width),
        _truncated(_notice(now), width),
        *_table(KIND_COLUMNS, map(_kind_row, shown.kinds), width=width),
        Text(),
    ]
    if shown.queues:
        parts += _table(QUEUE_COLUMNS, map(_queue_row, shown.queues), width=width)
        parts.append(Text())
    parts += _table(WORKER_COLUMNS, map(_worker_row, shown.servers), width=width)
    return Group(*parts)


def _first_rows(now: Summary, lines: int) -> Summary:
    """Keeps the rows that fit the screen: a fifth for queues, a third of the rest for workers, and then the tasks."""
    room = max(2, lines - FRAME_LINES)
    queues = now.queues[: room // 5]
    if queues:
        room -= len(queues) + 2  # Their table also has a heading and a gap.
    servers = now.servers[: max(1, room // 3)]
    kinds = now.kinds[: room - len(servers)]
    return replace(now, queues=queues, servers=servers, kinds=kinds)


def _totals(now: Summary) -> str:
    prefetched = sum(row.prefetched for row in now.kinds)
    retrying = sum(row.retrying for row in now.kinds)
    waiting_for_key = sum(row.waiting_for_key for row in now.kinds)
    parts = [f"{now.running - prefetched:,} running"]
    if prefetched:
        parts.append(f"{prefetched:,} prefetched")
    if now.as_of is None:
        parts.append(f"{now.due:,} due")
    else:
        parts.append(f"{now.due:,} due as of {now.as_of:%H:%M:%S}")
    if retrying:
        parts.append(f"{retrying:,} retrying")
    if waiting_for_key:
        parts.append(f"{waiting_for_key:,} waiting for a key")
    parts.append(_plural(len(now.servers), "worker"))
    return ", ".join(parts)


def _left_out(now: Summary, shown: Summary) -> str:
    kinds = len(now.kinds) - len(shown.kinds)
    queues = len(now.queues) - len(shown.queues)
    text = ""
    if kinds:
        text += f"; {kinds} more tasks"
    if queues:
        text += f"; {_plural(queues, 'more queue')}"
    return text


def _notice(now: Summary) -> Text:
    """Returns the most important reason why jobs do not start, which may be empty."""
    orphans = ", ".join(row.kind for row in now.kinds if row.due and not row.taken)
    if orphans:
        return Text(f"no worker runs: {terminal.plain(orphans)}", style="bold red")
    for check in now.checks:
        if has_findings([check]):
            return Text(visible(check.words), style="yellow")
    due = {row.kind: row.due for row in now.kinds if row.due}
    with_due_jobs = [row for row in now.servers if row.facts.sharing(due) and not row.draining]
    full = sum(row.concurrency_used >= row.facts.concurrency for row in with_due_jobs)
    if full:
        return Text(f"all shared slots are in use on {full:,} of {_plural(len(now.servers), 'worker')}", style="yellow")
    if now.waits.jobs:
        return Text(f"jobs are waiting: {now.waits}", style="dim")
    return Text()


def _kind_row(row: KindSummary) -> Sequence[Text]:
    running = Text(f"{row.started:,}")
    if row.room:
        running.append(f"/{row.room:,}")
    if row.overdue or (row.due and not row.taken):
        running.stylize("bold red")
    oldest = "" if row.oldest_due_s is None else measured(row.oldest_due_s)
    scheduled = row.later - row.retrying - row.suspended - row.waiting_for_key
    return (
        terminal.plain(row.kind),
        running,
        _count(row.due),
        _count(row.retrying, style="yellow"),
        Text(oldest),
        _count(row.done),
        _count(row.failed, style="bold red"),
        _count(scheduled),
        _count(row.suspended),
    )


def _queue_row(row: QueueSummary) -> Sequence[Text]:
    running = _count(row.started)
    if row.paused:
        running = Text("paused", style="yellow")
        if row.started:
            running.append(f", {row.started:,}")
    oldest = measured(row.oldest_wait_s) if row.oldest_wait_s else ""
    workers_style = "bold red" if row.lacks_worker else ""
    return (
        terminal.plain(row.queue),
        running,
        _count(row.due),
        _count(row.waiting_for_key),
        Text(oldest),
        _count(row.done),
        Text(f"{row.workers:,}", style=workers_style),
        _count(row.failed, style="bold red"),
        _count(row.later),
    )


def _worker_row(row: ServerSummary) -> Sequence[Text]:
    running = f"{sum(row.running.values()):,}/{row.capacity:,}"
    role = Text("stopping") if row.draining else terminal.plain(row.role)
    role.truncate(ROLE_MAX, overflow="ellipsis")
    return terminal.plain(row.holder), role, Text(f"{len(row.kinds)}"), Text(running), Text(measured(row.seen_ago_s))


def _table(names: Sequence[str], rows: Iterable[Sequence[Text]], *, width: int) -> list[Text]:
    """Lays out rows that consist of a name and numbers.

    In a narrow terminal the name is truncated first, and then the last columns are dropped. A number is never
    truncated, because it would read as a different number.
    """
    cells = [[Text(name, style="bold") for name in names], *rows]
    widths = [max(row[column].cell_len for row in cells) for column in range(len(names))]

    def room_for_name() -> int:
        return width - sum(GAP + size for size in widths[1:])

    while len(widths) > 2 and room_for_name() < NAME_MIN:
        widths.pop()
    widths[0] = min(widths[0], max(NAME_MIN, room_for_name()))
    lines = []
    for name, *numbers in cells:
        row = name.copy()
        row.truncate(widths[0], overflow="ellipsis", pad=True)
        for number, size in zip(numbers, widths[1:], strict=False):
            row.append(" " * (GAP + size - number.cell_len))
            row.append_text(number)
        lines.append(_truncated(row, width))
    return lines


def _truncated(text: Text, width: int) -> Text:
    text.truncate(width, overflow="ellipsis")
    text.no_wrap = True
    return text


def _count(count: int, *, style: str = "") -> Text:
    if not count:
        return Text("·", style="dim")
    return Text(f"{count:,}", style=style)


def _plural(count: int, noun: str) -> str:
    if count != 1:
        noun += "s"
    return f"{count:,} {noun}"
