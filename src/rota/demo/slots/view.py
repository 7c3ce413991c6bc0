"""The display of the slots demo: live tables of slots, waiting calls and grants, or plain lines, or nothing."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from rich.console import Group
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from rota.demo.slots.handlers import PREVIEW
from rota.demo.slots.status import Fleet, Grant
from rota.demo.view import Display, LiveDisplay
from rota.formats.durations import measured
from rota.io.terminal import plain
from rota.queue.job import ENDED, JobRow

GRANTS_SHOWN: Final = 6
WAITING_SHOWN: Final = 8
KIND_STYLES: Final = {PREVIEW: "bold magenta"}


class LiveView(LiveDisplay):
    """Tables that are redrawn in place."""

    def show(self, fleet: Fleet, rows: Sequence[JobRow]) -> None:
        ended = sum(row.state in ENDED for row in rows)
        overall = Table.grid(padding=(0, 2, 0, 0))
        overall.add_row(ProgressBar(total=max(1, len(rows)), completed=ended, width=40), f"{ended} of {len(rows)} jobs")
        self._live.update(
            Group(
                _servers_table(fleet),
                Text(),
                _waiting_table(fleet),
                Text(),
                *_recent_grants(fleet.grants),
                Text(),
                overall,
            ),
            refresh=True,
        )


@dataclass
class PlainView(Display):
    """Prints a line for each grant."""

    _printed: int = 0

    def show(self, fleet: Fleet, rows: Sequence[JobRow]) -> None:
        for grant in fleet.grants[self._printed :]:
            self.console.print(plain(_describe(grant)), soft_wrap=True)
        self._printed = len(fleet.grants)


class NoView:
    """Displays nothing, for `--json`."""

    def show(self, fleet: Fleet, rows: Sequence[JobRow]) -> None:
        return

    def print_message(self, text: str) -> None:
        return

    def close(self) -> None:
        return


View = LiveView | PlainView | NoView


def _servers_table(fleet: Fleet) -> Table:
    """Returns a table with what each exec server is running and how many calls wait there."""
    table = _table(
        "exec server", "slots", "running", "for", "waiting", "clients", "done", right=("for", "waiting", "done")
    )
    for name in fleet.ports:
        overview = fleet.seen.get(name)
        if name in fleet.dead or overview is None:
            state = Text(
                "killed" if name in fleet.dead else "starting", style="bold red" if name in fleet.dead else "dim"
            )
            table.add_row(name, state, "", "", "", "", str(fleet.succeeded(name)))
            continue
        slots = sum(view.processes for view in overview.waitgroups.values())
        waiting = sum(view.waiting for view in overview.waitgroups.values())
        running = fleet.running(name)
        first = running[0] if running else None
        plan = fleet.plan_of(first) if first is not None else None
        table.add_row(
            name,
            f"{len(running)} of {slots}",
            Text("") if plan is None else Text(f"{plan.kind} {plan.label}", style=KIND_STYLES.get(plan.kind, "")),
            "" if first is None else measured(first.for_s),
            str(waiting),
            str(overview.clients),
            str(fleet.succeeded(name)),
        )
    return table


def _waiting_table(fleet: Fleet) -> Table:
    """Returns a table of the calls that are waiting for a slot."""
    table = _table("waiting", "file", "priority", "for", right=("priority", "for"))
    waiting = fleet.waiting()
    for view in waiting[:WAITING_SHOWN]:
        plan = fleet.plan_of(view)
        if plan is not None:
            kind = Text(plan.kind, style=KIND_STYLES.get(plan.kind, ""))
            table.add_row(kind, plain(plan.label), str(view.priority), measured(view.for_s))
    if len(waiting) > WAITING_SHOWN:
        table.add_row(Text(f"and {len(waiting) - WAITING_SHOWN} more", style="dim"), "", "", "")
    return table


def _recent_grants(grants: Sequence[Grant]) -> list[Text]:
    """Returns the lines for the most recent grants."""
    return [Text("grants", style="bold"), *(plain(_describe(grant)) for grant in grants[-GRANTS_SHOWN:])]


def _describe(grant: Grant) -> str:
    """Describes one grant in a line."""
    waited = "at once" if grant.waited_s is None else f"after waiting {measured(grant.waited_s)}"
    return f"{grant.server}  {grant.kind} {grant.label}  for {grant.worker or 'a worker'}, {waited}"


def _table(*names: str, right: Sequence[str] = ()) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for name in names:
        table.add_column(name, no_wrap=True, overflow="ellipsis", justify="right" if name in right else "left")
    return table
