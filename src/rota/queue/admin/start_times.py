"""Checks the start time and the deadline of a job that is added by hand, with the command, the admin API or its form.

An enqueue in Python is not checked. It may compute both times, and rely on the job's expiry.
"""

from datetime import datetime, timedelta
from typing import Final

from rota.formats.durations import duration
from rota.queue.job import NewJob

PAST_START_S: Final = 300
"""How long ago a start may be without a remark. Clocks differ, and a form takes time to fill in."""


def has_times(job: NewJob) -> bool:
    """Returns whether a job names a time that the other functions must check."""
    return job.run_after is not None or _deadline(job) is not None


def why_never_runs(job: NewJob, now: datetime) -> str | None:
    """Returns why a job would expire before it can start, or None."""
    deadline = _deadline(job)
    if deadline is None:
        return None
    if deadline <= now:
        return f"The job would never run: its deadline was {_between(deadline, now)} ago."
    start = job.run_after or now + timedelta(seconds=job.delay_s or 0)
    if deadline <= start:
        return "The job would never run: its deadline is not after its start time."
    return None


def past_start(job: NewJob, now: datetime) -> str | None:
    """Returns a remark on a start time that is long past, or None."""
    if job.run_after is None or (now - job.run_after).total_seconds() <= PAST_START_S:
        return None
    return f"The start time was {_between(job.run_after, now)} ago, which makes the job due at once."


def _deadline(job: NewJob) -> datetime | None:
    return None if job.conditions is None else job.conditions.expires_at


def _between(earlier: datetime, later: datetime) -> str:
    return duration((later - earlier).total_seconds())
