"""Decides what happens to a job when its run ends: the handler returned, raised or was stopped.

These are pure functions that return the completion to write. The executor (`rota.worker.io.execution.executor`) and
`rota.testing` call them. See docs/guide/retries.md for the rules from a user's point of view.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import Any, Final

from msgspec import structs

from rota.errors import ExecRefused, PayloadError
from rota.formats.redaction import redact_whole
from rota.interfaces.session_errors import is_bad_input
from rota.model.ids import JobId
from rota.model.lease import Lease, Loss
from rota.queue import outcomes
from rota.queue.crashes import INTERRUPTED
from rota.queue.declarations.error_rules import ErrorRules, forbid_retry
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.failures import INVALID_PAYLOAD, Failure, from_message
from rota.queue.history.tries import EndReason, TryEnd
from rota.queue.job import ClaimedJob, Finish, NewJob, Outcome, Release, Scope
from rota.queue.outcomes import HandlerOutcome
from rota.queue.payloads.codec import TEXT_BYTES_MAX, cut_text, encode
from rota.queue.payloads.noted import noted, with_its_notes
from rota.queue.payloads.payload_type import as_payload_type
from rota.queue.payloads.writer import write_result
from rota.queue.progress import step_of, steps_before
from rota.queue.retry import WAIT_S_MAX, Fixed, wait_after
from rota.steps.aftermath import Aftermath
from rota.steps.final_errors import final_error
from rota.steps.suspension import Suspended, Suspension
from rota.worker.children.child_messages import RunEnded, outcome_message, outcome_of
from rota.worker.completions import raised
from rota.worker.completions.reported import Reported
from rota.worker.completions.tracebacks import failure_of, format_traceback, place_of
lazy from rota.queue import unknown_arguments

Write = Finish | Release
"""A completion: the database write that ends a run, by finishing the try or by returning the job to the queue."""

START_SHARE: Final = 0.5
"""A job starts only while at least this fraction of its lease is left."""
RENEW_SHARE: Final = 0.75
"""If less than this fraction of the lease is left, the job's start counts as progress, so that the lease is renewed."""

STALLED: Final = "The job made no progress for the lease time ({lease_s:g} s); its worker stopped it"
HUNG: Final = "The job made no progress for longer than task_stall_s ({quiet_s:g} s); its worker stopped it"
NOT_COMMITTED: Final = "The transaction of ctx.finish_with was not committed"
PERIODIC_PAYLOAD: Final = "Rota sets the payload of a schedule's jobs, so rota.Again cannot replace it: enqueue a job"
UNWRITTEN: Final = "The job's heartbeat could not be written for the lease time; its worker stopped it"

RETRY_CAUSE: Final = "The handler asked for a retry"
FAIL_CAUSE: Final = "The handler failed the job"
"""The causes of outcomes without a reason. They are never shown, and stored error groups are hashes of them."""

INVALID_RESULT: Final = "InvalidResult"
"""Like `Stalled` and others, it stands in for the exception class of a try that failed without an exception."""


def handler_outcome(returned: Any) -> HandlerOutcome | str | None:
    """Interprets a handler's return value. Workers, child processes and `rota.testing` all use this function.

    Returns:
        An outcome such as `Retry` or `Fail`. For a success, the result as JSON text, or None if there is no result.
    """
    if returned is None or isinstance(returned, HandlerOutcome):
        return returned
    try:
        return write_result(returned)
    except PayloadError as unstorable:
        # A retry would repeat the work and fail in the same way.
        return outcomes.Fail(str(unstorable))


