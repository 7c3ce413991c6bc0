"""What a worker decides: which kinds to ask for, and what becomes of a job when its handler returns. Pure.

No clock, no database, no asyncio. The shells (`claim_loop` and `crew` in `rota.queue.io`) report what happened and do
what they are told.

Spec: job queue, "How a server takes a job", "Limits".
"""

import traceback
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import PurePath
from random import Random
from typing import Any, Final

from msgspec import structs

from rota.errors import ExecRefused, NotNow, PayloadError
from rota.ids import JobId
from rota.lease import Loss
from rota.queue import outcomes
from rota.queue.history import TryEnd
from rota.queue.job import ClaimedJob, Finish, NewJob, Outcome, Release, Scope
from rota.queue.kind import Kind
from rota.queue.outcomes import HandlerOutcome
from rota.queue.payloads.codec import TEXT_BYTES_MAX, cut_text, encode
from rota.queue.retry import WAIT_S_MAX, Fixed, wait_after
from rota.worker.child_messages import RunEnded, outcome_of

Write = Finish | Release
"""A completion: the database write that ends a run, by finishing the try or by returning the job to the queue."""

START_SHARE: Final = 0.5
"""A job begins only while so much of its lease is left."""
RENEW_SHARE: Final = 0.75
"""For a job that begins with less of its lease left, the start counts as progress, so that the lease is renewed."""

_DONE: Final = Outcome.DONE
"""For every job: to ask an enum for a member takes as long as to make a `Finish`."""

STALLED: Final = "The job made no progress for the lease time ({lease_s:g} s); its worker stopped it"
NOT_COMMITTED: Final = "The transaction of ctx.finish_with was not committed"
UNWRITTEN: Final = "The job's heartbeat could not be written for the lease time; its worker stopped it"


def handler_outcome(returned: Any, error: BaseException | None) -> HandlerOutcome | str | None:
    """Interprets how a handler ended. Workers, child processes and `rota.testing` all use this function.

    Args:
        returned: The handler's return value.
        error: The exception that it raised, if any.

    Returns:
        An outcome such as `Retry` or `Fail`. For a success, the result as JSON text, or None if there is no result.
    """
    if error is not None:
        if isinstance(error, NotNow):
            return outcomes.GiveBack(str(error), error.after_s)
        if isinstance(error, ExecRefused):
            # The same call would be refused again.
            return outcomes.Fail(describe_error(error))
        return outcomes.Retry(error=describe_error(error))
    if returned is None or isinstance(returned, HandlerOutcome):
        return returned
    try:
        return encode(returned, what="result")
    except PayloadError as unstorable:
        # A retry would repeat the work and fail in the same way.
        return outcomes.Fail(str(unstorable))


def settle(
    job: ClaimedJob, *, kind: Kind, returned: Any = None, error: BaseException | None = None, random: Random
) -> Write:
    """Returns the completion of a job whose handler has returned or raised.

    Args:
        job: The claimed job.
        kind: The settings of its kind.
        returned: An outcome such as `Retry(…)`, or any other value, which is the job's result.
        error: The exception that the handler raised, if any.
        random: The source of retry jitter.
    """
    if returned is None and error is None:
        return Finish(job.lease, _DONE)
    outcome = handler_outcome(returned, error)
    if outcome is None or isinstance(outcome, str):
        return Finish(job.lease, _DONE, result=outcome)
    keyed = job.dedupe_scope is Scope.QUEUED
    match outcome:
        case outcomes.Retry(after_s, reason):
            return failed_try(
                job, kind=kind, error=reason or "The handler asked for a retry", random=random, after_s=after_s
            )
        case outcomes.Snooze(after_s, reason):
            return Release(job.lease, wait_s=_bounded(after_s), reason=_clean(reason), keyed=keyed, how=TryEnd.SNOOZED)
        case outcomes.Again(after_s):
            return Finish(job.lease, Outcome.AGAIN, wait_s=_bounded(after_s), keyed=keyed)
        case outcomes.Yield():
            return Release(job.lease, keyed=keyed, how=TryEnd.YIELDED)
        case outcomes.GiveBack(reason, after_s):
            return Release(job.lease, wait_s=_bounded(after_s), reason=_clean(reason), keyed=keyed)
        case outcomes.Fail(reason):
            return Finish(job.lease, Outcome.FAILED, error=cut_text(reason))
        case outcomes.Cancelled(reason):
            return Finish(job.lease, Outcome.CANCELLED, error=_clean(reason))


