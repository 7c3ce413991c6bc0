"""The keyword options of a kind and of an enqueue as types, and the defaults of a kind's options. Pure."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, Literal, TypedDict

from rota.errors import SettingsError
from rota.formats.durations import Duration, to_seconds
from rota.queue.arguments.option_names import check_names
from rota.queue.declarations.error_rules import ErrorClasses, as_tuple
from rota.queue.declarations.kind_settings import Isolation
from rota.queue.limits import Limits, Rate
from rota.queue.new_job import JobOptions
from rota.queue.retry import RetryWaits

RETRY_OPTIONS: Final = ("max_tries", "retry", "retry_on")
"""The options that contradict `at_most_once`, except for `max_tries=1`."""
FOR_ENQUEUE: Final = ("priority", "options")
"""The options of a kind that an enqueue applies, and that are not fields of `KindSettings`."""


class KindOptions(TypedDict, total=False):
    """The options that `App.job` and `App.task` share."""

    limit: int | Literal["cpu"] | None
    """The concurrency limit in one worker process, 0 to 100,000; 0 turns the task off. `"cpu"` allows one job per CPU
    that the process may use, shared with the other tasks that have `limit="cpu"`. `ROTA_LIMIT_<TASK>` overrides it. The
    default is the setting `limit`."""
    fleet_limit: int | None
    """The concurrency limit across all workers, 1 to 100,000. `ROTA_FLEET_LIMIT_<TASK>` overrides it."""
    tenant_limit: int | None
    """The concurrency limit of each tenant across all workers, 1 to 100,000. It implies `fair`."""
    fair: bool
    """Serves tenants round-robin, one job each. Priority then orders the jobs within each tenant."""
    rate: Rate | None
    """A rate limit across all workers: `rota.Rate(100, per_s=60)` starts at most 100 jobs in any 60 seconds."""
    urgent_priority: int | None
    """With `limit="cpu"`, reserves a quarter of the CPUs for jobs of at least this priority."""
    lease_s: Duration | None
    """How long a job may run without reporting progress before it is stopped, 1 to 86,400 seconds. The default is the
    setting `lease_s`."""
    heartbeat_s: Duration | None
    """How often a job's lease is renewed, from 0.1 seconds to half of the lease. The default is the setting
    `heartbeat_s`."""
    max_tries: int | None
    """The number of tries (attempts) before a job fails, 1 to 1,000. The default is the setting `max_tries`."""
    retry: RetryWaits | None
    """The backoff after a failed try: `rota.Fixed(...)` or `rota.Exponential(...)`. The default is a fixed 30
    seconds."""
    retry_on: ErrorClasses | None
    """An exception class, or a tuple or list of them. Only these and their subclasses are retried: any other exception
    fails the job at once. By default, every exception is retried."""
    fail_on: ErrorClasses | None
    """The exception classes that fail the job at once, even if they also match `retry_on`."""
    isolation: Isolation
    """Where the task runs. `"auto"` runs an async function on the event loop and a plain function in a thread.
    `"process"` runs either in a child process, which can be killed."""
    exec: Sequence[str]
    """The exec server services that the jobs need. A worker claims these jobs only while every service is offered, and
    only up to its share of their slots."""
    ends_alone: bool
    """Commits each job's outcome in its own transaction instead of batching outcomes. The outcome is durable sooner, at
    a higher cost per job."""
    keep_s: Duration | None
    """How long ended jobs are kept, from 0 seconds to ten years. The default is the setting `keep_days`."""
    keep_failed_s: Duration | None
    """How long failed jobs are kept. They are never deleted sooner than other jobs. The default is the setting
    `keep_failed_days`."""
    queue: str | None
    """The queue of the task's jobs, unless an enqueue names another. The default is `default`."""
    priority: int | None
    """The priority of the task's jobs, unless `options` or an enqueue gives another. Higher priorities run first."""
    options: Callable[..., Mapping[str, Any] | None] | None
    """A function that returns the options of each job, such as `tenant` and `dedupe`, as a dict. It gets those of the
    task's arguments that it names, or for `App.job` the payload. The options of an enqueue override them."""
    on_failure: str | Callable[..., Any] | None
    """Another task, or its name, to enqueue in the transaction that fails a job of this task for good. Its payload is a
    `JobFailure`. A cancelled job does not count as failed."""
    timeout_s: Duration | None
    """The time limit of one try, from a millisecond to a year. A try that runs longer is stopped and counts as failed.
    A plain function with a timeout runs in a child process, because a thread cannot be stopped. The timeout pauses
    while a call of the job waits for an exec server or a runner. See docs/guide/timeouts-and-cancellation.md."""
    at_most_once: bool
    """Never starts a job again once its function has started, even after a crash or a shutdown. The job fails instead.
    If you write out False, a job with `max_tries=1` runs again after a crash that another job may have caused. See
    docs/guide/delivery-guarantees.md."""
    compensate: bool
    """Cancelling a job that has begun its steps does not stop it. Its steps raise `JobCancelled`, and it can run
    further steps to undo its work. See docs/guide/steps.md."""
    step_threads: int | None
    """How many steps with plain functions one job runs at once, 1 to 1,000. The default is 32, and more if they block
    or would miss an asyncio timeout. See docs/guide/steps.md."""