def report_of(error: BaseException) -> RunEnded:
    """Describes what a handler raised, in a form that a child process can send. `error` is set only for a failure."""
    if isinstance(error, Suspended):
        return RunEnded(suspension=error.suspension)
    if isinstance(error, Reported):
        failure = None if error.__cause__ is None else failure_of(error.__cause__)
        text, notes = with_its_notes(error.text)
        return structs.replace(
            outcome_message(error.outcome), result=text, result_notes=notes, failure=failure, reported=True
        )
    outcome = raised.raised_outcome(error) or raised.postponement(error)
    if outcome is None:
        # The same call would fail again.
        final = isinstance(error, ExecRefused) or is_bad_input(error) or final_error(error) is not None
        return RunEnded(
            error=describe_error(error), failure=failure_of(error), final=final, ancestries=raised.ancestries(error)
        )
    if isinstance(outcome, outcomes.Retry) and outcome.error is None and outcome.__cause__ is not None:
        outcome = outcomes.Retry(outcome.after_s, describe_error(outcome.__cause__), outcome.queue)
    if isinstance(outcome, outcomes.Fail) and not outcome.reason and outcome.__cause__ is not None:
        outcome = outcomes.Fail(describe_error(outcome.__cause__))
    fails = isinstance(outcome, outcomes.Retry | outcomes.Fail)
    trace = format_traceback(error) if fails else None
    return structs.replace(outcome_message(outcome), traceback=trace, end_reason=raised.end_reason(error))


def settle(
    job: ClaimedJob, *, kind: KindSettings, returned: Any = None, error: BaseException | None = None, random: Random
) -> Write:
    """Returns the completion of a job whose handler has returned or raised.

    Args:
        job: The claimed job.
        kind: The settings of its kind.
        returned: An outcome such as `Retry(…)`, or any other value, which is the job's result.
        error: The exception that the handler raised, if any.
        random: The source of retry jitter.
    """
    if error is not None:
        return settle_child(job, kind=kind, ended=report_of(error), random=random)
    outcome = handler_outcome(returned)
    if outcome is None or isinstance(outcome, str):
        return Finish(job.lease, Outcome.DONE, result=outcome)
    if isinstance(outcome, outcomes.Fail) and outcome is not returned:
        return failed(job.lease, outcome.reason, from_message(INVALID_RESULT, outcome.reason))
    outcome, payload = outcomes.split_payload(outcome)
    return _settle_outcome(job, outcome, payload, kind=kind, trace=None, random=random)


def _settle_outcome(
    job: ClaimedJob,
    outcome: HandlerOutcome,
    payload: str | None,
    *,
    kind: KindSettings,
    trace: str | None,
    random: Random,
) -> Write:
    """Returns the completion for an outcome that the handler returned, or raised with the traceback `trace`."""
    keyed = job.dedupe_scope is Scope.QUEUED
    if kind.at_most_once and not isinstance(outcome, outcomes.Retry | outcomes.Fail | outcomes.Cancelled):
        return _refuse_another_run(job, type(outcome).__name__, getattr(outcome, "reason", None))
    match outcome:
        case outcomes.Retry(after_s, reason, queue):
            failure = structs.replace(from_message("rota.Retry", reason or RETRY_CAUSE), traceback=trace)
            reason = reason or "The task asked for a retry"
            ended = failed_try(job, kind=kind, error=reason, failure=failure, random=random, after_s=after_s)
            return structs.replace(ended, queue=queue)
        case outcomes.Snooze(after_s, reason):
            return Release(
                job.lease, wait_s=_clamp_wait(after_s), reason=_cut_optional(reason), keyed=keyed, how=TryEnd.SNOOZED
            )
        case outcomes.Again() if payload is not None and kind.is_periodic:
            return failed(job.lease, PERIODIC_PAYLOAD, from_message(INVALID_PAYLOAD, PERIODIC_PAYLOAD))
        case outcomes.Again(after_s):
            return Finish(job.lease, Outcome.AGAIN, wait_s=_clamp_wait(after_s), keyed=keyed, payload=payload)
        case outcomes.Yield():
            return Release(job.lease, keyed=keyed, how=TryEnd.YIELDED)
        case outcomes.GiveBack(reason, after_s):
            return Release(job.lease, wait_s=_clamp_wait(after_s), reason=_cut_optional(reason), keyed=keyed)
        case outcomes.Fail(reason):
            failure = structs.replace(from_message("rota.Fail", reason or FAIL_CAUSE), traceback=trace)
            return failed(job.lease, reason or "The task failed the job", failure)
        case outcomes.Cancelled(reason):
            return Finish(job.lease, Outcome.CANCELLED, error=_cut_optional(reason))


