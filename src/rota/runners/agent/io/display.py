"""A runner's console output: its capabilities, its connection status and the progress of each session.

On a terminal, each session has a live progress bar. Otherwise, each event is logged as one line. Text from the gateway
is sanitised before it is written to a terminal.
"""

import sys
from collections.abc import Mapping
from typing import Final

from rich.console import Console
from rich.progress import BarColumn, Progress, TaskID, TextColumn, TimeElapsedColumn
from rich.text import Text

from rota.io.logs.log import get_logger
from rota.io.terminal import plain
from rota.runners.agent.events import (
    Command,
    EndSession,
    Event,
    Notify,
    OpEnded,
    OpenSession,
    OpProgressed,
    RunOp,
    SessionEnded,
)
from rota.runners.agent.io.capabilities import HostCapabilities

_IDLE: Final = "waiting for an op"
_CHARS_MAX: Final = 60
ALMOST_FULL: Final = 99.9
_STYLE_BY_URGENCY: Final[Mapping[bool, str]] = frozendict({True: "bold yellow", False: "default"})

log = get_logger("rota.runner")


def startup_facts(host: HostCapabilities, *, gateway: str, name: str) -> list[tuple[str, str | None]]:
    """Returns the rows that describe a runner at startup, for `terminal.print_facts`."""
    capabilities = host.capabilities
    return [
        ("gateway", gateway),
        ("runner", name),
        ("system", f"{capabilities.os}/{capabilities.arch}, rota {capabilities.agent_version}"),
        ("slots", str(capabilities.slots)),
        *([("labels", ", ".join(capabilities.labels))] if capabilities.labels else []),
        ("ffmpeg", f"none: {host.missing}" if host.missing else capabilities.ffmpeg_version),
        ("jobs", ", ".join(capabilities.job_types) or "none, until ffmpeg is installed"),
        ("isolation", ", ".join(capabilities.isolation) or "only the argv gate"),
        ("container", _container(host)),
        *([("image", capabilities.runtime_image_digest)] if capabilities.runtime_image_digest else []),
    ]


def _container(host: HostCapabilities) -> str:
    name, mode = host.capabilities.container, host.capabilities.container_mode
    if host.no_runtime:
        return f"{name}: {host.no_runtime}"
    return name if mode is None else f"{name}, {mode}"


class LogDisplay:
    """Logs one line per event, for output that is not a terminal."""

    def show(self, item: Event | Command) -> None:
        """Logs an event or command, if it is of interest to the operator."""
        match item:
            case Notify(event, text, urgent):
                (log.warning if urgent else log.info)(event, text=text)
            case OpenSession(job_id, assign):
                log.info("session begins", job_id=job_id, job_type=assign.job_type, epoch=assign.lease_epoch)
            case OpEnded(job_id, _, op_id, answer):
                code = "ok" if answer.error is None else answer.error.code
                log.info("op ended", job_id=job_id, op_id=op_id, code=code)
            case EndSession(job_id, epoch, _, reason):
                log.info("session ends", job_id=job_id, epoch=epoch, reason=reason)
            case _:
                pass

    def close(self) -> None:
        """Does nothing: there is no terminal state to restore."""


class TerminalDisplay:
    """Shows a progress bar for each session, with messages above the bars."""

    def __init__(self) -> None:
        self.progress = Progress(
            TextColumn("{task.description}"),
            BarColumn(bar_width=24),
            TextColumn("{task.fields[percent]}"),
            TextColumn("{task.fields[detail]}", style="dim"),
            TimeElapsedColumn(),
            console=Console(stderr=True),
            transient=True,
        )
        self._tasks: dict[str, TaskID] = {}

    def show(self, item: Event | Command) -> None:
        """Updates the terminal for an event or command, if it is of interest to the operator."""
        self.progress.start()  # Starting takes over stdout, so it waits until the startup summary has been printed.
        match item:
            case Notify(_, text, urgent):
                self._print(text, style=_STYLE_BY_URGENCY[urgent])
            case OpenSession(job_id, assign):
                name = f"{job_id[:8]} {_truncate(assign.job_type)}"
                self._tasks[job_id] = self.progress.add_task(name, total=None, percent="", detail=_IDLE)
            case RunOp(job_id=job_id, op=op):
                self._update_bar(job_id, None, op)
            case OpProgressed(job_id=job_id, percent=percent, stage=stage, detail=detail):
                self._update_bar(job_id, percent, f"{stage} {detail or ''}")
            case OpEnded(job_id=job_id, answer=answer):
                self._update_bar(job_id, None, _IDLE if answer.error is None else f"{answer.error.code}, {_IDLE}")
            case EndSession(job_id=job_id, reason=reason):
                self._print(f"{job_id[:8]} ends: {reason}", style="dim")
            case SessionEnded(job_id=job_id) if job_id in self._tasks:
                self.progress.remove_task(self._tasks.pop(job_id))
            case _:
                pass

    def close(self) -> None:
        """Removes the progress bars."""
        self.progress.stop()

    def _update_bar(self, job_id: str, percent: float | None, detail: str) -> None:
        task = self._tasks.get(job_id)
        if task is not None:
            # Stay below 100 %: a full bar stops its elapsed-time clock, but the session continues after this op.
            self.progress.update(
                task,
                completed=min(percent or 0.0, ALMOST_FULL),
                total=None if percent is None else 100.0,
                percent="" if percent is None else f"{percent:.0f} %",
                detail=_truncate(detail),
            )

    def _print(self, text: str, *, style: str) -> None:
        self.progress.console.print(Text(plain(text).plain, style=style))


def make_display(*, terminal: bool | None = None) -> LogDisplay | TerminalDisplay:
    """Returns the display that suits stderr. `terminal` overrides the detection of a terminal."""
    if terminal is None:
        terminal = sys.stderr.isatty()
    return TerminalDisplay() if terminal else LogDisplay()


def _truncate(text: str) -> str:
    return plain(text).plain[:_CHARS_MAX]
