"""The live display of the queue demo: a table of jobs on a terminal, and plain lines elsewhere."""

import json
import shlex
import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from rich.console import Console, Group
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from rota.formats.durations import measured
from rota.io.terminal import plain, state
from rota.queue.job import ENDED, JobRow, State

BAR_WIDTH: Final = 16
OTHER_COLUMNS_WIDTH: Final = 13 + 9 + BAR_WIDTH + 8 + 5 + 5 * 2
"""The width of the columns for kind, state, bar, worker and tries, with their gaps. The file name gets the rest."""


def fraction_of(row: JobRow) -> float:
    """Returns a job's progress, from 0 to 1."""
    if row.state is State.DONE:
        return 1.0
    progress = json.loads(row.progress) if row.progress else {}
    return float(progress.get("fraction", 0.0)) if row.state is State.LEASED else 0.0


@dataclass
class Display:
    """The output of a demo. A subclass adds `show`, which displays the current state."""

    console: Console

    def print_message(self, text: str) -> None:
        """Prints a message that stays on the screen."""
        self.console.print(plain(text), soft_wrap=True)

    def close(self) -> None:
        """Stops updating the display."""


@dataclass
class LiveDisplay(Display):
    """Output that is redrawn in place, below the messages."""

    def __post_init__(self) -> None:
        self._live = Live(console=self.console, auto_refresh=False, transient=True)
        self._live.start()

    def print_message(self, text: str) -> None:
        self._live.console.print(plain(text))

    def close(self) -> None:
        self._live.stop()


@dataclass
class LiveView(LiveDisplay):
    """A table that is redrawn in place."""

    files: Mapping[str, str]
    workers: Mapping[str, str]
    """The names of the workers by process id, which is part of a job's `leased_by`."""

    def show(self, rows: Sequence[JobRow]) -> None:
        ended = sum(row.state in ENDED for row in rows)
        jobs = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
        jobs.add_column(
            "file", no_wrap=True, overflow="ellipsis", max_width=max(12, self.console.width - OTHER_COLUMNS_WIDTH)
        )
        for name in ("task", "state", "", "worker", "tries"):
            jobs.add_column(name, no_wrap=True, overflow="ellipsis", justify="right" if name == "tries" else "left")
        rows_max = max(3, self.console.height - 4)
        for row in sorted(rows, key=lambda row: (row.state in ENDED, row.state is State.QUEUED, row.id))[:rows_max]:
            jobs.add_row(
                plain(self.files[str(row.id)]),
                row.kind.replace("_", " "),
                state(row.state),
                _progress_cell(row),
                worker_of(row, self.workers),
                str(row.tries) if row.tries else "",
            )
        overall = Table.grid(padding=(0, 2, 0, 0))
        overall.add_row(ProgressBar(total=len(rows), completed=ended, width=40), f"{ended} of {len(rows)} jobs")
        self._live.update(Group(jobs, Text(), overall), refresh=True)


@dataclass
class PlainView(Display):
    """Prints a line whenever a job changes its state."""

    files: Mapping[str, str]
    workers: Mapping[str, str]
    _seen: dict[str, tuple[State, int]] = field(default_factory=dict)

    def show(self, rows: Sequence[JobRow]) -> None:
        for row in rows:
            if self._seen.get(str(row.id)) == (row.state, row.tries):
                continue
            self._seen[str(row.id)] = (row.state, row.tries)
            if row.state is State.QUEUED and not row.tries:
                continue
            parts = [state(row.state).plain, row.kind, self.files[str(row.id)]]
            if row.state is State.LEASED:
                parts.append(f"on {worker_of(row, self.workers)}, try {row.tries}")
            elif row.state is State.DONE and row.started_at and row.finished_at:
                parts.append(measured((row.finished_at - row.started_at).total_seconds()))
            elif row.last_error:
                parts.append(row.last_error)
            self.console.print(Text("  ").join(map(plain, parts)), soft_wrap=True)


View = LiveView | PlainView


def _progress_cell(row: JobRow) -> ProgressBar | str:
    """Returns a progress bar for a running job, and the duration of a finished one."""
    if row.state is State.LEASED:
        return ProgressBar(total=1, completed=fraction_of(row), width=BAR_WIDTH)
    if row.state is State.DONE and row.started_at and row.finished_at:
        return measured((row.finished_at - row.started_at).total_seconds())
    return ""


def worker_of(row: JobRow, workers: Mapping[str, str]) -> str:
    """Returns the demo's name for the worker that runs a job, or ran it last."""
    parts = (row.leased_by or "").split(":")
    return workers.get(parts[-2], "") if len(parts) >= 3 else ""


def rota_command() -> str:
    """Returns the shell command that runs this installation of `rota` from the current folder."""
    own, here = Path(sys.argv[0]).absolute(), Path.cwd()
    if own.name != "rota":
        return f"{shlex.quote(sys.executable)} -m rota.cli.main"
    if shutil.which("rota") == str(own):
        return "rota"
    return shlex.quote(str(own.relative_to(here) if own.is_relative_to(here) else own))
