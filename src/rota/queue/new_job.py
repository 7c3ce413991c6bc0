"""Describes a job to add: what is wrong is said here, by the name of the argument, before anything is sent. Pure.

The database checks again (`rota.job_ok`), because jobs also come by SQL.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, Final

from rota.errors import BatchNotFound, EnqueueError, JobNotFound
from rota.ids import BatchId, JobId
from rota.queue.job import Dedupe, Enqueued, NewJob, OnDuplicate, Scope
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.round_trip import PayloadType, encode_for_unknown_handler
from rota.queue.payloads.scalars import to_builtin
from rota.queue.validation import PRIORITY_MAX, as_uuid, is_number

KIND_NAME: Final = "__rota_kind__"
"""The attribute of a handler's function that keeps the name of its kind, so that a child process finds it."""
PAYLOAD_TYPES: Final = "__rota_payload_types__"
"""Likewise, the attribute with a function that returns the PayloadType of any kind of the handler's app."""

TENANT_MAX: Final = 200
"""Characters of a tenant's name: with its kind it stands in an index, whose entries the database bounds."""
DELAY_S_MAX: Final = 3_155_760_000
"""A hundred years; the function rota.enqueue says the same."""
FIRST: Final = datetime(2, 1, 1, tzinfo=UTC)
LAST: Final = datetime(9998, 12, 31, tzinfo=UTC)
"""Python knows no times beyond the year 9999, in whatever zone it shows them."""


def describe(
    kind: str,
    payload: Any = None,
    *,
    priority: int = 0,
    tenant: str | None = None,
    dedupe: Dedupe | None = None,
    run_after: datetime | None = None,
    delay_s: float | None = None,
    max_tries: int | None = None,
    parent: JobId | None = None,
    trace: str | None = None,
    payload_type: PayloadType | None = None,
) -> NewJob:
    """Makes a checked NewJob; see `App.enqueue` for the arguments.

    Args:
        trace: the traceparent of the span that the enqueue stands in.
        payload_type: what the kind's handler takes; None if this program does not know.

    Raises: PayloadError with the field's path; EnqueueError.
    """
    kind = _checked_kind(kind)
    # What is left at its default costs no call: the database waits while the jobs of a bulk are described.
    if tenant is not None:
        tenant = to_builtin(tenant)
        _check_tenant(tenant)
    if type(priority) is not int or priority:
        priority = to_builtin(priority)
        check_priority(priority)
    if dedupe is not None:
        dedupe = _checked_dedupe(dedupe)
        if dedupe.wait_s is not None:
            if run_after is not None or delay_s is not None:
                raise EnqueueError("A debounce key says how long the job waits: leave out run_after and delay_s.")
            delay_s = dedupe.wait_s
    if run_after is not None or delay_s is not None:
        run_after, delay_s = to_builtin(run_after), to_builtin(delay_s)
        check_times(run_after, delay_s)
    if max_tries is not None:
        max_tries = to_builtin(max_tries)
        if not is_number(max_tries, 1, 1000, whole=True):
            raise EnqueueError(f"max_tries={max_tries!r} is no good: give a whole number, 1 to 1,000.")
    parent_id = None if parent is None else _parent_id(parent)
    text = encode_for_unknown_handler(payload) if payload_type is None else payload_type.encode(payload)
    return NewJob(kind, text, priority, tenant, dedupe, run_after, delay_s, max_tries, trace, parent_id)


def kind_of(kind: str | Callable[..., Any]) -> str:
    """The name of a kind, or of a handler's kind.

    Raises: EnqueueError if the function is no handler.
    """
    if isinstance(kind, str):
        return kind
    name: str | None = getattr(kind, KIND_NAME, None)
    if name is None:
        raise EnqueueError(
            f"{getattr(kind, '__name__', repr(kind))} is no handler. "
            "Decorate it with @app.job, or give the kind's name."
        )
    return name


def payload_type_for(kind: str | Callable[..., Any], *, caller: Callable[..., Any]) -> PayloadType | None:
    """What the handler of a kind takes, for a job that the handler `caller` adds; None if that is not known.

    A kind that is given by name is looked up in the caller's app.
    """
    lookup: Callable[[str], PayloadType | None] | None = getattr(
        caller if isinstance(kind, str) else kind, PAYLOAD_TYPES, None
    )
    return None if lookup is None else lookup(kind_of(kind))