class TaskOptions(KindOptions, total=False):
    """The options of `App.task`."""

    aliases: list[str] | tuple[str, ...]
    """The task's former names, whose jobs it runs too. See docs/guide/tasks.md#changing-a-task."""
    upgrade: Callable[[dict[str, Any]], Mapping[str, Any]] | None
    """Takes the stored arguments of a job that has a former name or does not fit the named parameters, and returns
    the current ones."""


class HandlerOptions(KindOptions, total=False):
    """The options of `App.job`."""

    payload: Any
    """The type that the payload is decoded into. The default is the annotation of the function's second parameter."""


TASK_DEFAULTS: Final = frozendict(
    fair=False, isolation="auto", exec=(), ends_alone=False, at_most_once=False, compensate=False, payload=Any
)
"""The defaults of `HandlerOptions` other than None."""


class EnqueueOptions(JobOptions, total=False):
    """The options of `Task.using`."""

    conn: Any
    """Your own connection (asyncpg, psycopg or SQLAlchemy). The job is added in its transaction, and exists only if
    that commits. Without `conn`, the job joins Django's open transaction, or else is committed when the call
    returns."""
    database: str | None
    """The name of one of several databases, as for `App.on`."""


def check_defaults(defaults: Mapping[str, Any]) -> None:
    """Raises `SettingsError` for an option that an app cannot give to all its tasks."""
    check_names(defaults, known=KindOptions, where="App(defaults=…)", error=SettingsError)
    if callable(defaults.get("on_failure")):
        raise SettingsError("App(defaults=…) takes on_failure as the name of a task, which the app declares later.")
    for name in defaults.keys() & FOR_ENQUEUE:
        raise SettingsError(f"App(defaults=…) cannot have {name}. Give it to each task, or use an enqueue middleware.")


def with_defaults(options: Mapping[str, Any], defaults: Mapping[str, Any], *, name: object) -> dict[str, Any]:
    """Returns a kind's options with those of the app's defaults that they do not override or contradict."""
    merged = {**defaults, **options}
    runs_again = options.get("compensate") or any(options.get(one, 1) != 1 for one in RETRY_OPTIONS)
    contradicted = [
        *((*RETRY_OPTIONS, "compensate") if options.get("at_most_once") else ()),
        *(["at_most_once"] if runs_again and defaults.get("at_most_once") else ()),
        *(["timeout_s"] if options.get("isolation") == "thread" else ()),
        *(["isolation"] if options.get("timeout_s") and merged.get("isolation") == "thread" else ()),
        *(["heartbeat_s"] if "lease_s" in options else ()),
        *(["urgent_priority"] if merged.get("limit") != "cpu" else ()),
        *(["on_failure"] if defaults.get("on_failure") == name else ()),
    ]
    return {option: value for option, value in merged.items() if option in options or option not in contradicted}


def kind_fields(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a kind's options as the fields of `KindSettings`, without validating them. None leaves a field open."""
    fields: dict[str, Any] = {**dict.fromkeys(HandlerOptions.__annotations__), **TASK_DEFAULTS, **options}
    for name in ("lease_s", "heartbeat_s", "keep_s", "keep_failed_s", "timeout_s"):
        fields[name] = to_seconds(fields[name])
    for name in ("retry_on", "fail_on"):
        fields[name] = as_tuple(fields[name])
    if isinstance(fields["exec"], str):
        fields["exec"] = (fields["exec"],)
    elif isinstance(fields["exec"], Iterable):
        fields["exec"] = tuple(fields["exec"])
    fields["limits"] = Limits(*map(fields.pop, ("fleet_limit", "tenant_limit", "fair", "rate")))
    fields["payload_type"] = fields.pop("payload")
    for name in FOR_ENQUEUE:
        del fields[name]
    # A False that is written out differs from the default.
    fields["at_most_once"] = options.get("at_most_once")
    return fields
