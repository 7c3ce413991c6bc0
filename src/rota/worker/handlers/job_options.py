"""The keyword options of a kind and of an enqueue as types, and the check of their names. Pure."""

import difflib
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, Literal, TypedDict

from rota.errors import RotaError
from rota.formats.durations import Duration
from rota.queue.declarations.error_rules import ErrorClasses
from rota.queue.declarations.kind_settings import Isolation
from rota.queue.limits import Rate
from rota.queue.new_job import JobOptions
from rota.queue.retry import RetryWaits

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
    "priority": "A priority belongs to a job: set it with .using(priority=…).",
    "queue_name": "Use queue.",
    "queueing_lock": "Use .using(dedupe=rota.queued_key(…)).",
    "rate_limit": "Use rate=rota.Rate(…).",
    "retry_backoff": "Use retry=rota.Exponential(…).",
    "retry_backoff_max": "Use retry=rota.Exponential(cap_s=…).",
    "retry_jitter": "Use retry=rota.Exponential(jitter=…).",
    "retry_kwargs": "Use max_tries and retry.",
    "soft_time_limit": "Use timeout_s.",
    "takes_context": "Leave it out, and call rota.current() for the job's context.",
    "task_id": "Rota chooses the ID. To prevent duplicates, use .using(dedupe=rota.open_key(…)).",
    "time_limit": "Use timeout_s.",
    "track_started": "Leave it out: Rota always records that a job is running.",
}
"""Advice for the option names of Celery, Procrastinate and Django's tasks."""

RETRY_OPTIONS: Final = ("max_tries", "retry", "retry_on")
"""The options that contradict `at_most_once`, except for `max_tries=1`."""


class KindOptions(TypedDict, total=False):
    """The options that `App.job` and `App.task` share. `App.job` documents them."""

    limit: int | Literal["cpu"] | None
    fleet_limit: int | None
    tenant_limit: int | None
    fair: bool
    rate: Rate | None
    urgent_priority: int | None
    lease_s: Duration | None
    heartbeat_s: Duration | None
    max_tries: int | None
    retry: RetryWaits | None
    retry_on: ErrorClasses | None
    fail_on: ErrorClasses | None
    isolation: Isolation
    exec: Sequence[str]
    ends_alone: bool
    keep_s: Duration | None
    keep_failed_s: Duration | None
    queue: str | None
    role: str | None
    on_failure: str | Callable[..., Any] | None
    timeout_s: Duration | None
    at_most_once: bool
    compensate: bool
    step_threads: int | None


class EnqueueOptions(JobOptions, total=False):
    """The options of `Task.using`. `App.enqueue` documents them, and `database` is a name for `App.on`."""

    conn: Any
    database: str | None


def with_defaults(options: Mapping[str, Any], defaults: Mapping[str, Any], *, name: object) -> dict[str, Any]:
    """Returns a kind's options with those of the app's defaults that they do not override or contradict."""
    merged = {**defaults, **options}
    runs_again = options.get("compensate") or any(options.get(one, 1) != 1 for one in RETRY_OPTIONS)
    contradicted = [
        *((*RETRY_OPTIONS, "compensate") if options.get("at_most_once") else ()),
        *(["at_most_once"] if runs_again and defaults.get("at_most_once") else ()),
        *(["timeout_s"] if options.get("isolation") == "thread" else ()),
        *(["isolation"] if options.get("timeout_s") and merged.get("isolation") == "thread" else ()),
        *(("queue", "role") if options.keys() & {"queue", "role"} else ()),
        *(["heartbeat_s"] if "lease_s" in options else ()),
        *(["urgent_priority"] if merged.get("limit") != "cpu" else ()),
        *(["on_failure"] if defaults.get("on_failure") == name else ()),
    ]
    return {option: value for option, value in merged.items() if option in options or option not in contradicted}


def check_names(given: Iterable[str], *, known: type, where: str, error: type[RotaError]) -> None:
    """Raises `error`, with advice, for the first name that is not a key of the TypedDict `known`."""
    names = list(known.__annotations__)
    for name in given:
        if name not in names:
            close = difflib.get_close_matches(name, names, n=1)
            guess = f"Did you mean {close[0]}?" if close else f"Its options: {', '.join(names)}."
            raise error(f"{where} has no option {name!r}. {_FROM_OTHER_QUEUES.get(name, guess)}")
