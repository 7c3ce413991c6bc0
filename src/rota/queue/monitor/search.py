"""What a job search asks for and what it returns. `rota.queue.monitor.io.search` runs it."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from itertools import product
from math import prod
from typing import Any, Final, Literal, Self
from uuid import UUID

import msgspec

from rota.errors import PayloadError, SettingsError
from rota.model.ids import JobId
from rota.queue.job import JobRow, State
from rota.queue.monitor.substates import Substate
from rota.queue.payloads.codec import check_text
from rota.queue.payloads.comparison import Source, value_of
from rota.queue.payloads.signatures import Signature

PAYLOAD_MATCHES_MAX: Final = 10
"""The most payload or metadata fields in one search. Each is compared in every job that the search reads."""
MATCH_CHARS_MAX: Final = 2000
"""The longest `field=value`, which has to fit in a URL."""
OBJECTS_MAX: Final = 200
"""The most spellings of a filter's metadata that are looked up. Further fields are checked in the jobs found."""
ID_TOLERANCE_S: Final = 60.0
"""How far the time in an id may be from `created_at`, which is the start of the enqueueing transaction."""
LOWEST_ID: Final = JobId(UUID(int=0))
HIGHEST_ID: Final = JobId(UUID(int=2**128 - 1))
ALL_IDS: Final = (LOWEST_ID, HIGHEST_ID)
_ID_ROUNDING_S: Final = 0.002
"""An id has whole milliseconds."""

