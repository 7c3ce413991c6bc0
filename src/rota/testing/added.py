"""Assertions about enqueued jobs. The in-memory queue and the database helpers share them and their messages."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any, Final, TypedDict

from rota.formats.durations import Duration, to_seconds
from rota.model.ids import JobId
from rota.queue.declarations.registry import Registry, kind_of
from rota.queue.job import State
from rota.queue.monitor.fields import PLAIN
from rota.queue.payloads.codec import encode
from rota.queue.payloads.records import fields_of
from rota.queue.payloads.signatures import Signature
from rota.testing.calls import is_same_call

SHOWN_MAX: Final = 10
"""The most jobs that a failed assertion lists."""


@dataclass(frozen=True, slots=True)
class Added:
    """An enqueued job, as `assert_enqueued` returns it.

    Attributes:
        id: The job's ID.
        kind: The name of its task.
        tenant: Its tenant, if any.
        priority: Its priority.
        state: Its current state.
        payload: Its payload, as JSON values.
        dedupe_key: Its deduplication (uniqueness) key, if any.
        run_after: When it is due. A retry or a snooze changes this.
        created_at: When it was enqueued.
        queue: The queue that it names, if any.
        order_key: Its order key, if any.
    """

    id: JobId
    kind: str
    tenant: str | None
    priority: int
    state: State
    payload: Any
    dedupe_key: str | None
    run_after: datetime
    created_at: datetime
    queue: str | None = None
    order_key: str | None = None

    @property
    def delay_s(self) -> float:
        """The seconds from `created_at` to `run_after`."""
        return (self.run_after - self.created_at).total_seconds()


_FIELDS: Final = frozenset({*Added.__annotations__, "delay_s"})


class Wanted(TypedDict, total=False):
    """The values that a job must have to match an assertion. Keys that are left out match anything.

    Attributes:
        payload: All arguments, by name. Those that have their default may be left out.
        tenant: The job's tenant.
        priority: Its current priority.
        dedupe_key: Its deduplication key.
        state: Its current state.
        delay_s: The seconds from when it was enqueued until it is due.
        queue: The queue that it names. In the in-memory queue, a job that names none also matches its task's role.
        order_key: Its order key.
    """

    payload: Any
    tenant: str | None
    priority: int
    dedupe_key: str | None
    state: State
    delay_s: Duration
    queue: str | None
    order_key: str | None


def check_enqueued(
    jobs: Sequence[Added],
    kind: str | Callable[..., Any],
    *,
    count: int | None,
    wanted: Wanted,
    registry: Registry | None = None,
) -> list[Added]:
    """Returns the matching jobs. Raises AssertionError unless there are `count` of them, or by default at least one."""
    name, found = _matching(jobs, kind, wanted, registry)
    if (count is None and found) or count == len(found):
        return found
    expected = "a job" if count is None else f"{count} jobs"
    found_count = {0: "no such job was", 1: "1 was"}.get(len(found), f"{len(found)} were")
    raise AssertionError(
        f"Expected {expected} of task {name!r}{_describe(wanted)}, but {found_count} added. {_list_jobs(jobs, name)}"
    )


def check_not_enqueued(
    jobs: Sequence[Added], kind: str | Callable[..., Any], *, wanted: Wanted, registry: Registry | None = None
) -> None:
    """Raises AssertionError if any job matches."""
    name, found = _matching(jobs, kind, wanted, registry)
    if found:
        raise AssertionError(f"Expected no job of task {name!r}{_describe(wanted)}. {_list_jobs(found, name)}")


def _matching(
    jobs: Sequence[Added], kind: str | Callable[..., Any], wanted: Wanted, registry: Registry | None
) -> tuple[str, list[Added]]:
    name, values = kind_of(kind, registry), dict(wanted)
    jobs = [job for job in jobs if job.kind == name]
    if "delay_s" in wanted:
        values["delay_s"] = to_seconds(wanted["delay_s"])
    if "payload" in values:
        signature = (registry or Registry()).signatures([kind]).get(name, PLAIN)
        payload = values.pop("payload")
        jobs = [job for job in jobs if _has_payload(job, payload, signature)]
    if jobs and (unknown := {key: value for key, value in values.items() if key not in _FIELDS}):
        raise TypeError(
            f"A job has no field {next(iter(unknown))!r}. To match a task's arguments, pass all of them as a dict: "
            f"payload={unknown!r}. The other fields: {', '.join(list(Wanted.__annotations__)[1:])}."
        )
    return name, [job for job in jobs if all(getattr(job, field) == value for field, value in values.items())]


def _has_payload(job: Added, payload: Any, signature: Signature) -> bool:
    """Returns whether a job is the call that this payload describes. The handler's type determines its JSON."""
    if payload is None:
        return job.payload in (None, {})
    forms = [json.loads(encode(payload, as_input=as_input)) for as_input in (False, True)]
    return job.payload in forms or any(is_same_call(job.payload, _exact(payload, form), signature) for form in forms)


def _exact(value: Any, stored: Any) -> Any:
    """Returns the JSON form of a value, except that a `Decimal` stays one."""
    parts = fields_of(value) or value
    if isinstance(stored, dict) and isinstance(parts, Mapping):
        return {key: _exact(parts.get(key), part) for key, part in stored.items()}
    if isinstance(stored, list) and isinstance(parts, list | tuple) and len(parts) == len(stored):
        return list(map(_exact, parts, stored, strict=True))
    return value if isinstance(value, Decimal) else stored


def _describe(wanted: Wanted) -> str:
    return " with " + ", ".join(f"{name}={value!r}" for name, value in wanted.items()) if wanted else ""


def _list_jobs(jobs: Sequence[Added], name: str) -> str:
    of_kind = [job for job in jobs if job.kind == name]
    if not of_kind:
        kinds = ", ".join(sorted({job.kind for job in jobs}))
        return f"Tasks that were enqueued: {kinds}." if kinds else "Nothing was added."
    lines = [
        f"  {job.state} payload={job.payload!r} tenant={job.tenant!r} priority={job.priority} delay_s={job.delay_s:g} "
        f"dedupe_key={job.dedupe_key!r}"
        + "".join(f" {name}={value!r}" for name in ("queue", "order_key") if (value := getattr(job, name)))
        for job in of_kind[:SHOWN_MAX]
    ]
    more = [f"  and {len(of_kind) - SHOWN_MAX} more"] if len(of_kind) > SHOWN_MAX else []
    return "\n".join([f"Jobs of this task: {len(of_kind)}", *lines, *more])
