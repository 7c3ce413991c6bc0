"""Turns what a handler has returned or raised in a child process into the final message, and logs a failure."""

from contextvars import Context as Variables
from contextvars import copy_context
from typing import Any

from msgspec import structs

from rota.io import tracing
from rota.queue.failures import from_message
from rota.queue.outcomes import Fail, HandlerOutcome
from rota.queue.payloads.noted import notes_of
from rota.worker.children.child_messages import Run, RunEnded, outcome_message
from rota.worker.completions import transitions
from rota.worker.completions.tracebacks import class_name, failure_of
from rota.worker.io.children.child_host import ChildHost
from rota.worker.io.execution.logs.job_logger import log_failure, log_final_outcome
from rota.worker.io.failure_reports import FailureReport, report_for


def new_report(request: Run, host: ChildHost) -> FailureReport | None:
    """Returns the job's Sentry scope, if Sentry is in use."""
    if (report := report_for(request.job)) is not None:
        host.failure_variables = report.variables
    return report


def returned(request: Run, host: ChildHost, report: FailureReport | None, value: Any) -> RunEnded:
    """Returns the final message for a return value."""
    outcome = transitions.handler_outcome(value)
    if isinstance(outcome, Fail) and outcome is not value:  # The result cannot be stored.
        failure = from_message(transitions.INVALID_RESULT, outcome.reason)
        return reported(request, host, RunEnded(error=outcome.reason, failure=failure, final=True), report, None)
    if isinstance(outcome, HandlerOutcome):
        return reported(request, host, outcome_message(outcome), report, outcome)
    return RunEnded(result=outcome and str(outcome), result_notes=notes_of(outcome))


def raised(
    request: Run,
    host: ChildHost,
    report: FailureReport | None,
    error: BaseException,
    variables: Variables | None = None,
) -> RunEnded:
    """Returns the final message for an exception. `variables` are those of the handler."""
    ended = transitions.report_of(error)
    if ended.error is not None:
        ended = structs.replace(failed(request, host, error), final=ended.final, ancestries=ended.ancestries)
    elif _is_one_job(request):
        (host.failure_variables or variables or copy_context()).run(log_final_outcome, request.job, error)
    return reported(request, host, ended, report, error)


def reported(
    request: Run, host: ChildHost, ended: RunEnded, report: FailureReport | None, error: BaseException | None
) -> RunEnded:
    """Reports to Sentry a job that this final message fails for good. Returns the message."""
    if report is None or ended.reported or host.stopping or not _is_one_job(request):
        return ended
    if not transitions.fails_for_good(request.job, ended, request.error_rules):
        return ended
    report.error, report.variables = error, host.failure_variables or report.variables
    report.send(ended.error or ended.facts.get("reason") or ended.facts.get("error") or "", ended.failure)
    return structs.replace(ended, sent_to_sentry=True)


def failed(request: Run, host: ChildHost, error: BaseException, prefix: str = "") -> RunEnded:
    """Logs an exception here, where its traceback is, unless the job is being stopped. Returns the final message."""
    text = prefix + transitions.describe_error(error)
    if not host.stopping and _is_one_job(request):
        variables = host.failure_variables or copy_context()
        tracing.attach_trace(request.job.trace, variables, request.job._baggage)
        variables.run(log_failure, request.job, error, text=text)
    return RunEnded(error=text, error_type=class_name(error), failure=failure_of(error))


def _is_one_job(request: Run) -> bool:
    """Returns False for a call with several jobs, whose failure is no job's try."""
    return len(request.job._chunk or ()) <= 1