Path = tuple[str, ...]
"""The keys and array indexes that lead to a field of a JSON document."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_TIME_SHIFT: Final = 80
"""A version 7 UUID has the milliseconds since 1970 above this many bits."""
_QUOTED: Final = r'"(?:[^"\\]|\\.)*"'
_KEY: Final = re.compile(rf'\s*(?:(?P<quoted>{_QUOTED})|\[(?P<index>-?\d+)\]|(?P<bare>[^.=\["]+))\s*')


@dataclass(frozen=True, slots=True)
class PayloadMatch:
    """A condition on one field of the payload or of the metadata.

    Attributes:
        path: The keys and array indexes that lead to the field.
        value: The field's value as text. It also matches a number, `true`, `false` or `null` that is written that way.
        string: Whether only a JSON string matches.
        passed_as: Whether a program has passed a number or a string. None if the value is read as a person types it.
    """

    path: tuple[str, ...]
    value: str
    string: bool = False
    passed_as: Literal["number", "text"] | None = None

    @classmethod
    def parse(cls, text: str, what: str = "payload") -> Self:
        """Reads `order.items.0.sku=A-1` or `order.items[0].sku = "A-1"`. A key may be quoted too.

        Raises:
            SettingsError: The text is not of this form.
        """
        if len(text) > MATCH_CHARS_MAX:
            raise SettingsError(f"A {what} filter has at most {MATCH_CHARS_MAX:,} characters.")
        condition = text.lstrip("\N{BYTE ORDER MARK}").strip().removeprefix("$.")
        try:
            path, rest = _parse_path(condition)
            value, is_quoted = _parse_value(rest)
            for part in (*path, value):
                check_text("it", part)
        except ValueError, PayloadError:
            raise SettingsError(f"Invalid {what} filter {text!r}: write FIELD=VALUE, such as order.id=42.") from None
        return cls(path, value, string=is_quoted)

    def __str__(self) -> str:
        path = ".".join(_format_key(key) for key in self.path)
        value = _quote(self.value) if self.string else self.value
        if value.startswith("="):
            # Without the space, it would be read as `==`.
            return f"{path} = {value}"
        return f"{path}={value}"

    @property
    def source(self) -> Source:
        """How the value was given."""
        return self.passed_as or ("quoted" if self.string else "typed")


def _parse_path(text: str) -> tuple[Path, str]:
    """Reads the keys before the equals sign, and returns them with the text after it.

    Raises:
        ValueError: A key or the equals sign is missing, or a quoted key is not valid JSON.
    """
    path = []
    while True:
        key = _KEY.match(text)
        if key is None or not key[0].strip():
            raise ValueError("a key is missing")
        if key["quoted"]:
            path.append(json.loads(key["quoted"]))
        elif key["index"]:
            path.append(key["index"])
        else:
            path.append(key["bare"].strip())
        text = text[key.end() :]
        if text.startswith("="):
            # `==` means the same as `=`.
            return tuple(path), text[1:].removeprefix("=")
        text = text.removeprefix(".")


def _parse_value(text: str) -> tuple[str, bool]:
    """Returns a value without its quotes, and whether it had any."""
    value = text.strip()
    if re.fullmatch(_QUOTED, value):
        return json.loads(value), True
    if re.fullmatch(r"'[^']*'", value):
        return value[1:-1], True
    return value, False


def _format_key(key: str) -> str:
    if re.fullmatch(r"[\w-]+", key):
        return key
    return _quote(key)


def _quote(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class SearchFilter:
    """Selects jobs. A job must meet every condition that is given. Times are inclusive and have a time zone.

    Attributes:
        kinds: Any of these kinds.
        states: Any of these states.
        tenant: Exactly this tenant, or with `NO_TENANT` none.
        since: Enqueued at or after this time.
        until: Enqueued at or before this time.
        ended_since: Ended at or after this time.
        ended_until: Ended at or before this time.
        as_of: Neither enqueued nor ended after this time. A bulk action uses it to skip what happened after it began.
        due: Queued and due if true; queued and scheduled for later if false.
        payload: Fields of the payload.
        batch_id: A member of this batch.
        parent_id: A child of this job.
        fingerprint: The last failed try has this fingerprint.
        substates: If it is queued, it has any of these substates.
        worker: This worker is running it, or was the last to run it.
        queues: Any of these queues, as its option or as its kind's role.
        metadata: Fields of the metadata.
        ids: Any of these ids.
        caller_tenant: Unless `tenant` is given, this tenant or none.
        signatures: The parameters of the tasks that this process has, by kind.
        hidden: The names of the payload's fields that the user must not test.
        error: The last error contains this text, in any letter case.
        message: The last error is this message, as an error group lists it.

    Raises:
        SettingsError: There are too many payload or metadata fields.
        PayloadError: A text contains a character that PostgreSQL cannot store.
    """

    kinds: tuple[str, ...] = ()
    states: tuple[State, ...] = ()
    tenant: str | None = None
    since: datetime | None = None
    until: datetime | None = None
    ended_since: datetime | None = None
    ended_until: datetime | None = None
    as_of: datetime | None = None
    due: bool | None = None
    payload: tuple[PayloadMatch, ...] = ()
    batch_id: UUID | None = None
    parent_id: UUID | None = None
    fingerprint: str | None = None
    substates: tuple[Substate, ...] = ()
    worker: str | None = None
    queues: tuple[str, ...] = ()
    metadata: tuple[PayloadMatch, ...] = ()
    ids: frozenset[JobId] | None = None
    caller_tenant: str | None = None
    signatures: Mapping[str, Signature] | None = None
    hidden: tuple[str, ...] = ()
    error: str | None = None
    message: str | None = None

    def __post_init__(self) -> None:
        for what, matches in (("payload", self.payload), ("metadata", self.metadata)):
            if len(matches) > PAYLOAD_MATCHES_MAX:
                raise SettingsError(f"A search compares at most {PAYLOAD_MATCHES_MAX} {what} fields.")
        check_text("tenant", self.tenant)
        check_text("fingerprint", self.fingerprint)
        check_text("worker", self.worker)
        check_text("error", self.error)
        check_text("message", self.message)
        for queue in self.queues:
            check_text("queue", queue)
        for kind in self.kinds:
            check_text("task", kind)

    def with_ages(
        self, now: datetime, *, older_s: float | None = None, newer_s: float | None = None, since_s: float | None = None
    ) -> Self:
        """Returns the filter with the times for these ages. `since_s` counts from a job's end, not from its enqueue."""
        return replace(self, until=_ago(now, older_s), since=_ago(now, newer_s), ended_since=_ago(now, since_s))

    def plain(self) -> dict[str, Any]:
        """Returns the filter as JSON values."""
        values: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(self))
        return values

    @classmethod
    def from_plain(cls, values: dict[str, Any]) -> Self:
        """Restores a filter from the result of `plain`."""
        unknown_names = values.keys() - cls.__dataclass_fields__
        for name in unknown_names:
            if values[name] not in (None, []):
                raise SettingsError(f"This release cannot filter by {name}. Repeat the action after the upgrade.")
        return msgspec.convert(values, cls)

    @property
    def possible_states(self) -> list[State]:
        """The states that a matching job can have."""
        states = list(dict.fromkeys(self.states or State))
        if self.due is not None:
            states = [state for state in states if state is State.QUEUED]
        if self.ended_since or self.ended_until:
            states = [state for state in states if state not in (State.QUEUED, State.LEASED)]
        return states

    @property
    def indexed(self) -> bool:
        """Whether the indexes alone decide which jobs match."""
        by_time = any((self.since, self.until, self.ended_since, self.ended_until, self.as_of))
        by_content = any((self.payload, self.metadata, self.queues, self.tests_error))
        by_name = self.fingerprint is not None or self.worker is not None or self.ids is not None
        return not (by_time or by_content or by_name)

    @property
    def has_fields(self) -> bool:
        """Whether it has a condition on the payload or the metadata."""
        return bool(self.payload or self.metadata)

    @property
    def tests_error(self) -> bool:
        """Whether it has a condition on the text of the last error."""
        return self.error is not None or self.message is not None

    @property
    def metadata_objects(self) -> list[str]:
        """JSON objects of which a matching job's metadata contains at least one. It is empty if none are known."""
        choices: list[list[str]] = []
        for match in self.metadata:
            values = value_of(match.value, match.source).spellings()
            # A longer path may lead through an array.
            if len(match.path) == 1 and values and prod(map(len, [*choices, values])) <= OBJECTS_MAX:
                choices.append([f"{_quote(match.path[0])}:{value}" for value in values])
        if not choices:
            return []
        return ["{" + ",".join(members) + "}" for members in product(*choices)]

    @property
    def id_range(self) -> tuple[JobId, JobId]:
        """The lowest id that a matching job can have, and an id above the highest, if ids follow the time."""
        lowest, above = ALL_IDS
        if self.since is not None:
            lowest = _id_at(self.since, -ID_TOLERANCE_S)
        upper_bounds = [time for time in (self.until, self.ended_until, self.as_of) if time is not None]
        if upper_bounds:
            above = _id_at(min(upper_bounds), ID_TOLERANCE_S)
        return lowest, above


