"""Decides the queue, the time and the priority with which `rota transfer` passes on a message. Pure."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Final

from celery.worker.strategy import hybrid_to_proto2
from kombu import serialization
from kombu.utils.encoding import ensure_bytes

from rota.contrib.celery.messages import JSON, time_of
from rota.errors import RotaError
from rota.queue.payloads.codec import cut_text

QUOTE_BYTES_MAX: Final = 200
"""The most text of a message or a library's error that a report repeats."""
LONG_AGO: Final = "2000-01-01T00:00:00+00:00"
_SIGNS: Final[Mapping[str | None, int]] = {"highest_first": 1, "lowest_first": -1}
_PROPERTIES_OF_SOURCE: Final = (
    "application_headers",
    "body_encoding",
    "content_encoding",
    "content_type",
    "delivery_info",
    "priority",
    "user_id",
)


class CannotMove(RotaError):
    """One message has to stay. The text is the reason."""


@contextmanager
def refusing(reason: str) -> Iterator[None]:
    """Turns any error into `CannotMove`. It is for code that only reads a message, which can contain anything."""
    try:
        yield
    except CannotMove:
        raise
    except Exception as error:
        raise CannotMove(f"{reason} ({describe(error)}).") from None


def describe(error: Exception) -> str:
    """Returns an error's class and the start of its text."""
    return cut_text(f"{type(error).__name__}: {error}", bytes_max=QUOTE_BYTES_MAX)


@dataclass(frozen=True, slots=True)
class Entry:
    """A message without the parts that belong to its broker.

    Attributes:
        route: The exchange and the routing key, if it was sent to an exchange. A task's retry goes there again.
    """

    body: bytes
    content_type: str | None
    content_encoding: str | None
    headers: dict[str, Any]
    properties: dict[str, Any]
    priority: int = 0
    route: tuple[str, str] | None = None

    @classmethod
    def of(cls, message: Any) -> Entry:
        """Returns the entry for a kombu message."""
        # kombu has decompressed the body, unless that has failed.
        headers = {name: value for name, value in message.headers.items() if name != "compression" or message.errors}
        properties = {name: value for name, value in message.properties.items() if name not in _PROPERTIES_OF_SOURCE}
        body, priority = ensure_bytes(message.body or b""), int(message.properties.get("priority") or 0)
        sent_to = message.delivery_info or {}
        route = (str(sent_to["exchange"]), str(sent_to.get("routing_key") or "")) if sent_to.get("exchange") else None
        return cls(body, message.content_type, message.content_encoding, headers, properties, priority, route)

    @property
    def task_id(self) -> str | None:
        """The Celery ID, if this is a task of protocol 2."""
        if "task" in self.headers and "id" in self.headers:
            return str(self.headers["id"])
        return None


def in_protocol_2(entry: Entry, accept: Collection[str]) -> Entry:
    """Converts a task of protocol 1, as Celery's worker does. It returns any other message unchanged."""
    is_json_object = entry.content_type == JSON and entry.body.lstrip().startswith(b"{")
    if entry.task_id is not None and not is_json_object:
        return entry
    try:
        body = serialization.loads(entry.body, entry.content_type, entry.content_encoding, accept={JSON, *accept})
    except Exception:
        return entry
    if not (isinstance(body, dict) and {"task", "id"} <= {*body, *entry.headers} and {"args", "kwargs"} & {*body}):
        return entry
    call, headers, _, _ = hybrid_to_proto2(entry, {"group": body.get("taskset"), **body})
    content_type, encoding, data = serialization.dumps(call, serialization.registry.type_to_name[entry.content_type])
    return replace(
        entry, body=ensure_bytes(data), content_type=content_type, content_encoding=encoding, headers=headers
    )


