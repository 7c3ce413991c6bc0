"""Lays out a job's log records for a page."""

from dataclasses import dataclass

import msgspec

from rota.console.models.jobs import JobLogLine


@dataclass(frozen=True, slots=True)
class LogRow:
    """A log record with its fields as `name=value` text, and its traceback apart."""

    line: JobLogLine
    fields: str
    traceback: str | None


def log_row(line: JobLogLine) -> LogRow:
    """Converts a record."""
    try:
        members = msgspec.json.decode(line.fields, type=dict[str, msgspec.Raw])
        traceback = msgspec.json.decode(members.pop("traceback", b"null"), type=str | None)
    except msgspec.DecodeError, RecursionError:
        return LogRow(line, bytes(line.fields).decode(), None)
    return LogRow(line, "  ".join(f"{name}={bytes(value).decode()}" for name, value in members.items()), traceback)
