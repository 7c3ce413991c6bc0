"""Validates the arguments of an enqueue before anything is sent, and builds a `NewJob`.

The database validates jobs again (`rota.job_ok`), because they can also be enqueued in SQL.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, Final

from rota.durations import Duration, to_seconds
from rota.errors import BatchNotFound, EnqueueError, JobNotFound
from rota.ids import BatchId, JobId
from rota.queue.after import After, IfFailed, checked_after, runs_after_failure
from rota.queue.job import Dedupe, Enqueued, NewJob, OnDuplicate, Scope
from rota.queue.kind import TIMEOUT_RANGE, TIMEOUT_S_MAX, TIMEOUT_S_MIN
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.round_trip import PayloadType, encode_for_unknown_handler
from rota.queue.payloads.scalars import to_builtin
from rota.queue.validation import PRIORITY_MAX, as_uuid, is_number

KIND_NAME: Final = "__rota_kind__"
"""The attribute of a handler function that holds the name of its kind, so that a child process can find it."""
PAYLOAD_TYPES: Final = "__rota_payload_types__"
"""The attribute of a handler function that holds a function which returns the `PayloadType` of any kind in its app."""
TIMEOUT_CHECK: Final = "__rota_timeout_check__"
"""The attribute of a handler function that holds a function which checks that a kind of its app allows a timeout."""
TENANT_CHECK: Final = "__rota_tenant_check__"
"""The attribute of a handler function that holds a function which checks that a tenant lives in its job's database."""

TASK_OPTIONS: Final = "__rota_options__"
"""The attribute of a task that holds the options given to `using`."""

TENANT_MAX: Final = 200
"""The longest tenant name. It is indexed together with the kind, and PostgreSQL limits the size of index entries."""
DELAY_S_MAX: Final = 3_155_760_000
"""The longest delay: 100 years, as in the SQL function `rota.enqueue`."""
FIRST: Final = datetime(2, 1, 1, tzinfo=UTC)
LAST: Final = datetime(9998, 12, 31, tzinfo=UTC)
"""The range of `run_after`. It keeps the time within Python's years 1 to 9999 in every time zone."""


def describe(
    kind: str,
    payload: Any = None,
    *,
    priority: int = 0,
    tenant: str | None = None,
    dedupe: Dedupe | None = None,
    run_after: datetime | None = None,
    delay_s: Duration | None = None,
    max_tries: int | None = None,
    timeout_s: Duration | None = None,
    parent: JobId | None = None,
    after: After = None,
    if_failed: IfFailed = "cancel",
    trace: str | None = None,
    payload_type: PayloadType | None = None,
) -> NewJob:
    """Validates the arguments and returns a `NewJob`. `App.enqueue` documents those not listed here.

    Args:
        trace: The `traceparent` of the span that enqueues the job.
        payload_type: The type that the kind's handler takes, or None if this program does not declare the kind.

    Raises:
        PayloadError: The payload is invalid. The error has the path of the field.
        EnqueueError: Another argument is invalid.
    """
    kind = _checked_kind(kind)
    # Skip the checks for default values. In a bulk enqueue, the database is idle while this runs for each job.
    if tenant is not None:
        tenant = to_builtin(tenant)
        _check_tenant(tenant)
    if type(priority) is not int or priority:
        priority = to_builtin(priority)
        check_priority(priority)
    seconds = None if delay_s is None else to_builtin(to_seconds(delay_s))
    if dedupe is not None:
        dedupe = _checked_dedupe(dedupe)
        if dedupe.wait_s is not None:
            if run_after is not None or delay_s is not None:
                raise EnqueueError("A debounce key sets the job's delay itself: leave out run_after and delay_s.")
            seconds = dedupe.wait_s
    if run_after is not None or seconds is not None:
        run_after = to_builtin(run_after)
        check_times(run_after, seconds)
    if max_tries is not None:
        max_tries = to_builtin(max_tries)
        if not is_number(max_tries, 1, 1000, whole=True):
            raise EnqueueError(f"Invalid max_tries={max_tries!r}: use a whole number from 1 to 1,000.")
    limit_s = None if timeout_s is None else _checked_timeout(timeout_s)
    parent_id = None if parent is None else _parent_id(parent)
    text = encode_for_unknown_handler(payload) if payload_type is None else payload_type.encode(payload)
    awaited = () if after is None else checked_after(after)
    runs_anyway = if_failed != "cancel" and runs_after_failure(if_failed)
    return NewJob(
        kind, text, priority, tenant, dedupe, run_after, seconds, max_tries, trace, parent_id, None, limit_s, awaited,
        runs_anyway,
    )  # fmt: skip


