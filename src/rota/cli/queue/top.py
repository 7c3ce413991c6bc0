"""`rota top`: a live terminal view of running and queued jobs, throughput and workers."""

import asyncio
import contextlib
import sys
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Annotated

import typer
from rich.console import Group
from rich.text import Text

from rota.app import App
from rota.cli.options import Dsn, Json, Schema, duration_option, read_settings
from rota.errors import DatabaseAway
from rota.formats.durations import measured
from rota.formats.text import visible
from rota.io import terminal
from rota.io.full_screen import FullScreen
from rota.queue.io.store import Store
from rota.queue.monitor.io.queries import MonitorQueries
from rota.queue.monitor.io.waits import WaitQueries
from rota.queue.monitor.queues import QueueSummary
from rota.queue.monitor.summary import RATE_S, KindSummary, ServerSummary, Summary, summarize

NAME_MIN = 12
"""The minimum width of the column of kind or worker names."""
ROLE_MAX = 20
GAP = 2
QUEUE_COLUMNS = ("queue", "running", "due", "for key", "oldest", "done/min", "workers", "failed/min", "later")
FRAME_LINES = 6
"""The screen lines that are not table rows: the title, headings and gaps."""


def top(
    every: Annotated[
        float, duration_option("--every", low=0.5, high=3600, help="Time between refreshes: seconds, or 500ms, 1m.")
    ] = 2.0,
    once: Annotated[bool, typer.Option("--once", help="Print the view once and exit.")] = False,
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
            queries = MonitorQueries(await program.database())
            if as_json:
                terminal.print_json((await read_summary(queries)).plain())
            elif once or not sys.stdout.isatty():
                terminal.out.print(
                    screen(await read_summary(queries), database=program.target.shown, width=terminal.out.width)
                )
            else:
                view = FullScreen(terminal.out)
                raise typer.Exit(await view.run(partial(_update, view, queries, program.target.shown, every)))

    # Ctrl-C is a normal way to quit.
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(run())


async def read_summary(queries: MonitorQueries) -> Summary:
    """Queries the job counts and the live workers."""
    counts, ended = await queries.counts(ended=False), await queries.ended(within_s=RATE_S)
    store = Store(queries.database)
    now = await store.clock()
    servers = [
        ServerSummary(
            server.holder, server.role, server.kinds, server.running, server.draining,
            (now - server.seen_at).total_seconds(), server.facts,
        )
        for server in await store.servers()
        if server.live
    ]  # fmt: skip
    summary = replace(summarize(counts, ended, servers), queues=(await queries.queues()).queues)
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
    room = None if lines is None else max(2, lines - FRAME_LINES)
    queues = sorted(now.queues, key=lambda row: -row.due - row.waiting_for_key)[: None if room is None else room // 5]
    queue_table = [*_table(QUEUE_COLUMNS, map(_queue_row, queues), width=width), Text()] if queues else []
    room = None if room is None else room - len(queue_table)
    servers = now.servers if room is None else now.servers[: max(1, room // 3)]
    kinds = now.kinds if room is None else now.kinds[: room - len(servers)]
    left_out = f"; {len(now.kinds) - len(kinds)} more tasks" if len(kinds) < len(now.kinds) else ""
    if len(queues) < len(now.queues):
        left_out += f"; {_plural(len(now.queues) - len(queues), 'more queue')}"
    due = f"{now.due:,} due" + ("" if now.as_of is None else f" as of {now.as_of:%H:%M:%S}")
    if prefetched := sum(row.prefetched for row in now.kinds):
        due = f"{prefetched:,} prefetched, {due}"
    if retrying := sum(row.retrying for row in now.kinds):
        due += f", {retrying:,} retrying"
    if keyed := sum(row.waiting_for_key for row in now.kinds):
        due += f", {keyed:,} waiting for a key"
    keys = "" if lines is None else "  q quits"
    return Group(
        _truncated(Text.assemble(("rota top", "bold"), f"  {database}  {datetime.now(UTC):%H:%M:%S} UTC{keys}"), width),
        _truncated(
            Text(f"{now.running - prefetched:,} running, {due}, {_plural(len(now.servers), 'worker')}{left_out}"),
            width,
        ),
        _truncated(_notice(now), width),
        *_table(
            ("task", "running", "due", "retrying", "oldest", "done/min", "failed/min", "scheduled", "suspended"),
            map(_kind_row, kinds),
            width=width,
        ),
        Text(),
        *queue_table,
        *_table(("worker", "queues", "tasks", "running", "seen"), map(_worker_row, servers), width=width),
    )


def _notice(now: Summary) -> Text:
    kinds, waits = now.kinds, now.waits
    if orphans := ", ".join(row.kind for row in kinds if row.due and not row.taken):
        return Text(f"no worker runs: {terminal.plain(orphans)}", style="bold red")
    due = {row.kind: row.due for row in kinds if row.due}
    if full := sum(
        row.concurrency_used >= row.facts.concurrency
        for row in now.servers
        if row.facts.sharing(due) and not row.draining
    ):
        return Text(f"all shared slots are in use on {full:,} of {_plural(len(now.servers), 'worker')}", style="yellow")
    if waits.jobs:
        return Text(f"jobs are waiting: {waits}", style="dim")
    return Text()


def _kind_row(row: KindSummary) -> Sequence[Text]:
    running = Text(f"{row.started:,}" + (f"/{row.room:,}" if row.room else ""))
    if row.overdue or (row.due and not row.taken):
        running.stylize("bold red")
    oldest = "" if row.oldest_due_s is None else measured(row.oldest_due_s)
    return (
        terminal.plain(row.kind), running, _count(row.due), _count(row.retrying, style="yellow"), Text(oldest),
        _count(row.done), _count(row.failed, style="bold red"),
        _count(row.later - row.retrying - row.suspended - row.waiting_for_key), _count(row.suspended),
    )  # fmt: skip


def _queue_row(row: QueueSummary) -> Sequence[Text]:
    running = Text("paused", style="yellow") if row.paused else _count(row.started)
    if row.paused and row.started:
        running.append(f", {row.started:,}")
    return (
        terminal.plain(row.queue), running, _count(row.due), _count(row.waiting_for_key),
        Text(measured(row.oldest_wait_s) if row.oldest_wait_s else ""), _count(row.done),
        Text(f"{row.workers:,}", style="bold red" if row.lacks_worker else ""), _count(row.failed, style="bold red"),
        _count(row.later),
    )  # fmt: skip


def _worker_row(row: ServerSummary) -> Sequence[Text]:
    running = f"{sum(row.running.values()):,}/{row.capacity:,}"
    role = terminal.plain("stopping" if row.draining else row.role)
    role.truncate(ROLE_MAX, overflow="ellipsis")
    return terminal.plain(row.holder), role, Text(f"{len(row.kinds)}"), Text(running), Text(measured(row.seen_ago_s))


def _table(names: Sequence[str], rows: Iterable[Sequence[Text]], *, width: int) -> list[Text]:
    """Lays out rows that consist of a name and numbers.

    In a narrow terminal the name is truncated first, and then the last columns are dropped. A number is never
    truncated, because it would read as a different number.
    """
    cells = [[Text(name, style="bold") for name in names], *rows]
    widths = [max(row[column].cell_len for row in cells) for column in range(len(names))]
    while len(widths) > 2 and NAME_MIN + sum(widths[1:]) + GAP * (len(widths) - 1) > width:
        widths.pop()
    widths[0] = min(widths[0], max(NAME_MIN, width - sum(widths[1:]) - GAP * (len(widths) - 1)))
    lines = []
    for first, *numbers in cells:
        name = first.copy()
        name.truncate(widths[0], overflow="ellipsis", pad=True)
        row = name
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
    return Text(f"{count:,}", style=style) if count else Text("·", style="dim")


def _plural(count: int, noun: str) -> str:
    return f"{count:,} {noun}" + ("" if count == 1 else "s")
