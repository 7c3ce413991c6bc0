"""Decides which time limit applies to a try, and describes the failure of a try that exceeds it."""

from dataclasses import replace
from typing import Final

from msgspec import Struct

from rota.errors import JobTimeout
from rota.model.stored_options import TIMEOUT_S_MAX, TIMEOUT_S_MIN
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.failures import from_message
from rota.queue.job import ClaimedJob, Finish, Outcome
from rota.settings.fields import STALL_S_MAX, Settings, is_set
from rota.worker.handlers.handler import CANNOT_REPORT, IS_TASK, Handler, why_no_timeout

KILLED: Final = "and did not stop within {grace_s:g} s, so its process was killed"
ABANDONED: Final = (
    "and did not stop within {grace_s:g} s, so it was abandoned; tasks that it started may still be running, "
    "which isolation='process' prevents"
)
NOT_INTERRUPTED: Final = (
    "and could not be interrupted because the event loop was blocked; use isolation='process' for blocking code"
)


class TimeLimit(Struct, frozen=True, gc=False):
    """How long a try may run, and how long it may then take to stop."""

    timeout_s: float
    grace_s: float

    def error(self, detail: str = "") -> JobTimeout:
        """Returns the error of a try that exceeded the limit. `detail` is one of this module's texts."""
        text = f"The job exceeded its timeout of {self.timeout_s:.10g} s {detail.format(grace_s=self.grace_s)}"
        return JobTimeout(text.rstrip())


def time_limit_of(job: ClaimedJob, kind: KindSettings) -> TimeLimit:
    """Returns the job's own limit, or else that of its kind. One of them must have a timeout."""
    timeout_s = kind.timeout_s if job.timeout_s is None else job.timeout_s
    assert timeout_s is not None, "neither the job nor its kind has a timeout"
    # The column has no constraint, so an UPDATE can set any value. This argument order turns NaN into the maximum.
    return TimeLimit(max(TIMEOUT_S_MIN, min(TIMEOUT_S_MAX, timeout_s)), kind.timeout_grace_s)


def default_quiet_s(function: object, settings: Settings) -> float:
    """Returns how long the lease of a handler without a `lease_s` of its own is renewed although it reports nothing."""
    if not hasattr(function, IS_TASK):
        return 0.0
    if is_set(settings.task_stall_s):
        return settings.task_stall_s
    if hasattr(function, CANNOT_REPORT):
        return STALL_S_MAX
    return 0.0 if is_set(settings.lease_s) else settings.task_stall_s


def with_recovery_time(handler: Handler, recovery_s: float | None) -> Handler:
    """Shortens a handler's lease to `recovery_s`, without making its jobs stall any sooner."""
    kind = handler.kind
    if recovery_s is None or recovery_s >= kind.lease_s:
        return handler
    heartbeat_s = min(kind.heartbeat_s, recovery_s / 3)
    return replace(handler, kind=replace(kind, lease_s=recovery_s, heartbeat_s=heartbeat_s, stall_s=kind.lease_s))


def refuse_timeout(job: ClaimedJob, handler: Handler) -> Finish | None:
    """Returns the completion that fails a job whose own timeout could not stop its handler, or None if it may run."""
    if job.timeout_s is None or (reason := why_no_timeout(handler.function, isolation=handler.kind.isolation)) is None:
        return None
    error = f"A job of task {job.kind!r} cannot have timeout_s: {reason}"
    return Finish(job.lease, Outcome.FAILED, error=error, failure=from_message("InvalidTimeout", error))