def settle_child(job: ClaimedJob, *, kind: Kind, ended: RunEnded, random: Random) -> Finish | Release:
    """Decides what becomes of a job that a child process ran, from what the child said at its end."""
    if ended.final:
        return Finish(job.lease, Outcome.FAILED, error=cut_text(ended.error or ""))
    if ended.error is not None:
        return failed_try(job, kind=kind, error=ended.error, random=random)
    if ended.outcome is not None:
        return settle(job, kind=kind, returned=outcome_of(ended), random=random)
    return Finish(job.lease, Outcome.DONE, result=ended.result)


def failed_try(
    job: ClaimedJob,
    *,
    kind: Kind,
    error: str,
    random: Random,
    after_s: float | None = None,
    how: TryEnd | None = None,
) -> Finish:
    """A try that failed: again after a wait, or failed for good on the last one."""
    if job.tries >= job.max_tries:
        return Finish(job.lease, Outcome.FAILED, error=cut_text(error), how=how)
    try:
        wait_s = wait_after(kind.retry, job.tries, random=random) if after_s is None else after_s
    except BaseException as broken:
        # The end of the try must be written whatever the program's policy does.
        wait_s = Fixed().seconds
        note = f"the retry policy failed, so the job waits {wait_s:g} s: {describe_error(broken)}"
        error = f"{cut_text(error, bytes_max=TEXT_BYTES_MAX // 2)}; {note}"
    return Finish(
        job.lease,
        Outcome.RETRY,
        error=cut_text(error),
        wait_s=_bounded(wait_s),
        keyed=job.dedupe_scope is Scope.QUEUED,
        how=how,
    )


def unfit(job: ClaimedJob, error: PayloadError) -> Finish:
    """A payload that does not fit the handler's type fails the job at once: no later try could end otherwise."""
    return Finish(job.lease, Outcome.FAILED, error=cut_text(str(error)))


@dataclass(frozen=True, slots=True)
class Stop:
    """Why a handler ended that did not end by itself; several may be true."""

    loss: Loss | None = None
    cancel_asked: bool = False
    given_back: bool = False
    over: bool = False
    """Its lease has ended by the holder's clock."""
    started: bool = True
    """Its handler had been called."""
    killed: bool = False
    """Its child process was killed."""


def stopped(job: ClaimedJob, *, kind: Kind, why: Stop, random: Random) -> Finish | Release | None:
    """A job that was stopped. None where the lease is gone and nothing may be written."""
    how = TryEnd.KILLED if why.killed else TryEnd.STOPPED
    if why.loss is Loss.TAKEN:
        return None
    if not why.started and (why.given_back or not why.cancel_asked):
        return give_back_unbegun(job, kind=kind)
    if why.cancel_asked:
        return Finish(job.lease, Outcome.CANCELLED, how=how)
    if why.loss is Loss.STALLED:
        return failed_try(job, kind=kind, error=STALLED.format(lease_s=kind.lease_s), random=random, how=how)
    if why.loss is Loss.UNWRITTEN or why.over:
        return failed_try(job, kind=kind, error=UNWRITTEN, random=random, how=how)
    if why.given_back:
        return give_back(job)
    return failed_try(job, kind=kind, error="The handler was cancelled by its own code", random=random)


def could_not_stop(job: ClaimedJob, *, kind: Kind, random: Random, gone_in_s: float = 0.0) -> Finish:
    """A stalled job whose thread or blocked loop could not be stopped: its process ends, and only then may it go on.

    `gone_in_s`: how long the process may still be there; the next try does not start before.
    """
    error = STALLED.format(lease_s=kind.lease_s) + " by ending the process"
    ended = failed_try(job, kind=kind, error=error, random=random, how=TryEnd.FENCED)
    return structs.replace(ended, wait_s=max(ended.wait_s, gone_in_s)) if ended.outcome is Outcome.RETRY else ended


def give_back(job: ClaimedJob, *, wait_s: float | None = None) -> Release:
    """A job that a stopping server returns; it counts no try and keeps its place in line unless it has to wait."""
    return Release(job.lease, wait_s=wait_s, keyed=job.dedupe_scope is Scope.QUEUED)


