"""Formats a job's tries, progress and log records for `rota jobs show`."""

import dataclasses
import json
from collections.abc import Sequence
from typing import Any

from rich.text import Text

from rota.formats.durations import measured
from rota.formats.text import visible
from rota.io import terminal
from rota.queue.history.tries import StoredLogEntry, Try, TryEnd
from rota.queue.job import JobRow
from rota.queue.payloads.codec import readable

OUTCOME_LABELS = {
    TryEnd.RETRY: "failed",
    TryEnd.LOST: "lease lost",
    TryEnd.FENCED: "fenced: its process exited",
    TryEnd.KILLED: "killed",
    TryEnd.GIVEN_BACK: "requeued",
}
LEVEL_STYLES = {"warning": "yellow", "error": "red", "critical": "red"}


def plain(
    formatted: dict[str, Any], row: JobRow, tries: Sequence[Try], records: Sequence[StoredLogEntry] | None
) -> dict[str, Any]:
    """Adds the job's tries, and its log records if they were requested, to its JSON form."""
    formatted["tries_kept"] = [_jsonable(attempt) for attempt in tries if attempt.job_id == row.id]
    if records is not None:
        formatted["logs"] = [
            {**_jsonable(record), "fields": None if record.fields is None else readable(record.fields, exact=True)}
            for record in records
            if record.job_id == row.id
        ]
    return formatted


def _jsonable(entry: Try | StoredLogEntry) -> dict[str, Any]:
    values = dataclasses.asdict(entry)
    del values["job_id"]
    return {key: value.isoformat() if hasattr(value, "isoformat") else value for key, value in values.items()}


def print_tries(row: JobRow, tries: Sequence[Try]) -> None:
    """Prints a table of the job's tries, if any are stored."""
    matching = [attempt for attempt in tries if attempt.job_id == row.id]
    if not matching:
        return
    terminal.out.print()
    terminal.print_table(
        ("epoch", "started", "ran", "outcome", "worker", "details"),
        [
            (
                str(attempt.epoch),
                f"{attempt.started_at:%Y-%m-%d %H:%M:%S}",
                measured(((attempt.stopped_at or attempt.ended_at) - attempt.started_at).total_seconds()),
                OUTCOME_LABELS.get(attempt.ended, attempt.ended.value),
                attempt.holder,
                terminal.plain(_details(attempt)),
            )
            for attempt in matching
        ],
        right=("epoch",),
    )
    # A job may fail a hundred times for one reason, so only the last try of each cause is shown.
    last_by_cause = {attempt.fingerprint: attempt for attempt in matching if attempt.fingerprint is not None}
    for attempt in sorted(last_by_cause.values(), key=lambda attempt: attempt.epoch):
        heading = f"epoch {attempt.epoch}: {attempt.error_class or 'error'}, error group {attempt.fingerprint}"
        terminal.out.print()
        terminal.out.print(terminal.plain(heading), style="bold", soft_wrap=True)
        if attempt.traceback is not None:
            print_traceback(attempt.traceback)


def print_traceback(text: str) -> None:
    """Prints a stored traceback with its indentation, and with control characters escaped."""
    for line in text.split("\n"):
        terminal.out.print(Text(visible(line)), soft_wrap=True)


def _details(attempt: Try) -> str:
    overlap = f"It overlapped another run by {attempt.overlap_s:.3f} s. " if attempt.overlap_s else ""
    return overlap + (attempt.error or "")


def print_log(row: JobRow, records: Sequence[StoredLogEntry]) -> None:
    """Prints the log records that the job's handler wrote."""
    matching = [record for record in records if record.job_id == row.id]
    terminal.out.print()
    if not matching:
        terminal.out.print("No log records are stored for this job.", style="dim")
    runs = len({record.epoch for record in matching})
    for record in matching:
        fields = json.loads(record.fields) if record.fields else {}
        message = Text(f"{record.logged_at:%H:%M:%S.%f}"[:-3] + " ", style="dim")
        if runs > 1:
            message.append(f"{record.epoch} ", style="dim")
        message.append(f"{record.level:<8} ", style=LEVEL_STYLES.get(record.level, "dim"))
        message.append_text(terminal.plain(record.event))
        trace = fields.pop("traceback", None)
        for key, value in fields.items():
            formatted = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
            message.append("  ").append_text(terminal.plain(f"{key}={formatted}"))
        terminal.out.print(message, soft_wrap=True)
        for part in str(trace).splitlines() if trace else ():
            terminal.out.print(Text("    ").append_text(terminal.plain(part)), soft_wrap=True, style="dim")


def progress(text: str | None, *, facts: bool = True) -> str | None:
    """Formats a job's progress as `40%, page 3`, followed by its other stored values if `facts` is set."""
    if text is None:
        return None
    stored = readable(text)
    if not isinstance(stored, dict):
        return text if facts else None
    fraction, message = stored.pop("fraction", None), stored.pop("text", None)
    parts = [f"{fraction:.0%}"] if isinstance(fraction, int | float) else []
    parts += [message] if isinstance(message, str) and message else []
    parts += [json.dumps(stored, ensure_ascii=False)] if stored and facts else []
    return ", ".join(parts) or None