def settle_child(job: ClaimedJob, *, kind: KindSettings, ended: RunEnded, random: Random) -> Finish | Release:
    """Returns the completion of a job, given a child process's final message or the result of `report_of`."""
    if ended.reported:
        return _settle_reported(job, ended, kind=kind, random=random)
    if ended.end_reason is EndReason.UNKNOWN_ARGUMENT:
        return _settle_payload(job, ended, kind=kind)
    if kind.at_most_once and (requeue := unstarted_outcome(ended)) is not None:
        return structs.replace(
            give_back_unstarted(job, kind=kind), wait_s=requeue.after_s, reason=_cut_optional(requeue.reason)
        )
    if ended.suspension is not None and kind.at_most_once:
        return _refuse_another_run(job, "A step that waits or is retried", ended.suspension.reason)
    if ended.suspension is not None:
        return suspended(job, ended.suspension)
    if ended.final or (
        ended.ancestries and forbid_retry(ended.ancestries, retry_on=kind.retry_on, fail_on=kind.fail_on)
    ):
        error = ended.error or ""
        return failed(job.lease, error, ended.failure or from_message(INVALID_RESULT, error))
    if ended.error is not None:
        return failed_try(job, kind=kind, error=ended.error, failure=ended.failure, random=random)
    text = _text_of(ended)
    if ended.outcome is not None:
        write = _settle_outcome(job, outcome_of(ended), text, kind=kind, trace=ended.traceback, random=random)
        return structs.replace(write, end_reason=ended.end_reason) if isinstance(write, Release) else write
    return Finish(job.lease, Outcome.DONE, result=text)


def fails_for_good(job: ClaimedJob, ended: RunEnded, rules: ErrorRules | None) -> bool:
    """Returns whether `settle_child` fails the job for its error or outcome. It is for the child, which has no kind."""
    if ended.final or ended.outcome == "Fail" or (rules is not None and rules.forbid_retry(ended.ancestries)):
        return True
    return job.tries >= job.max_tries and (ended.error is not None or ended.outcome == "Retry")


def _settle_reported(job: ClaimedJob, ended: RunEnded, *, kind: KindSettings, random: Random) -> Write:
    """Returns the completion of a job whose adapter has raised `Reported`."""
    outcome, with_a_try_left = outcome_of(ended), structs.replace(job, max_tries=job.tries + 1)
    write = _settle_outcome(with_a_try_left, outcome, None, kind=kind, trace=None, random=random)
    text = {"payload" if isinstance(outcome, outcomes.Retry) else "result": _text_of(ended)}
    return structs.replace(write, failure=ended.failure or write.failure, **text)


def _text_of(ended: RunEnded) -> str | None:
    return ended.result and noted(ended.result, ended.result_notes)


def unstarted_outcome(ended: RunEnded) -> outcomes.GiveBack | None:
    """Returns the outcome of a run whose child process failed before it called the handler, or None for any other."""
    outcome = outcome_of(ended) if ended.last and ended.outcome is not None else None
    return outcome if isinstance(outcome, outcomes.GiveBack) else None


def suspended(job: ClaimedJob, suspension: Suspension) -> Release:
    """Returns the completion of a run that waits at its steps, or that a call has left. No try is counted."""
    if suspension.is_requeue:
        wait_s = _clamp_wait(suspension.replay_in_s or 0.0)
        return structs.replace(give_back(job, wait_s=wait_s), reason=_cut_optional(suspension.reason))
    return Release(
        job.lease,
        reason=suspension.reason,
        how=TryEnd.SUSPENDED,
        waits_for=suspension.waits_for,
        failure=suspension.failure,
        wait_s=suspension.replay_in_s,
    )


