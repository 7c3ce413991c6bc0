"""Validates the arguments of the step calls. Each function raises a `StepError` that names the step."""

import inspect
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any

from rota.errors import JobNotFound, PayloadError, StepError
from rota.formats.durations import to_seconds
from rota.model.ids import JobId
from rota.queue.arguments.validation import DELAY_S_MAX, FIRST, LAST, is_number
from rota.queue.new_job import job_id_of
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.scalars import to_builtin
from rota.queue.retry import policy_faults
from rota.queue.steps import NAME_LENGTH_MAX


def checked_name(name: Any) -> str:
    """Returns the name of a step as a plain string."""
    if type(name) is str and 0 < len(name) <= NAME_LENGTH_MAX and name.isprintable():
        return name
    text = to_builtin(name)
    if not isinstance(text, str):
        shown = getattr(name, "__name__", None) or repr(name)[:80]
        raise StepError(f"Invalid step name {shown}: the first argument is the step's name, a string such as 'charge'.")
    if not 0 < len(text) <= NAME_LENGTH_MAX:
        raise StepError(f"Invalid step name {text[:50]!r}: use 1 to {NAME_LENGTH_MAX} characters.")
    try:
        check_text(f"The step name {text!r}", text)
    except PayloadError as error:
        raise StepError(str(error)) from None
    return text


def not_a_function(name: Any, function: Any) -> StepError:
    """Returns the error for a step whose function cannot be called."""
    if inspect.iscoroutine(function):
        # It would otherwise warn that it was never awaited.
        function.close()
    name = checked_name(name)
    return StepError(
        f"Step {name!r} needs a function, and got a {type(function).__name__}. Pass the function and its arguments "
        f"without calling it: ctx.step({name!r}, function, argument)."
    )


def check_retries(name: str, max_tries: Any, retry: Any) -> None:
    """Checks the options `max_tries` and `retry` of a step. Each may be None."""
    if max_tries is not None and not is_number(max_tries, 1, 1000, whole=True):
        raise StepError(f"Step {name!r} has max_tries={max_tries!r}; give a whole number, 1 to 1,000.")
    for valid, problem in () if retry is None else policy_faults(retry):
        if not valid:
            raise StepError(f"Step {name!r} {problem}.")


def sleep_end(name: str, duration: Any) -> tuple[float | None, datetime | None]:
    """Returns the seconds that a sleep lasts, or else the time at which it ends."""
    value = to_builtin(to_seconds(duration))
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise StepError(f"Step {name!r} sleeps until a time without a time zone: give one, such as tzinfo=UTC.")
        if not FIRST <= value <= LAST:
            raise StepError(f"Step {name!r} sleeps until {value}: use a time in the years 2 to 9998.")
        return None, value
    if not is_number(value, 0, DELAY_S_MAX):
        raise StepError(
            f"Step {name!r} cannot sleep for {duration!r}: give 0 to {DELAY_S_MAX:,} seconds, a timedelta, or the "
            "datetime at which to continue."
        )
    return float(value), None


def wait_timeout(name: str, timeout_s: Any, *, may_be_over: bool = False) -> float | None:
    """Returns the timeout of a wait in seconds, or None if it has none. With `may_be_over`, a negative one is 0."""
    if timeout_s is None:
        return None
    seconds = to_builtin(to_seconds(timeout_s))
    if may_be_over and is_number(seconds, -DELAY_S_MAX, 0):
        return 0.0
    if not is_number(seconds, 0, DELAY_S_MAX):
        raise StepError(
            f"Step {name!r} has timeout_s={timeout_s!r}; give 0 to {DELAY_S_MAX:,} seconds or a timedelta, or None "
            "for no timeout."
        )
    return float(seconds)


def step_timeout(name: str, timeout_s: Any) -> float:
    """Returns the timeout of a step's try in seconds."""
    seconds = wait_timeout(name, timeout_s)
    if not seconds:
        raise StepError(f"Step {name!r} has timeout_s={timeout_s!r}; give more than 0, or None for no timeout.")
    return seconds


def checked_topic(name: str, topic: Any) -> str:
    """Returns the name of the messages that a receive takes, as a plain string."""
    try:
        return checked_name(topic)
    except StepError:
        raise StepError(
            f"Step {name!r} has the topic {topic!r:.80}; give the name that app.send uses, a string of 1 to "
            f"{NAME_LENGTH_MAX} characters."
        ) from None


def joined_jobs(name: str, jobs: Any) -> list[Any]:
    """Returns the jobs of a join as a list."""
    if isinstance(jobs, str | bytes | Mapping) or not isinstance(jobs, Iterable):
        raise StepError(f"Step {name!r} needs a list of jobs, such as [child], and got {type(jobs).__name__}.")
    return list(jobs)


def joined_ids(name: str, jobs: Any, *, own_id: JobId) -> list[JobId]:
    """Returns the ids of the jobs of a join, in order."""
    given = joined_jobs(name, jobs)
    if unawaited := [job for job in given if inspect.iscoroutine(job)]:
        for coroutine in unawaited:
            coroutine.close()
        raise StepError(f"Step {name!r} joins a coroutine: pass the result of `await ctx.spawn(…)`.")
    try:
        ids = [job_id_of(job) for job in given]
    except JobNotFound as error:
        raise StepError(f"Step {name!r} cannot join its jobs: {error}") from None
    if own_id in ids:
        raise StepError(f"Step {name!r} joins the job itself, which would wait forever.")
    return ids
