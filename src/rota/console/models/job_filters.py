"""The filter of the Jobs page and of bulk actions: its parameters, their conversion, and its description in words."""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Annotated, Any, Final, Literal, cast
from uuid import UUID

from msgspec import Meta, structs

from rota.console.access import User
from rota.console.parameters import YEARS, ExactName, Params
from rota.console.problems import Problem, invalid
from rota.errors import SettingsError
from rota.formats import viewer_time
from rota.formats.units import parse_duration
from rota.queue.admin.hidden_fields import HiddenFields
from rota.queue.arguments.validation import DELAY_S_MAX
from rota.queue.failures import parse_fingerprint
from rota.queue.job import State
from rota.queue.monitor.search import PayloadMatch, SearchFilter
from rota.queue.monitor.substates import Substate, join_states, split_states

StateName = Literal[
    "queued",
    "retrying",
    "suspended",
    "waiting_for_key",
    "scheduled",
    "leased",
    "running",
    "done",
    "failed",
    "cancelled",
    "expired",
]
_STATES: Final[Mapping[str, State | Substate]] = {
    "running": State.LEASED,
    **{one.value: one for one in State},
    **{one.value: one for one in Substate},
}
_ABOUT_STATES: Final = (
    "`running` is the same as `leased`. A queued job that is not due is `retrying`, `suspended`, "
    "`waiting_for_key` or `scheduled`."
)
Moment = Annotated[
    str, Meta(max_length=100, description="An age such as `2h`, or a time such as `2026-01-31T14:00:00Z`.")
]
PayloadCondition = Annotated[str, Meta(max_length=1000, description="A condition such as `order.id=42`.")]
ErrorText = Annotated[
    str,
    Meta(
        min_length=1,
        max_length=1000,
        description="A text that the last error contains, in any letter case.",
        extra={"verbatim": True, "not_blank": True},
    ),
]
ErrorMessage = Annotated[
    str,
    Meta(
        min_length=1,
        max_length=1000,
        description="One of the `messages` of an error group.",
        extra={"verbatim": True, "not_blank": True},
    ),
]

HIDDEN: Final = "(hidden)"
_LABELS: Final = {
    "kind": "Task",
    "queue": "Queue",
    "state": "State",
    "due": "Due",
    "tenant": "Tenant",
    "worker": "Worker",
    "since": "Enqueued since",
    "until": "Enqueued until",
    "ended_since": "Ended since",
    "ended_until": "Ended until",
    "payload": "Payload",
    "metadata": "Metadata",
    "fingerprint": "Error group",
    "error": "Error text",
    "message": "Error message",
    "batch": "Batch",
    "parent": "Parent",
}


class JobFilterParams(Params, frozen=True, kw_only=True):
    """Selects the jobs that match every given field."""

    kind: Annotated[tuple[ExactName, ...], Meta(max_length=50, description="The names of tasks.")] = ()
    queue: Annotated[tuple[ExactName, ...], Meta(max_length=50)] = ()
    state: Annotated[tuple[StateName, ...], Meta(max_length=10, description=_ABOUT_STATES)] = ()
    due: Annotated[bool, Meta(description="Only queued jobs that are due, or only those that are not.")] | None = None
    tenant: ExactName | None = None
    since: Moment | None = None
    until: Moment | None = None
    ended_since: Moment | None = None
    ended_until: Moment | None = None
    payload: Annotated[tuple[PayloadCondition, ...], Meta(max_length=10)] = ()
    fingerprint: Annotated[str, Meta(max_length=100, description="The cause of the last failed try.")] | None = None
    batch: UUID | None = None
    parent: UUID | None = None
    worker: ExactName | None = None
    metadata: Annotated[tuple[PayloadCondition, ...], Meta(max_length=10)] = ()
    error: ErrorText | None = None
    message: ErrorMessage | None = None


@dataclass(frozen=True, slots=True)
class Condition:
    """One part of a filter, for display. `without` is the query string of the filter without it."""

    name: str
    label: str
    value: str
    without: Mapping[str, Any]


def search_filter(params: JobFilterParams, user: User, *, now: datetime, hidden: HiddenFields) -> SearchFilter:
    """Converts the parameters. Ages count back from `now`.

    Raises:
        Problem: A field is invalid, or the user may not search payloads and metadata.
    """
    payload = _matches("payload", params.payload, user, hidden)
    metadata = _matches("metadata", params.metadata, user, hidden)
    try:
        fingerprint = None if params.fingerprint is None else parse_fingerprint(params.fingerprint)
    except ValueError:
        raise invalid("fingerprint", "expected 16 hexadecimal digits, as on the Errors page") from None
    states, substates = states_of(params)
    return SearchFilter(
        kinds=params.kind,
        queues=params.queue,
        states=states,
        substates=substates,
        worker=params.worker,
        due=params.due,
        # A tenant's user may not see the payloads of jobs without a tenant, and a search would reveal them.
        tenant=params.tenant or (user.tenant if payload or metadata else None),
        since=_moment("since", params.since, now),
        until=_moment("until", params.until, now),
        ended_since=_moment("ended_since", params.ended_since, now),
        ended_until=_moment("ended_until", params.ended_until, now),
        payload=payload,
        hidden=hidden.chosen if payload or params.error or params.message else (),
        metadata=metadata,
        fingerprint=fingerprint,
        error=params.error,
        message=params.message,
        batch_id=params.batch,
        parent_id=params.parent,
    )