def failed(lease: Lease, error: str, failure: Failure | None, *, how: TryEnd | None = None) -> Finish:
    """Returns the completion of a job that has failed for good."""
    return Finish(lease, Outcome.FAILED, error=cut_text(redact_whole(error)), how=how, failure=failure)


def failed_try(
    job: ClaimedJob,
    *,
    kind: KindSettings,
    error: str,
    random: Random,
    failure: Failure | None = None,
    after_s: float | None = None,
    how: TryEnd | None = None,
) -> Finish:
    """Returns the completion of a failed try: a retry after a delay, or a permanent failure if it was the last."""
    if job.tries >= job.max_tries:
        return failed(job.lease, error, failure, how=how)
    error = redact_whole(error)
    try:
        wait_s = wait_after(kind.retry, job.tries, random=random) if after_s is None else after_s
    except BaseException as policy_error:
        # The completion must be written even if the application's retry policy raises.
        wait_s = Fixed().seconds
        note = f"the retry policy failed, so the job waits {wait_s:g} s: {describe_error(policy_error)}"
        error = f"{cut_text(error, bytes_max=TEXT_BYTES_MAX // 2)}; {note}"
    return Finish(
        job.lease,
        Outcome.RETRY,
        error=cut_text(error),
        wait_s=_clamp_wait(wait_s),
        keyed=job.dedupe_scope is Scope.QUEUED,
        how=how,
        failure=failure,
    )


def invalid_payload(job: ClaimedJob, error: PayloadError, *, kind: KindSettings) -> Write:
    """Returns the completion of a job whose payload does not match the handler's type.

    It fails, because a retry would fail in the same way, unless it has an argument that a newer worker may know.
    """
    return _settle_payload(job, payload_report(job, error, kind=kind), kind=kind)


def payload_report(job: ClaimedJob, error: PayloadError, *, kind: KindSettings) -> RunEnded:
    """Describes why a payload cannot be decoded, in a form that a child process can send."""
    text = str(error)
    unknown = as_payload_type(kind.payload_type).unknown_part(job.payload)
    if unknown is None:
        return RunEnded(error=text, failure=from_message(INVALID_PAYLOAD, text), final=True)
    if unknown != error.path:
        text += f" The task does not know {unknown[:200]}."
    return RunEnded(error=text, end_reason=EndReason.UNKNOWN_ARGUMENT)


def _settle_payload(job: ClaimedJob, report: RunEnded, *, kind: KindSettings) -> Write:
    if report.final:
        return failed(job.lease, report.error or "", report.failure)
    rate = kind.limits.rate
    return structs.replace(
        give_back(job, wait_s=unknown_arguments.INTERVAL_S_MIN),
        reason=cut_text(redact_whole(report.error or "")),
        unstart_s=0.0 if rate is None else rate.per_s,
        end_reason=report.end_reason,
    )


@dataclass(frozen=True, slots=True)
class Stop:
    """Why a run was stopped. Several reasons may apply at once."""

    loss: Loss | None = None
    cancel_asked: bool = False
    given_back: bool = False
    give_back_reason: str | None = None
    over: bool = False
    """The lease has expired by the worker's clock."""
    started: bool = True
    """The handler had been called."""
    killed: bool = False
    """The child process was killed."""
    traceback: str | None = None
    """Where the handler was when it stopped, if that is known."""


