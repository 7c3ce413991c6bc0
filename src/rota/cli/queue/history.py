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
        formatted["logs"] = [_log_as_json(record) for record in records if record.job_id == row.id]
    return formatted


def _log_as_json(record: StoredLogEntry) -> dict[str, Any]:
    values = _jsonable(record)
    if record.fields is not None:
        values["fields"] = readable(record.fields, exact=True)
    return values


def _jsonable(entry: Try | StoredLogEntry) -> dict[str, Any]:
    values = dataclasses.asdict(entry)
    del values["job_id"]
    for key, value in values.items():
        if hasattr(value, "isoformat"):
            values[key] = value.isoformat()
    return values


def print_tries(row: JobRow, tries: Sequence[Try]) -> None:
    """Prints a table of the job's tries, if any are stored."""
    matching = [attempt for attempt in tries if attempt.job_id == row.id]
    if not matching:
        return
    terminal.out.print()
    rows = [_try_row(attempt) for attempt in matching]
    terminal.print_table(("epoch", "started", "ran", "outcome", "worker", "details"), rows, right=("epoch",))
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


def _try_row(attempt: Try) -> Sequence[str | Text]:
    stopped_at = attempt.stopped_at or attempt.ended_at
    details = attempt.error or ""
    if attempt.overlap_s:
        details = f"It overlapped another run by {attempt.overlap_s:.3f} s. {details}"
    return (
        str(attempt.epoch),
        f"{attempt.started_at:%Y-%m-%d %H:%M:%S}",
        measured((stopped_at - attempt.started_at).total_seconds()),
        OUTCOME_LABELS.get(attempt.ended, attempt.ended.value),
        attempt.holder,
        terminal.plain(details),
    )


def print_log(row: JobRow, records: Sequence[StoredLogEntry]) -> None:
    """Prints the log records that the job's handler wrote."""
    matching = [record for record in records if record.job_id == row.id]
    terminal.out.print()
    if not matching:
        terminal.out.print("No log records are stored for this job.", style="dim")
    runs = len({record.epoch for record in matching})
    for record in matching:
        fields = json.loads(record.fields) if record.fields else {}
        with_milliseconds = f"{record.logged_at:%H:%M:%S.%f}"[:-3]
        message = Text(f"{with_milliseconds} ", style="dim")
        if runs > 1:
            message.append(f"{record.epoch} ", style="dim")
        message.append(f"{record.level:<8} ", style=LEVEL_STYLES.get(record.level, "dim"))
        message.append_text(terminal.plain(record.event))
        trace = fields.pop("traceback", None)
        for key, value in fields.items():
            formatted = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
            message.append("  ").append_text(terminal.plain(f"{key}={formatted}"))
        terminal.out.print(message, soft_wrap=True)
        if trace:
            for line in str(trace).splitlines():
                terminal.out.print(Text("    ").append_text(terminal.plain(line)), soft_wrap=True, style="dim")


def progress(text: str | None, *, facts: bool = True) -> str | None:
    """Formats a job's progress as `40%, page 3`, followed by its other stored values if `facts` is set."""
    if text is None:
        return None
    stored = readable(text)
    if not isinstance(stored, dict):
        return text if facts else None
    fraction = stored.pop("fraction", None)
    message = stored.pop("text", None)
    parts = []
    if isinstance(fraction, int | float):
        parts.append(f"{fraction:.0%}")
    if isinstance(message, str) and message:
        parts.append(message)
    if stored and facts:
        parts.append(json.dumps(stored, ensure_ascii=False))
    return ", ".join(parts) or None
