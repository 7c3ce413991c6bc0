"""The history of a job: its tries, and the log records of its handler.

A job that succeeds on its first try has no stored try. `JobLog` limits what one run may store: its first records, and
then the number of those that were dropped.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Any, Final

from msgspec import Struct

from rota.errors import PayloadError
from rota.model.ids import JobId
from rota.model.lease import Lease
from rota.queue.arguments import mistakes
from rota.queue.payloads.codec import cut_text, encode

TRIES_KEPT: Final = 100
"""The most runs stored for one job, which may yield or snooze for years."""
LOG_LINES_MAX: Final = 1000
"""The most log records stored for one run."""
LOG_BYTES_MAX: Final = 256 * 1024
"""The most bytes of events and fields stored for one run."""
LOG_RUNS_KEPT: Final = 3
"""Log records are kept for only this many of a job's latest runs."""
LOG_LINES_KEPT: Final = LOG_LINES_MAX * LOG_RUNS_KEPT
"""A job with steps has a run for each wait, so it keeps this many of its latest records instead."""
EVENT_BYTES_MAX: Final = 2000
"""The text of an event is truncated to this many bytes."""
FIELDS_BYTES_MAX: Final = 8 * 1024
"""The most bytes stored for the fields of one record."""
FULL: Final = "The log of this run is full: further lines are only counted"
DROPPED: Final = "Lines were dropped, because the log of this run was full"


class TryEnd(StrEnum):
    """How a run ended."""

    DONE = "done"
    FAILED = "failed"
    """The handler failed, and the job will not be retried."""
    RETRY = "retry"
    """The handler failed, and the job will be retried."""
    CANCELLED = "cancelled"
    """The handler returned `Cancelled`."""
    STOPPED = "stopped"
    """The worker stopped it: a coroutine was cancelled, or a thread or child process noticed the request."""
    KILLED = "killed"
    """Its child process was killed."""
    FENCED = "fenced"
    """It could not be stopped in any other way, so its worker process exited."""
    LOST = "lost"
    """Its lease expired, because its worker died or could not reach the database."""
    GIVEN_BACK = "given_back"
    SNOOZED = "snoozed"
    YIELDED = "yielded"
    SUSPENDED = "suspended"
    """It reached a step that waits for a time, a signal or other jobs, or for its own next try."""


class EndReason(StrEnum):
    """Why a run or the try of a step ended, where Rota acts on that later. Nothing may decide by the error's text."""

    STEP_FAILED = "step_failed"
    """The failure of a step or a join has ended the job."""
    NO_RUNNER = "no_runner"
    """No runner took its session, so its delay ends once one would."""
    UNKNOWN_ARGUMENT = "unknown_argument"
    """Its task lacks one of its arguments, so it waits for a newer worker: see `rota.queue.unknown_arguments`."""
    OTHER = "other"


UNCOUNTED: Final = frozenset({TryEnd.GIVEN_BACK, TryEnd.SNOOZED, TryEnd.YIELDED, TryEnd.SUSPENDED})
"""The endings that do not count as a try."""


@dataclass(frozen=True, slots=True)
class Try:
    """The stored record of one run of a job.

    Attributes:
        job_id: The job.
        epoch: The number of the run's lease.
        holder: The worker process that ran it.
        started_at: When it was claimed.
        progress_at: When its last progress was written.
        ended_at: When its lease ended in the database.
        stopped_at: When it really stopped, if the worker reported that after losing the lease.
        ended: How it ended.
        error: The error or reason, if it did not succeed.
        overlap_s: How long it overlapped with later runs by other holders. Anything but 0 is a fault.
        error_class: If it failed, the exception's class with its module, or a name such as `LeaseExpired`.
        fingerprint: If it failed, its error group.
        traceback: The traceback of its exception, without secrets and at most 16 KiB long.
    """

    job_id: JobId
    epoch: int
    holder: str
    started_at: datetime
    progress_at: datetime | None
    ended_at: datetime
    stopped_at: datetime | None
    ended: TryEnd
    error: str | None
    overlap_s: float
    error_class: str | None = None
    fingerprint: str | None = None
    traceback: str | None = None