def check_priority(priority: Any) -> None:
    """Refuses what is no priority.

    Raises: EnqueueError.
    """
    if not is_number(priority, -PRIORITY_MAX, PRIORITY_MAX, whole=True):
        raise EnqueueError(f"priority={priority!r} is no good: give a whole number; higher runs first.")


def check_times(run_after: Any, delay_s: Any) -> None:
    """Refuses a start that is no time, or that is given twice.

    Raises: EnqueueError.
    """
    if run_after is not None:
        if not isinstance(run_after, datetime):
            raise EnqueueError(f"run_after={run_after!r} is no good: give a datetime with a time zone.")
        if run_after.tzinfo is None:
            raise EnqueueError("run_after has no time zone: give one, such as datetime.now(UTC) + timedelta(hours=1).")
        if delay_s is not None:
            raise EnqueueError("Give run_after or delay_s, not both.")
        if not FIRST <= run_after <= LAST:
            raise EnqueueError(f"run_after={run_after} is no good: give a time of the years 2 to 9998.")
    if delay_s is not None and not is_number(delay_s, 0, DELAY_S_MAX):
        raise EnqueueError(f"delay_s={delay_s!r} is no good: give seconds from 0 to {DELAY_S_MAX:,}.")


@lru_cache(maxsize=256)
def _checked_kind(kind: str) -> str:
    if not kind or len(kind) > 200:
        raise EnqueueError(f"{kind[:50]!r} is no kind: give a name of 1 to 200 characters.")
    check_text("kind", kind)
    return str.__str__(kind)


def _parent_id(parent: Any) -> JobId:
    found = as_uuid(parent)
    if found is None:
        raise EnqueueError(f"parent={parent!r} is no id of a job: give that of what enqueue returned.")
    return JobId(found)


def _check_tenant(tenant: Any) -> None:
    if not isinstance(tenant, str):
        raise EnqueueError(f"tenant={tenant!r} is no good: give text.")
    if len(tenant) > TENANT_MAX:
        raise EnqueueError(f"A tenant's name has at most {TENANT_MAX} characters, and {tenant[:30]!r}… has more.")
    check_text("tenant", tenant)


def _checked_dedupe(dedupe: object) -> Dedupe:
    if not isinstance(dedupe, Dedupe):
        raise EnqueueError(f"dedupe={dedupe!r} is no good: give rota.open_key(…) or one of its siblings.")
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
        raise EnqueueError("A dedupe key has 1 to 500 characters.")
    if dedupe.window_s is not None and not (is_number(dedupe.window_s, 0, DELAY_S_MAX) and dedupe.window_s > 0):
        raise EnqueueError(
            f"{dedupe.window_s!r} is no good for a key's window: give over 0 to {DELAY_S_MAX:,} seconds."
        )
    return dedupe


def job_id_of(value: Any) -> JobId:
    """The id of a job, from what a caller gave as one: an id, its text, or what an enqueue returned.

    Raises: JobNotFound if it is none.
    """
    found = as_uuid(value.id if isinstance(value, Enqueued) else value)
    if found is None:
        raise JobNotFound(f"{value!r} is no id of a job: give what enqueue returned, its id, or the id's text.")
    return JobId(found)


def batch_id_of(value: Any) -> BatchId:
    """The id of a batch, from what a caller gave as one.

    Raises: BatchNotFound if it is none.
    """
    found = as_uuid(value)
    if found is None:
        raise BatchNotFound(f"{value!r} is no id of a batch: give that of what enqueue_batch returned.")
    return BatchId(found)


def checked(jobs: Iterable[Any]) -> list[NewJob]:
    """What was described by `describe`, all of it.

    Raises: EnqueueError if something else is among it.
    """
    given = list(jobs)
    if not set(map(type, given)) <= {NewJob}:
        strange = next(job for job in given if not isinstance(job, NewJob))
        raise EnqueueError(f"{strange!r} is no new job: make it with app.new(kind, payload).")
    return given
