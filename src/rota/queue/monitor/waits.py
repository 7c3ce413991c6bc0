"""What a queued job waits for: a signal or message, the end of a sleep, the next try of a step, or other jobs."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import Final
lazy import difflib

from rota.formats.durations import duration
from rota.queue.job import JobRow, State
from rota.queue.steps import NEVER, StepType


class WaitType(StrEnum):
    """The kind of event that a job waits for."""

    SIGNAL = "signal"
    SLEEP = "sleep"
    RETRY = "retry"
    """The next try of a step that failed."""
    JOIN = "join"
    AFTER = "after"
    """The jobs that it was enqueued after."""
    MESSAGE = "message"


WAIT_TYPES: Final[Mapping[str, WaitType]] = {
    StepType.WAIT: WaitType.SIGNAL,
    StepType.RECEIVE: WaitType.MESSAGE,
    StepType.SLEEP: WaitType.SLEEP,
    StepType.STEP: WaitType.RETRY,
    StepType.JOIN: WaitType.JOIN,
    WaitType.AFTER: WaitType.AFTER,
}
"""What a job waits for at each type of step."""
KEY_WAITS: Final = {
    "serial": "an earlier job of its unique key",
    "order": "the earlier jobs of its order key",
    "limit": "the limit of its key",
}
"""What a job waits for at each `key_stage`."""
_UNNAMED: Final = {
    WaitType.SIGNAL: "a signal",
    WaitType.MESSAGE: "a message",
    WaitType.SLEEP: "the end of a sleep",
    WaitType.RETRY: "the next try of a step",
    WaitType.JOIN: "a join",
    WaitType.AFTER: "earlier jobs",
}


@dataclass(frozen=True, slots=True)
class Waiting:
    """One event that a queued job waits for. A job with several continues at the first.

    Attributes:
        type: The kind of event.
        name: The step, signal or message. None for `after`, or if the viewer may not see it.
        since: When the job began to wait for it.
        due_at: When the sleep ends, the wait times out or the next try starts. None if there is no such time.
        jobs: For `join` and `after`, the number of jobs.
        jobs_open: How many of those have not ended.
        tries: For `retry`, how many tries of the step have failed. For `signal` and `message`, how many were rejected.
        error: Why the latest one failed or was rejected.
    """

    type: WaitType
    name: str | None = None
    since: datetime | None = None
    due_at: datetime | None = None
    jobs: int = 0
    jobs_open: int = 0
    tries: int = 0
    error: str | None = None


@dataclass(frozen=True, slots=True)
class WaitCounts:
    """The number of jobs that wait for each type of event. Unless `exact`, there may be more."""

    jobs: Mapping[WaitType, int] = field(default_factory=dict)
    exact: bool = True

    def __str__(self) -> str:
        counts = ", ".join(f"{self.jobs[one]:,} for {words}" for one, words in _UNNAMED.items() if one in self.jobs)
        return counts if self.exact else f"at least {counts}"


def is_deferred(job: JobRow) -> bool:
    """Returns whether a job is queued and not due. Only such a job can be waiting."""
    return job.state is State.QUEUED and job.run_after > job.now


def due_at(job: JobRow) -> datetime | None:
    """Returns when a job is or was due, or None if it has no such time because it waits without a timeout."""
    return None if job.run_after >= NEVER else job.run_after


def awaited_key(job: JobRow) -> str | None:
    """Names the key for which a job is parked, to follow "waiting for". Returns None for any other job."""
    return KEY_WAITS.get(job.key_stage or "")


def describe_waits(waits: Sequence[Waiting], now: datetime) -> str:
    """Formats what a job waits for, to follow "waiting for": `signal approval (times out in 2 h) and 1 more`."""
    if not waits:
        return "a signal or another job"
    words = describe_wait(waits[0], now)
    if len(waits) > 1:
        words += f" and {len(waits) - 1:,} more"
    return words


def describe_wait(wait: Waiting, now: datetime) -> str:
    """Formats one event, to follow "waiting for"."""
    if wait.name is None and not wait.jobs:
        return _UNNAMED[wait.type]
    match wait.type:
        case WaitType.SIGNAL | WaitType.MESSAGE:
            return f"{wait.type} {wait.name}" + _time_left("times out in", wait, now)
        case WaitType.SLEEP:
            return f"the end of sleep {wait.name}" + _time_left("in", wait, now)
        case WaitType.RETRY:
            return f"the next try of step {wait.name}" + _time_left("in", wait, now)
        case WaitType.JOIN:
            return f"{_open_jobs(wait, 'job')} of join {wait.name}"
        case WaitType.AFTER:
            return _open_jobs(wait, "earlier job")


def _time_left(prefix: str, wait: Waiting, now: datetime) -> str:
    """Formats the time until a wait ends as ` (in 5 s)`, or returns "" if it has no end."""
    if wait.due_at is None:
        return ""
    left_s = max(0.0, (wait.due_at - now).total_seconds())
    return f" ({prefix} {duration(left_s)})"


def _open_jobs(wait: Waiting, noun: str) -> str:
    """Formats how many of the awaited jobs are open: `3 jobs` if all are, and otherwise `1 of 3 jobs`."""
    all_jobs = f"1 {noun}" if wait.jobs == 1 else f"{wait.jobs:,} {noun}s"
    if wait.jobs_open == wait.jobs:
        return all_jobs
    return f"{wait.jobs_open:,} of {all_jobs}"


def similar_name(name: str, others: Iterable[str]) -> str | None:
    """Returns the one of `others` that may be a misspelling of a signal's name.

    Names that differ only in their digits, such as `part-1` and `part-2`, are meant to be different.
    """
    by_spelling = {other.lower(): other for other in others if _without_digits(other) != _without_digits(name)}
    close = difflib.get_close_matches(name.lower(), by_spelling, n=1, cutoff=0.7)
    return by_spelling[close[0]] if close else None


def _without_digits(name: str) -> str:
    return "".join(char for char in name if not char.isdigit())