def unchanged(job: NewJob, *others: object) -> NewJob:
    """Returns a job that was passed instead of a kind. Raises `EnqueueError` unless all other arguments are None."""
    if any(other is not None for other in others):
        raise EnqueueError(
            f"The job of kind {job.kind!r} is already built, so it takes no payload and no options. "
            "Give them to app.new(…), or to the task's .using(…).new(…)."
        )
    return job


def check_no_options(kind: object) -> None:
    """Raises `EnqueueError` for the result of a task's `using` where only its name is used, which would lose them."""
    if getattr(kind, TASK_OPTIONS, None):
        raise EnqueueError("The options of using() apply only to the task's own methods: pass task.using(…).new(…).")


def kind_of(kind: str | Callable[..., Any]) -> str:
    """Returns the name of a kind, given either as a name or as its handler.

    Raises:
        EnqueueError: The function is not a handler.
    """
    if isinstance(kind, str):
        return kind
    name: str | None = getattr(kind, KIND_NAME, None)
    if name is None:
        raise EnqueueError(
            f"{getattr(kind, '__name__', repr(kind))} is not a handler. "
            "Decorate it with @app.job, or pass the name of a kind."
        )
    return name


def payload_type_for(kind: str | Callable[..., Any], *, caller: Callable[..., Any]) -> PayloadType | None:
    """Returns the payload type of `kind`, for a job that the handler `caller` enqueues, or None if it is unknown.

    A kind that is given by name is looked up in the caller's app.
    """
    lookup: Callable[[str], PayloadType | None] | None = getattr(
        caller if isinstance(kind, str) else kind, PAYLOAD_TYPES, None
    )
    return None if lookup is None else lookup(kind_of(kind))


def check_timeout_for(kind: str | Callable[..., Any], *, caller: Callable[..., Any]) -> None:
    """Raises `EnqueueError` if a timeout could not stop a job of `kind`, which is found as in `payload_type_for`."""
    check: Callable[[str], None] | None = getattr(caller if isinstance(kind, str) else kind, TIMEOUT_CHECK, None)
    if check is not None:
        check(kind_of(kind))


def check_priority(priority: Any) -> None:
    """Raises `EnqueueError` unless this is a valid priority."""
    if not is_number(priority, -PRIORITY_MAX, PRIORITY_MAX, whole=True):
        raise EnqueueError(f"Invalid priority={priority!r}: use a whole number. Higher priorities run first.")


def check_times(run_after: Any, delay_s: Any) -> None:
    """Raises `EnqueueError` if `run_after` or `delay_s` is invalid, or if both are given."""
    if run_after is not None:
        if not isinstance(run_after, datetime):
            raise EnqueueError(f"Invalid run_after={run_after!r}: use a datetime with a time zone.")
        if run_after.tzinfo is None:
            raise EnqueueError("run_after has no time zone: give one, such as datetime.now(UTC) + timedelta(hours=1).")
        if delay_s is not None:
            raise EnqueueError("Give run_after or delay_s, not both.")
        if not FIRST <= run_after <= LAST:
            raise EnqueueError(f"Invalid run_after={run_after}: use a time in the years 2 to 9998.")
    if delay_s is not None and not is_number(delay_s, 0, DELAY_S_MAX):
        raise EnqueueError(f"Invalid delay_s={delay_s!r}: use seconds from 0 to {DELAY_S_MAX:,}.")


