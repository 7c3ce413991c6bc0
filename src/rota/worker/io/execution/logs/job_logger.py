"""Implements `ctx.log`. Records go to the application's logs, and from `info` up are also stored with the job."""

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from rota.io import sentry
from rota.io.logs.log import Events, get_logger, redacted
from rota.io.logs.records import CURRENT_JOB, exc_info_of, traceback_text
from rota.queue.job import ClaimedJob
from rota.queue.outcomes import Fail, Retry
from rota.queue.payloads.codec import cut_text
from rota.steps.io.run import StepRun
from rota.worker.completions.raised import raised_outcome
from rota.worker.completions.tracebacks import handler_frames
from rota.worker.completions.transitions import describe_error

TRACEBACK_BYTES_MAX: Final = 6000
"""How much of the end of a traceback is stored. This leaves room for the record's other fields."""

Keep = Callable[[str, str, dict[str, Any]], None]
"""Stores a record, given its level, event and fields."""
GetSteps = Callable[[], StepRun | None]
"""Returns the steps of the run, if its job has any."""

log = get_logger("rota.worker")


def _keep_nothing(_level: str, _event: str, _fields: dict[str, Any]) -> None:
    return None


@dataclass(frozen=True, slots=True)
class JobLogger(Events):
    """A logger bound to one run of a job.

    Attributes:
        own: The fields that the handler added with `bind`.
        keep: Stores a record with the job.
        get_steps: With steps, the records that a replay repeats are left out.
    """

    own: Mapping[str, Any] = field(default_factory=dict)
    keep: Keep = _keep_nothing
    get_steps: GetSteps | None = None

    def bind(self, **fields: Any) -> JobLogger:
        """Returns a logger that adds these fields to every record."""
        return JobLogger(self.name, {**self.fields, **fields}, {**self.own, **fields}, self.keep, self.get_steps)

    def _emit(self, level: int, event: str, fields: Mapping[str, Any]) -> None:
        run = None if self.get_steps is None else self.get_steps()
        # A thread without the job's context variables may belong to a step.
        if run is None or run.current is not None or CURRENT_JOB.get() is None:
            self._emit_now(level, event, fields)
        elif run.branches.is_suspending:
            if level >= logging.ERROR:
                self._emit_now(level, event, fields)
        elif run.branches.logs.is_holding:
            resolved = {**fields, "exc_info": exc_info_of(fields.get("exc_info"))}
            run.branches.logs.hold(partial(copy_context().run, self._emit_later, level, event, resolved))
        else:
            self._emit_now(level, event, fields)

    def _emit_later(self, level: int, event: str, fields: Mapping[str, Any]) -> None:
        # An error in one of the application's log handlers must not fail the step call that releases the record.
        with suppress(Exception):
            self._emit_now(level, event, fields)

    def _emit_now(self, level: int, event: str, fields: Mapping[str, Any]) -> None:
        if level >= logging.INFO:
            record = {**self.own, **fields}
            if exc_info := exc_info_of(record.pop("exc_info", None)):
                # Keep the end of the traceback, which names the error.
                text = str(redacted(traceback_text(exc_info)))
                record["traceback"] = cut_text(f"{text}\n"[-TRACEBACK_BYTES_MAX:])
            # Secrets are redacted, as in every log record.
            kept = {key: redacted(value) for key, value in record.items()}
            self.keep(logging.getLevelName(level).lower(), event, kept)
        Events._emit(self, level, event, fields)


def job_logger(job: ClaimedJob, *, keep: Keep, get_steps: GetSteps | None = None) -> JobLogger:
    """Returns the logger for one run of a job."""
    bound = {"job_id": str(job.id), "kind": job.kind, "epoch": job.lease.epoch}
    return JobLogger("rota.job", bound, {}, keep, get_steps)


def log_failure(job: ClaimedJob, error: BaseException, *, text: str | None = None) -> None:
    """Logs the exception that ended a try. `text` replaces its one-line description."""
    # Error trackers upload each frame's local variables, and the frames above the handler hold the raw payload.
    entry = handler_frames(error)
    log.error(
        "try failed",
        job_id=str(job.id),
        kind=job.kind,
        tries=job.tries,
        max_tries=job.max_tries,
        error=text or describe_error(error),
        exc_info=(type(error), error, entry),
    )


def log_final_outcome(job: ClaimedJob, error: BaseException) -> None:
    """Logs a raised `Fail`, or a `Retry` of the last try, if it hides another exception."""
    outcome = raised_outcome(error)
    if isinstance(outcome, Fail) or (isinstance(outcome, Retry) and job.tries >= job.max_tries):
        cause = outcome.__cause__ if outcome.__suppress_context__ else outcome.__context__
        if cause is not None:
            with sentry.muted():  # It gets the job's `FailureReport`.
                log_failure(job, error, text=describe_error(cause))


def log_codec_failure(job: ClaimedJob) -> None:
    """Logs the current exception, which was raised while the payload was decoded or the result encoded."""
    log.exception("try failed around its handler", job_id=str(job.id), kind=job.kind, tries=job.tries)