def _matches(field: str, texts: tuple[str, ...], user: User, hidden: HiddenFields) -> tuple[PayloadMatch, ...]:
    if texts and not user.payloads:
        searched = "payloads" if field == "payload" else field
        raise Problem(403, f"Searching {searched} needs the right to see payloads.", field=field)
    try:
        matches = tuple(PayloadMatch.parse(text, field) for text in texts)
    except SettingsError as error:
        raise Problem(400, str(error), field=field) from None
    if any(map(hidden.is_tested_by, matches)):
        raise Problem(403, "The application hides this field, so it cannot be searched.", field=field)
    return matches


def states_of(params: JobFilterParams) -> tuple[tuple[State, ...], tuple[Substate, ...]]:
    """Returns the distinct states and substates that the parameters name."""
    return split_states(_STATES[name] for name in params.state)


def params_of(wanted: SearchFilter, *, payloads: bool) -> JobFilterParams:
    """Converts a stored filter back. Without `payloads`, its payload and metadata conditions are hidden."""
    return JobFilterParams(
        kind=wanted.kinds,
        queue=wanted.queues,
        state=tuple(cast(StateName, one.value) for one in join_states(wanted.states, wanted.substates)),
        worker=wanted.worker,
        due=wanted.due,
        tenant=wanted.tenant,
        since=_text(wanted.since),
        until=_text(wanted.until),
        ended_since=_text(wanted.ended_since),
        ended_until=_text(wanted.ended_until),
        payload=tuple(str(match) if payloads else HIDDEN for match in wanted.payload),
        metadata=tuple(str(match) if payloads else HIDDEN for match in wanted.metadata),
        fingerprint=wanted.fingerprint,
        error=wanted.error,
        message=wanted.message,
        batch=wanted.batch_id,
        parent=wanted.parent_id,
    )


def query_of(params: JobFilterParams) -> dict[str, Any]:
    """Returns the filter's fields that are set, for a link or a form."""
    return {
        name: value for name, value in structs.asdict(params).items() if name in _LABELS and value not in (None, ())
    }


def conditions_of(params: JobFilterParams) -> Iterator[Condition]:
    """Yields one condition for each value of each field."""
    query = query_of(params)
    for name, given in query.items():
        values = given if isinstance(given, tuple) else (given,)
        for value in values:
            without = {**query, name: [other for other in values if other != value]}
            yield Condition(name, _LABELS[name], _shown(name, value), without)


def _shown(name: str, value: object) -> str:
    if name == "due":
        return "now" if value else "later"
    if name.endswith(("since", "until")):
        with suppress(ValueError, OverflowError):
            return viewer_time.full(viewer_time.as_utc(datetime.fromisoformat(str(value))))
    return "running" if (name, value) == ("state", "leased") else str(value)


def _text(at: datetime | None) -> str | None:
    return None if at is None else at.astimezone(UTC).isoformat().replace("+00:00", "Z")


def _moment(field: str, text: str | None, now: datetime) -> datetime | None:
    if text is None:
        return None
    text = text.strip()
    try:
        # In a query string, an unescaped plus before the UTC offset arrives as a space.
        iso = re.sub(r"(:\d\d(?:\.\d+)?) (?=\d\d:?\d\d$)", r"\1+", _with_offset(text.upper()))
        at = datetime.fromisoformat(iso)
    except ValueError:
        return now - _age(field, text)
    if at.year not in YEARS:
        raise invalid(field, f"use a year from {YEARS[0]} to {YEARS[-1]}")
    return viewer_time.as_utc(at)


def _with_offset(text: str) -> str:
    """Rewrites a time that ends as the pages show it, with `UTC` or `UTC+01:00`, so that Python reads its offset."""
    time, named, offset = text.rpartition("UTC")
    if not named:
        return text
    return time.strip() + ("" if ":" in time else " 00:00") + (offset or "Z")


def _age(field: str, text: str) -> timedelta:
    try:
        age_s = parse_duration(text.lower().removesuffix("ago"))
    except ValueError:
        raise invalid(field, "use an age such as 15m, 2h or 7d, or a time such as 2026-01-31 14:00") from None
    if not 0 <= age_s <= DELAY_S_MAX:
        raise invalid(field, "use an age from 0 seconds to 100 years")
    return timedelta(seconds=age_s)
