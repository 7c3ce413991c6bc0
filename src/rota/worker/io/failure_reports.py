"""Reports each job that fails for good to Sentry, once.

The worker reports a job when the database has confirmed its failure. A child process reports its own job sooner,
because only it has the exception and the scope. A job that has neither, as after a crash, is reported from its error
text.
"""

import logging
from contextvars import Context as Variables
from dataclasses import dataclass
from typing import Any

from rota.io import sentry
from rota.io.logs.records import event_record
from rota.io.logs.redaction import redacted
from rota.model.ids import JobId
from rota.queue.failures import Failure, message_pattern
from rota.queue.job import ClaimedJob
from rota.queue.outcomes import HandlerOutcome
from rota.worker.completions.tracebacks import handler_frames


@dataclass(slots=True)
class FailureReport:
    """What Sentry gets if a job fails.

    Attributes:
        fields: The attributes of the event's log record, as for `try failed`.
        variables: The context variables that hold the job's Sentry scope.
        error: The exception or the outcome that ended the run, if this process has it.
        is_sent: Whether a child process or another task framework has dealt with the failure.
    """

    fields: dict[str, Any]
    variables: Variables
    error: BaseException | None = None
    is_sent: bool = False

    def send(self, text: str, failure: Failure | None) -> None:
        """Sends the event, unless the application or Sentry's logging integration has captured its exception."""
        error_class = (failure and failure.error_class) or "JobFailed"
        error = type(error_class, (Exception,), {"__module__": "builtins"})(text) if self.error is None else self.error
        causes = (error.__cause__, error.__context__) if isinstance(error, HandlerOutcome) else ()
        if self.is_sent or any(sentry.has_captured(one, self.variables) for one in (error, *causes)):
            return
        fields, frames, fingerprint = {**self.fields, "error": redacted(text)}, handler_frames(error), None
        if frames is None:
            # Sentry would group these by their message, whatever their task.
            fingerprint = [fields["kind"], error_class, message_pattern(fields["error"])]
        logger = logging.getLogger("rota.worker")
        try:
            record = event_record(logger, logging.ERROR, "job failed", fields, (type(error), error, frames))
        except Exception:  # The application may have its own record factory.
            return
        if frames is None and failure is not None and failure.traceback:
            record.traceback = failure.traceback
        self.variables.copy().run(sentry.capture, record, fingerprint=fingerprint)


def report_for(job: ClaimedJob) -> FailureReport | None:
    """Returns the report of a run that is about to start, with a new scope. It is None if Sentry is not in use."""
    return _new_report(job.id, job.kind, job.tries, job.max_tries)


def report_without_run(job_id: JobId, kind: str, text: str, failure: Failure | None, *, tries: int = 0) -> None:
    """Reports a failed job that has no scope in this process. `tries` is 0 if it is unknown."""
    if (report := _new_report(job_id, kind, tries, tries)) is not None:
        report.send(text, failure)


def _new_report(job_id: JobId, kind: str, tries: int, max_tries: int) -> FailureReport | None:
    names = {"job_id": str(job_id), "kind": kind}
    variables = sentry.new_scope({**names, "try": tries} if tries else names)
    return None if variables is None else FailureReport({**names, "tries": tries, "max_tries": max_tries}, variables)