def stopped(job: ClaimedJob, *, kind: KindSettings, why: Stop, random: Random) -> Finish | Release | None:
    """Returns the completion of a stopped job, or None if the lease is lost and nothing may be written."""
    how = TryEnd.KILLED if why.killed else TryEnd.STOPPED
    if why.loss is Loss.TAKEN:
        return None
    if not why.started and (why.given_back or not why.cancel_asked):
        return give_back_unstarted(job, kind=kind)
    if why.cancel_asked:
        return Finish(job.lease, Outcome.CANCELLED, how=how)
    if why.loss is Loss.STALLED:
        error, failure = _stall_error(kind), Failure("Stalled", traceback=why.traceback)
        return failed_try(job, kind=kind, error=error, failure=failure, random=random, how=how)
    if why.loss is Loss.UNWRITTEN or why.over:
        failure = Failure("HeartbeatFailed", traceback=why.traceback)
        return failed_try(job, kind=kind, error=UNWRITTEN, failure=failure, random=random, how=how)
    if why.given_back:
        return structs.replace(give_back(job), reason=why.give_back_reason)
    failure = Failure("asyncio.exceptions.CancelledError", traceback=why.traceback)
    return failed_try(job, kind=kind, error="The task was cancelled by its own code", failure=failure, random=random)


def fenced_try(job: ClaimedJob, *, kind: KindSettings, random: Random, gone_in_s: float = 0.0) -> Finish:
    """Returns the completion of a stalled job that can only be stopped by exiting the process.

    `gone_in_s` is how long the process may still be alive. The next try does not start before then.
    """
    error = _stall_error(kind) + " by ending the process"
    ended = failed_try(job, kind=kind, error=error, failure=Failure("Stalled"), random=random, how=TryEnd.FENCED)
    return structs.replace(ended, wait_s=max(ended.wait_s, gone_in_s)) if ended.outcome is Outcome.RETRY else ended


def give_back(job: ClaimedJob, *, wait_s: float | None = None) -> Release:
    """Requeues a job without counting a try. Without `wait_s`, it keeps its position in the queue."""
    return Release(job.lease, wait_s=wait_s, keyed=job.dedupe_scope is Scope.QUEUED)


def starts_too_late(*, left_s: float, lease_s: float) -> bool:
    """Returns whether too little of a lease is left to start its job, which would soon be stopped as stalled.

    This happens when the reply to the claim was late, or when earlier jobs blocked the event loop.
    """
    return left_s < START_SHARE * lease_s


def give_back_unstarted(job: ClaimedJob, *, kind: KindSettings) -> Release:
    """Requeues a job whose handler was never called. It keeps its deadline, and does not count against a rate."""
    rate = kind.limits.rate
    if rate is None and not kind.at_most_once and not job._has_deadline:
        return give_back(job)
    return structs.replace(give_back(job), unstart_s=0.0 if rate is None else rate.per_s)


def as_started(job: ClaimedJob, *, kind: KindSettings) -> ClaimedJob:
    """Returns the job as its handler sees it. An at-most-once job is on its only try, however it was enqueued."""
    return structs.replace(job, tries=1, max_tries=1) if kind.at_most_once else job


def _refuse_another_run(job: ClaimedJob, request: str, reason: str | None) -> Finish:
    """Fails an at-most-once job whose handler asks to run again. The store would too, but could not say why."""
    error = f"{request} needs another run of the task, which at_most_once forbids{f': {reason}' if reason else ''}"
    return failed(job.lease, error, Failure(INTERRUPTED.error_class, request))


def completed(
    write: Finish | Release, *, kind: KindSettings, progress: Any | None, follow_ups: Sequence[NewJob]
) -> Finish | Release:
    """Adds to a completion the data that comes from the run and from the kind.

    Args:
        write: The completion.
        kind: The settings of the job's kind.
        progress: The job's last progress, if that is not stored yet.
        follow_ups: The jobs to enqueue if the completion is a success.
    """
    write = with_next_pass_run(with_follow_ups(with_progress(write, progress), follow_ups), kind)
    return structs.replace(write, alone=True) if kind.ends_alone else write