class OverlapReport(Struct, frozen=True, gc=False):
    """A worker's report that a run whose lease it lost really stopped `ago_s` seconds ago."""

    lease: Lease
    ago_s: float


class LogEntry(Struct, frozen=True, gc=False):
    """A log record of a handler. `fields` is JSON text, and `logged_at` is a time on the lease clock."""

    lease: Lease
    number: int
    logged_at: float
    level: str
    event: str
    fields: str | None


@dataclass(frozen=True, slots=True)
class StoredLogEntry:
    """A log record as stored in the database. `fields` is JSON text."""

    job_id: JobId
    epoch: int
    number: int
    logged_at: datetime
    level: str
    event: str
    fields: str | None


@dataclass(slots=True)
class JobLog:
    """Numbers and limits the log records of one run. It is not thread-safe."""

    lease: Lease
    lines: int = 0
    bytes: int = 0
    dropped: int = 0

    def record(self, level: str, event: str, fields: Mapping[str, Any], *, now: float) -> LogEntry | None:
        """Returns the record to store for a log call, or None if it is dropped.

        Args:
            level: The log level, such as `info`.
            event: The message. A long one is truncated.
            fields: Structured values. Those that JSON cannot represent are stored as text.
            now: The time on the lease clock.
        """
        if event in mistakes.EVENTS:
            # These have a limit of their own.
            return self._entry(level, event, _fields(fields), now)
        if self.dropped:
            self.dropped += 1
            return None
        text, encoded = cut_text(event, bytes_max=EVENT_BYTES_MAX), _fields(fields) if fields else None
        size = len(text.encode()) + len((encoded or "").encode())
        if self.lines >= LOG_LINES_MAX - 2 or self.bytes + size > LOG_BYTES_MAX:
            self.dropped = 1
            return self._entry("warning", FULL, None, now)
        self.bytes += size
        return self._entry(level, text, encoded, now)

    def close(self, *, now: float) -> LogEntry | None:
        """Returns a final record with the number of dropped records, or None if none were dropped."""
        if not self.dropped:
            return None
        return self._entry("warning", DROPPED, encode({"dropped": self.dropped}), now)

    def _entry(self, level: str, event: str, fields: str | None, now: float) -> LogEntry:
        self.lines += 1
        return LogEntry(self.lease, self.lines, now, level, event, fields)


def without_repeated_warnings(entries: Iterable[LogEntry], stored: Iterable[StoredLogEntry]) -> list[LogEntry]:
    """Leaves out each warning about a mistake that its job has in a stored record or an earlier entry."""
    first = {(one.job_id, one.event, _reason(one)): (one.epoch, one.number) for one in stored}

    def is_first(entry: LogEntry) -> bool:
        # If a reply was lost, the stored record is this entry.
        position = entry.lease.epoch, entry.number
        return first.setdefault((entry.lease.job_id, entry.event, _reason(entry)), position) == position

    return [entry for entry in entries if entry.event not in mistakes.EVENTS or is_first(entry)]


def _reason(entry: LogEntry | StoredLogEntry) -> str:
    return str(json.loads(entry.fields or "{}").get("reason"))


def _fields(fields: Mapping[str, Any]) -> str:
    try:
        return encode(fields, what="log line", bytes_max=FIELDS_BYTES_MAX, stored_max=FIELDS_BYTES_MAX)
    except PayloadError:
        # Logging must not fail, so values that cannot be stored as JSON are converted to text.
        share = max(20, FIELDS_BYTES_MAX // (4 * len(fields)))
        as_text = {_as_text(key, 80): _as_text(value, share) for key, value in list(fields.items())[:100]}
        return encode(as_text, what="log line")


def _as_text(value: Any, bytes_max: int) -> str:
    return cut_text(value if isinstance(value, str) else repr(value), bytes_max=bytes_max)


def overlap_s(stopped_at: datetime | None, later: Iterable[tuple[datetime, datetime]]) -> float:
    """Returns the seconds by which a run that stopped at `stopped_at` overlapped the `later` (start, end) runs."""
    if stopped_at is None:
        return 0.0
    return sum(max(0.0, (min(stopped_at, end) - start).total_seconds()) for start, end in later)