@dataclass(frozen=True, slots=True)
class IdBounds:
    """What is known about the ids of the jobs that were created in a time range.

    Attributes:
        skew_s: How far the time in an id can be from `created_at`, for the jobs that the rollup has measured.
        lowest: The lowest id of another job that was created since the start of the range, if there is one.
        highest: The highest id of another job that was created until its end, if there is one.
    """

    skew_s: float
    lowest: JobId | None
    highest: JobId | None

    def id_range(self, wanted: SearchFilter) -> tuple[JobId, JobId]:
        """Returns the lowest id that a job of the range can have, and an id above the highest."""
        skew_s = self.skew_s + _ID_ROUNDING_S
        lowest, above = ALL_IDS
        if wanted.since is not None:
            lowest = min(_id_at(wanted.since, -skew_s), self.lowest or HIGHEST_ID)
        if wanted.until is not None:
            above = max(_id_at(wanted.until, skew_s), _id_above(self.highest or LOWEST_ID))
        return lowest, above


@dataclass(frozen=True, slots=True)
class IdPage:
    """The ids of matching jobs, newest first.

    Attributes:
        ids: The ids. There may be none although the search is not complete.
        next: Pass it as `below` to continue. None if the search is complete.
        examined: How many jobs were compared with the filter.
    """

    ids: list[JobId]
    next: JobId | None
    examined: int = 0


@dataclass(frozen=True, slots=True)
class SearchPage:
    """A page of matching jobs, newest first.

    Attributes:
        jobs: The jobs, without payloads and results.
        next: Pass it as `below` to continue. None if the search is complete.
        partial: Whether the search reached its bound before the page was full.
        examined: How many jobs were compared with the filter.
    """

    jobs: list[JobRow]
    next: JobId | None
    partial: bool
    examined: int

    @property
    def reached(self) -> datetime | None:
        """For a partial search, when the oldest job that it examined was enqueued, if its id tells."""
        if not self.partial or self.next is None or self.next.version != 7:
            return None
        try:
            return _EPOCH + timedelta(milliseconds=self.next.int >> _TIME_SHIFT)
        except OverflowError:
            return None


@dataclass(frozen=True, slots=True)
class Matches:
    """How many jobs match.

    Attributes:
        count: The number. It is a lower bound unless `next` is None.
        next: Pass it as `below` to count the rest. None if the count is complete.
        as_of: If the number includes a long queue, the time at which that was counted.
    """

    count: int
    next: JobId | None
    as_of: datetime | None = None


def _ago(now: datetime, seconds: float | None) -> datetime | None:
    if seconds is None:
        return None
    try:
        return now - timedelta(seconds=seconds)
    except OverflowError:
        return datetime(1, 1, 2, tzinfo=UTC)


def _id_above(job_id: JobId) -> JobId:
    return JobId(UUID(int=min(job_id.int + 1, HIGHEST_ID.int)))


def _id_at(time: datetime, offset_s: float) -> JobId:
    milliseconds = int(((time - _EPOCH).total_seconds() + offset_s) * 1000)
    return JobId(UUID(int=min(max(0, milliseconds) << _TIME_SHIFT, HIGHEST_ID.int)))