def with_progress(write: Finish | Release, progress: Any | None) -> Finish | Release:
    """Adds the job's last unstored progress, if any, to a completion."""
    if progress is None:
        return write
    # No replay repeats the steps of a run that has succeeded.
    has_succeeded = isinstance(write, Finish) and write.outcome in (Outcome.DONE, Outcome.AGAIN)
    return structs.replace(
        write,
        progress=encode(progress, what="progress"),
        progress_step=step_of(progress),
        progress_after=None if has_succeeded else steps_before(progress),
    )


def with_aftermath(write: Write, aftermath: Aftermath) -> Write:
    """Adds what a manual retry must know to the completion of a job with steps, if that ends it without success."""
    if not isinstance(write, Finish) or write.outcome not in (Outcome.FAILED, Outcome.CANCELLED):
        return write
    raised_by = None if write.failure is None else write.failure.step
    failed_step = raised_by or aftermath.quoted_step(write.error or "")
    return structs.replace(write, failed_step=failed_step, undo_jobs=tuple(aftermath.undo_jobs))


def with_next_pass_run(write: Finish | Release, kind: KindSettings) -> Finish | Release:
    """Makes a completion schedule the next run if it ends the run of a pass, successfully or not."""
    if not kind.is_periodic or not isinstance(write, Finish) or write.outcome in (Outcome.RETRY, Outcome.AGAIN):
        return write
    return structs.replace(write, follows=kind.name, keyed=True)


def with_follow_ups(write: Finish | Release, follow_ups: Sequence[NewJob]) -> Finish | Release:
    """Adds follow-up jobs to a completion if it is a success."""
    if not follow_ups or not isinstance(write, Finish) or write.outcome not in (Outcome.DONE, Outcome.AGAIN):
        return write
    return structs.replace(write, follow_ups=tuple(follow_ups))


def not_committed(
    job: ClaimedJob, *, kind: KindSettings, write: Finish | Release | None, random: Random
) -> Finish | Release:
    """Returns the completion of a job whose `ctx.finish_with` transaction did not commit. It is never a success."""
    if write is not None and not (isinstance(write, Finish) and write.outcome in (Outcome.DONE, Outcome.AGAIN)):
        return write
    return failed_try(job, kind=kind, error=NOT_COMMITTED, failure=Failure("NotCommitted"), random=random)


def yielding(waiting: Sequence[int], running: Iterable[ClaimedJob]) -> set[JobId]:
    """Returns the jobs that should yield to more urgent ones: lowest priority first, then most recently started.

    Args:
        waiting: The priorities of the kind's due jobs, highest first.
        running: The jobs that fill the kind's slots, in the order in which they started.
    """
    least_urgent = sorted(reversed(list(running)), key=lambda job: job.priority)
    return {job.id for job, priority in zip(least_urgent, waiting, strict=False) if job.priority < priority}


def describe_error(error: BaseException) -> str:
    """Describes an exception in one line for `last_error`, such as `ValueError: no frame (shop.py:12)`.

    The text is truncated to the stored length. This function never raises, even if the exception's own methods do.
    """
    with suppress(BaseException):
        # The text of a task group's exception would not name the step.
        error = final_error(error) or error
    try:
        location = f" ({place})" if (place := place_of(error)) else ""
    except BaseException:
        location = ""
    try:
        message = " ".join(redact_whole(str(error))[:TEXT_BYTES_MAX].split())
    except BaseException as unreadable:
        message = f"its message cannot be read, because that raises {type(unreadable).__name__}"
    return cut_text(f"{type(error).__name__}{': ' if message else ''}{message}{location}")


def _stall_error(kind: KindSettings) -> str:
    return HUNG.format(quiet_s=kind.quiet_s) if kind.quiet_s else STALLED.format(lease_s=kind.stall_s or kind.lease_s)


def _clamp_wait(wait_s: float) -> float:
    # This argument order turns NaN into 0.
    return min(max(0.0, wait_s), WAIT_S_MAX)


def _cut_optional(text: str | None) -> str | None:
    return None if text is None else cut_text(text)