@lru_cache(maxsize=256)
def _checked_kind(kind: str) -> str:
    if not kind or len(kind) > 200:
        raise EnqueueError(f"Invalid kind {kind[:50]!r}: use a name of 1 to 200 characters.")
    check_text("kind", kind)
    return str.__str__(kind)


def _checked_timeout(timeout_s: Any) -> float:
    seconds = to_builtin(to_seconds(timeout_s))
    if not is_number(seconds, TIMEOUT_S_MIN, TIMEOUT_S_MAX):
        raise EnqueueError(f"Invalid timeout_s={timeout_s!r}: use {TIMEOUT_RANGE}.")
    return float(seconds)


def _parent_id(parent: Any) -> JobId:
    found = as_uuid(parent)
    if found is None:
        raise EnqueueError(f"parent={parent!r} is not a job id: pass the id that enqueue returned.")
    return JobId(found)


def _check_tenant(tenant: Any) -> None:
    if not isinstance(tenant, str):
        raise EnqueueError(f"Invalid tenant={tenant!r}: use a string.")
    if len(tenant) > TENANT_MAX:
        raise EnqueueError(f"A tenant's name has at most {TENANT_MAX} characters, and {tenant[:30]!r}… has more.")
    check_text("tenant", tenant)


def _checked_dedupe(dedupe: object) -> Dedupe:
    if not isinstance(dedupe, Dedupe):
        raise EnqueueError(f"Invalid dedupe={dedupe!r}: use rota.open_key(…) or another *_key function.")
    if type(dedupe.key) is not str or dedupe.window_s is not None or dedupe.wait_s is not None:
        dedupe = replace(
            dedupe, key=to_builtin(dedupe.key), window_s=to_builtin(dedupe.window_s), wait_s=to_builtin(dedupe.wait_s)
        )
    key: object = dedupe.key
    if not isinstance(key, str):
        raise EnqueueError(f"A dedupe key must be a string, not {type(key).__name__}: use str(…).")
    if dedupe.twin is OnDuplicate.DEBOUNCE and not is_number(dedupe.wait_s, 0, DELAY_S_MAX):
        raise EnqueueError(f"Invalid wait_s={dedupe.wait_s!r} of a debounce key: give 0 to {DELAY_S_MAX:,} seconds.")
    if dedupe.scope is Scope.THROTTLE and dedupe.window_s is None:
        raise EnqueueError("A throttle key needs window_s: give a number of seconds.")
    check_text("dedupe key", dedupe.key)
    if not 1 <= len(dedupe.key) <= 500:
        raise EnqueueError("A dedupe key must have 1 to 500 characters.")
    if dedupe.window_s is not None and not (is_number(dedupe.window_s, 0, DELAY_S_MAX) and dedupe.window_s > 0):
        raise EnqueueError(
            f"Invalid window {dedupe.window_s!r} for a key: use more than 0 and at most {DELAY_S_MAX:,} seconds."
        )
    return dedupe


def job_id_of(value: Any) -> JobId:
    """Returns the job id for a UUID, its text, or the result of an enqueue. Raises `JobNotFound` for anything else."""
    found = as_uuid(value.id if isinstance(value, Enqueued) else value)
    if found is None:
        raise JobNotFound(f"{value!r} is not a job id: pass the result of enqueue, its id, or the id as a string.")
    return JobId(found)


def batch_id_of(value: Any) -> BatchId:
    """Returns the batch id for a UUID or its text. Raises `BatchNotFound` for anything else."""
    found = as_uuid(value)
    if found is None:
        raise BatchNotFound(f"{value!r} is not a batch id: pass the id that enqueue_batch returned.")
    return BatchId(found)


def checked(jobs: Iterable[Any]) -> list[NewJob]:
    """Returns the jobs as a list. Raises `EnqueueError` if any of them is not a `NewJob`."""
    given = list(jobs)
    if not set(map(type, given)) <= {NewJob}:
        invalid = next(job for job in given if not isinstance(job, NewJob))
        raise EnqueueError(f"{invalid!r} is not a NewJob: create one with app.new(kind, payload).")
    return given
