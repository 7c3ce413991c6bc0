"""Checks the names of keyword options against the TypedDict that declares them. Pure."""

from collections.abc import Iterable
from typing import Final
lazy import difflib

_FROM_OTHER_QUEUES: Final = {
    "acks_late": "Leave it out: a job always stays in the queue until it has ended. For False, use at_most_once.",
    "autoretry_for": "Use retry_on.",
    "base": "Share options with rota.App(defaults=…), and behaviour with @app.middleware.",
    "bind": "Leave it out, and call rota.current() for the job's context.",
    "countdown": "Use delay_s.",
    "default_retry_delay": "Use retry=rota.Fixed(…).",
    "dont_autoretry_for": "Use fail_on.",
    "eta": "Use run_after.",
    "expires": "A deadline belongs to a job: set it with .using(expires=…).",
    "headers": "Use .using(metadata=…).",
    "ignore_result": "Leave it out, and return None to store no result.",
    "link": "Call rota.current().enqueue(…) in the task.",
    "link_error": "Use the task's option on_failure.",
    "lock": "Use .using(order_key=…).",
    "max_retries": "Use max_tries, which also counts the first try.",
    "pass_context": "Leave it out, and call rota.current() for the job's context.",
    "queue_name": "Use queue.",
    "queueing_lock": "Use .using(dedupe=rota.queued_key(…)).",
    "rate_limit": "Use rate=rota.Rate(…).",
    "retry_backoff": "Use retry=rota.Exponential(…).",
    "retry_backoff_max": "Use retry=rota.Exponential(cap_s=…).",
    "retry_jitter": "Use retry=rota.Exponential(jitter=…).",
    "retry_kwargs": "Use max_tries and retry.",
    "role": "Use queue.",
    "soft_time_limit": "Use timeout_s.",
    "takes_context": "Leave it out, and call rota.current() for the job's context.",
    "task_id": "Rota chooses the ID. To prevent duplicates, use .using(dedupe=rota.open_key(…)).",
    "time_limit": "Use timeout_s.",
    "track_started": "Leave it out: Rota always records that a job is running.",
}
"""Advice for the option names of Celery, Procrastinate, Django's tasks and Rota's SQL."""


def check_names(given: Iterable[str], *, known: type, where: str, error: type[Exception]) -> None:
    """Raises `error`, with advice, for the first name that is not a key of the TypedDict `known`."""
    names = list(known.__annotations__)
    for name in given:
        if name not in names:
            close = difflib.get_close_matches(name, names, n=1)
            guess = f"Did you mean {close[0]}?" if close else f"Its options: {', '.join(names)}."
            raise error(f"{where} has no option {name!r}. {_FROM_OTHER_QUEUES.get(name, guess)}")