def begins_too_late(*, left_s: float, lease_s: float) -> bool:
    """Whether so little of a lease is left that its job should not begin: it would soon be stopped, as if it had made
    no progress. Its claim was answered late, or the jobs before it kept the event loop."""
    return left_s < START_SHARE * lease_s


def give_back_unbegun(job: ClaimedJob, *, kind: Kind) -> Release:
    """A job that goes back although nobody stopped it: it has not begun, and does not count as started."""
    rate = kind.limits.rate
    return structs.replace(give_back(job), unstart_s=None if rate is None else rate.per_s)


def completed(
    write: Finish | Release, *, kind: Kind, progress: Any | None, follow_ups: Sequence[NewJob]
) -> Finish | Release:
    """The same, with all that a run and its kind add to an end.

    Args:
        write: what became of the job.
        kind: its settings.
        progress: its last progress, if that is not stored yet.
        follow_ups: the jobs that are added with a success.
    """
    if progress is not None or follow_ups or kind.runs_pass:
        # Hardly any end is like this.
        write = of_pass(with_follow_ups(with_progress(write, progress), follow_ups), kind)
    return structs.replace(write, alone=True) if kind.ends_alone else write


def with_progress(write: Finish | Release, progress: Any | None) -> Finish | Release:
    """The same, with the job's last progress if that is not stored yet."""
    if progress is None:
        return write
    return structs.replace(write, progress=encode(progress, what="progress"))


def of_pass(write: Finish | Release, kind: Kind) -> Finish | Release:
    """The same, with the next run of the pass if it ends a run of one, however it ended."""
    if not kind.runs_pass or not isinstance(write, Finish) or write.outcome in (Outcome.RETRY, Outcome.AGAIN):
        return write
    return structs.replace(write, follows=kind.name, keyed=True)


def with_follow_ups(write: Finish | Release, follow_ups: Sequence[NewJob]) -> Finish | Release:
    """The same, with the jobs that are added with a success; what is no success has none."""
    if not follow_ups or not isinstance(write, Finish) or write.outcome not in (Outcome.DONE, Outcome.AGAIN):
        return write
    return structs.replace(write, follow_ups=tuple(follow_ups))


def not_committed(job: ClaimedJob, *, kind: Kind, write: Finish | Release | None, random: Random) -> Finish | Release:
    """A job whose success its handler wrote, in a transaction that was not committed: the try has failed."""
    if write is not None and not (isinstance(write, Finish) and write.outcome in (Outcome.DONE, Outcome.AGAIN)):
        return write
    return failed_try(job, kind=kind, error=NOT_COMMITTED, random=random)


def yielding(waiting: Sequence[int], running: Iterable[ClaimedJob]) -> set[JobId]:
    """Which jobs make room for more urgent ones of their kind: the least urgent, and of those the ones begun last.

    Args:
        waiting: the priorities of due jobs, the highest first.
        running: the jobs that fill the kind's slots, in the order in which they began.
    """
    least_urgent = sorted(reversed(list(running)), key=lambda job: job.priority)
    return {job.id for job, priority in zip(least_urgent, waiting, strict=False) if job.priority < priority}


def describe_error(error: BaseException) -> str:
    """One line for last_error: the type, the message and the place, such as `ValueError: no frame (shop.py:12)`.

    It is cut to what a job keeps, and never raises, whatever the error does that a program has made.
    """
    try:
        frames = traceback.extract_tb(error.__traceback__)
        place = f" ({PurePath(frames[-1].filename).name}:{frames[-1].lineno})" if frames else ""
    except BaseException:
        place = ""
    try:
        message = " ".join(str(error)[:TEXT_BYTES_MAX].split())
    except BaseException as unsayable:
        message = f"its message cannot be read, because that raises {type(unsayable).__name__}"
    return cut_text(f"{type(error).__name__}{': ' if message else ''}{message}{place}")


def _bounded(wait_s: float) -> float:
    # In this order NaN becomes 0.
    return min(max(0.0, wait_s), WAIT_S_MAX)


def _clean(text: str | None) -> str | None:
    return None if text is None else cut_text(text)
