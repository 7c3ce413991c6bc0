"""Decides when the tries of steps start: after which backoff, if at all, and how many at once."""

import math
from collections.abc import Sequence
from enum import Enum, auto
from random import Random
from typing import Final

from msgspec import Struct

from rota.errors import StepFailed
from rota.queue.declarations.error_rules import Ancestry, forbid_retry
from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.failures import Failure
from rota.queue.history.tries import EndReason
from rota.queue.outcomes import Cancelled
from rota.queue.retry import WAIT_S_MAX, Fixed, RetryWaits, wait_after
from rota.queue.steps import POSTPONED, Step

CANCELLED: Final = "rota.Cancelled"
"""The error class of a step that has asked to cancel its job."""


class TryState(Enum):
    """How far one try of a step has got."""

    RUNNING = auto()
    RETURNED = auto()
    """Its function has returned. The result may or may not be recorded."""
    DONE = auto()
    FAILED = auto()


class FailedTry(Struct, frozen=True):
    """Why the try of a step failed.

    Attributes:
        error: The exception in one line.
        ancestries: Its classes, to match against `retry_on` and `fail_on`.
        final: Whether another try cannot help.
        after_s: The delay that the step asked for, as with `rota.Retry`.
        is_rerun: Whether the step is postponed to run on another runner. Its caller does not see the error.
    """

    error: str
    failure: Failure
    ancestries: tuple[Ancestry, ...] = ()
    final: bool = False
    after_s: float | None = None
    end_reason: EndReason = EndReason.OTHER
    is_rerun: bool = False

    @property
    def is_postponed(self) -> bool:
        """Whether the step has only asked to run later, which counts no try."""
        return self.failure.error_class == POSTPONED


def backoff_of_kind(
    kind: KindSettings, tries: int, ancestries: tuple[Ancestry, ...], *, random: Random
) -> float | None:
    """Returns the kind's delay after try number `tries`, or None if the kind does not retry this error."""
    if forbid_retry(ancestries, retry_on=kind.retry_on, fail_on=kind.fail_on):
        return None
    return _backoff(kind.retry, tries, random)


def retry_in_s(
    failed: FailedTry, *, tries: int, max_tries: int, retry: RetryWaits | None, of_kind: float | None, random: Random
) -> float | None:
    """Returns the delay before a step's next try, or None if it has failed.

    Args:
        failed: The try that has failed.
        tries: Its number.
        max_tries: The step's limit.
        retry: The step's own policy, if it has one.
        of_kind: The result of `backoff_of_kind`.
        random: The source of jitter.
    """
    if failed.is_postponed:
        return _clamped(failed.after_s or 0.0)
    if failed.final or of_kind is None or tries >= max_tries:
        return None
    if failed.after_s is not None:
        return _clamped(failed.after_s)
    return of_kind if retry is None else _backoff(retry, tries, random)


def step_failed(step: Step) -> StepFailed | Cancelled:
    """Returns the error that every run gets from a step whose last try has failed."""
    if step.error_class == CANCELLED:
        return Cancelled(step.error or None)
    tries = "1 try" if step.tries == 1 else f"{step.tries} tries"
    message = f"Step {step.name!r} failed after {tries}: {step.error}"
    return StepFailed(message, step=step.name, error_class=step.error_class or "", error=step.error or "")


def _backoff(policy: RetryWaits, tries: int, random: Random) -> float:
    try:
        return _clamped(wait_after(policy, tries, random=random))
    except Exception:
        # The failed try must be stored even if the application's retry policy raises.
        return Fixed().seconds


def _clamped(wait_s: float) -> float:
    # This argument order turns NaN into 0.
    return float(min(max(0.0, wait_s), WAIT_S_MAX))


def threads_needed(left_s: float, *, waited_s: float, waiting: int, running_s: Sequence[float], each_s: float) -> int:
    """Returns how many plain functions must run at once to end before a deadline, with a fifth of the time to spare.

    Args:
        left_s: The time until the deadline.
        waited_s: How long functions have been waiting for threads.
        waiting: How many are waiting.
        running_s: How long each of the others has been running.
        each_s: How long a function takes, as far as is known.
    """
    if left_s <= each_s or left_s == math.inf:
        return 0
    whole_s, everything = waited_s + left_s, waiting + len(running_s)
    last_start_s = left_s - min(whole_s / 5, left_s / 2) - each_s
    # Once such slow functions have returned, it may be too late to start the others.
    if each_s >= whole_s / 4 or last_start_s <= 0:
        return everything
    work_s = waiting * each_s + sum(max(0.0, each_s - ran_s) for ran_s in running_s)
    return min(math.ceil(work_s / last_start_s), everything)