def check_for_rota(entry: Entry, accept: Collection[str]) -> None:
    """Raises `CannotMove` for what may be a task, and would become a job that no worker takes."""
    if entry.task_id is not None:
        return
    if "task" in entry.headers:
        raise CannotMove("It names a task, but has no ID.")
    has_properties_of_task = {"reply_to", "correlation_id"} <= entry.properties.keys()
    if has_properties_of_task and entry.content_type not in {JSON, *accept}:
        raise CannotMove("It may be a task of protocol 1. Name an app that accepts its content type with --app.")


def as_due(entry: Entry) -> Entry:
    """Returns a task without its ETA."""
    return replace(entry, headers=entry.headers | {"eta": None})


def with_deadline(entry: Entry, expires: str | None) -> Entry:
    """Returns a task with another deadline. RabbitMQ would apply the old one from the property `expiration`."""
    properties = {name: value for name, value in entry.properties.items() if name != "expiration"}
    return replace(entry, headers=entry.headers | {"expires": expires}, properties=properties)


def with_times_of_job(entry: Entry, *, run_after: datetime | None, expires_at: datetime | None, now: datetime) -> Entry:
    """Writes a job's times into its message. `rota jobs move` and `rota jobs retry` change only the job."""
    if entry.task_id is None:
        return _plain_with_times(entry, run_after, expires_at, now)
    eta = time_of(entry.headers.get("eta"))
    if run_after is not None and run_after != eta:
        if run_after > now:
            entry = replace(entry, headers=entry.headers | {"eta": run_after.isoformat()})
        elif eta is not None and eta > now:
            entry = as_due(entry)
    # For a retry, Rota's workers also read the deadline from the message.
    if entry.headers.get("retries") or time_of(entry.headers.get("expires")) == expires_at:
        return entry
    return with_deadline(entry, None if expires_at is None else expires_at.isoformat())


def _plain_with_times(entry: Entry, run_after: datetime | None, expires_at: datetime | None, now: datetime) -> Entry:
    if run_after is not None and run_after > now:
        raise CannotMove("It is not due, and only a task can carry a start time.")
    if expires_at is None:
        return entry
    if expires_at <= now:
        raise CannotMove("It has expired.")
    left_ms = int((expires_at - now).total_seconds() * 1000)
    return replace(entry, properties=entry.properties | {"expiration": str(left_ms)})


def priority_of_job(priority: int, *, sent: int, orders: tuple[str | None, str | None]) -> int:
    """Returns Celery's number for a job's priority.

    Args:
        sent: The priority in its message. It stands if it gives the job's in either order, because the source's URL
            may lack the `priority_order` of the sender's.
        orders: Those of the source and the destination.
    """
    if orders[0] is None or any(sent * _SIGNS[order] == priority for order in orders if order):
        return sent
    return priority * _SIGNS[orders[0]]


def queues_of_list(key: str, sep: str, steps: Collection[int]) -> list[str]:
    """Returns the queues to which a list of Redis can belong. kombu appends a step of priority, from 1 to 9."""
    name, _, step = key.rpartition(sep)
    if name and step in map(str, {*range(1, 10), *steps} - {0}):
        return [name, key]
    return [key]


def narrowed(candidates: Collection[str], *evidence: Collection[str]) -> list[str]:
    """Returns the candidates that agree with each piece of evidence in turn. One that excludes all is passed over."""
    left = set(candidates)
    for names in evidence:
        left = left.intersection(names) or left
    return sorted(left)


def only_queue(candidates: Collection[str]) -> str:
    """Returns the one queue of a message, or raises `CannotMove`."""
    if len(candidates) > 1:
        raise CannotMove(f"Its queue may be {' or '.join(candidates)}. Name only the right one with -Q.")
    return next(iter(candidates))


def route_of(envelope: Mapping[str, Any]) -> tuple[str, list[str]]:
    """Returns the exchange of a message. If it has none, the list has the queue to which it was sent."""
    route = envelope["properties"].get("delivery_info") or {}
    if exchange := route.get("exchange"):
        return str(exchange), []
    return "", [str(route["routing_key"])] if route.get("routing_key") else []
