"""The values that `app.webhooks` returns: targets, deliveries and the log of their tries."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum
from typing import Any, Final
from uuid import UUID

ALERTS: Final = ("rota.job.failed", "rota.error_group.created", "rota.webhook.disabled")
"""The types of the events that Rota emits itself."""
TEST_EVENT: Final = "rota.webhook.test"


class DeliveryState(StrEnum):
    """The state of a webhook delivery."""

    PENDING = "pending"
    """It is being sent, or waits for its next try."""
    DELIVERED = "delivered"
    """The target answered with a 2xx status."""
    FAILED = "failed"
    """It has used all its tries, or its job was cancelled."""
    HELD = "held"
    """It became due while its target was off, and is kept until it is replayed."""


@dataclass(frozen=True, slots=True)
class Target:
    """A URL that receives events (a webhook endpoint).

    Attributes:
        id: The target's ID.
        url: Where events are posted.
        tenant: The tenant whose events it receives. None receives all events.
        event_types: The patterns of the event types that it subscribes to.
        description: A note for people.
        owners: Names or addresses, which are passed on when the target is turned off.
        enabled: Whether the target is on.
        disabled_at: When it was turned off.
        disabled_reason: Why it was turned off.
        failures: The number of failed tries since the last success. Simultaneous ones count once.
        failing_since: When the first of those failed.
        created_at: When it was added.
        backoff_until: While the target backs off, when its next delivery may be tried.
        rate_per_second: The most requests a second, across all workers. None is no limit.
        header_names: The names of its own request headers. Their values cannot be read.
    """

    id: UUID
    url: str
    tenant: str | None
    event_types: tuple[str, ...]
    description: str
    owners: tuple[str, ...]
    enabled: bool
    disabled_at: datetime | None
    disabled_reason: str | None
    failures: int
    failing_since: datetime | None
    created_at: datetime
    backoff_until: datetime | None = field(default=None, kw_only=True)
    rate_per_second: float | None = field(default=None, kw_only=True)
    header_names: tuple[str, ...] = field(default=(), kw_only=True)


@dataclass(frozen=True, slots=True)
class NewTarget(Target):
    """A target that was just added.

    Attributes:
        secret: The signing secret, `whsec_…`, which the receiver needs to verify requests.
    """

    secret: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Emitted:
    """The result of `emit`.

    Attributes:
        id: The event's ID, which receivers get in the header `webhook-id`.
        deliveries: The number of targets that subscribe to the event.
    """

    id: UUID
    deliveries: int


@dataclass(frozen=True, slots=True)
class Event:
    """An event that was emitted under `rota.testing.in_memory`. `data` holds JSON values."""

    type: str
    data: Any
    tenant: str | None = None


@dataclass(frozen=True, slots=True)
class Delivery:
    """One event on its way to one target.

    Attributes:
        id: The delivery's ID.
        target_id: Its target.
        event_id: Its event.
        event_type: The event's type.
        tenant: The event's tenant.
        state: Pending, delivered, failed or held.
        job_id: Its latest job, if it has had one.
        created_at: When the event was emitted.
        next_try_at: When its job is due and its target's backoff has ended, if the job is queued.
        tries: The number of logged tries, including those before a replay.
        last_try_at: When the last try started.
        last_status: The HTTP status of the last try, if it got a response.
        last_error: Why the last try failed.
    """

    id: UUID
    target_id: UUID
    event_id: UUID
    event_type: str
    tenant: str | None
    state: DeliveryState
    job_id: UUID | None
    created_at: datetime
    next_try_at: datetime | None
    tries: int
    last_try_at: datetime | None
    last_status: int | None
    last_error: str | None


@dataclass(frozen=True, slots=True)
class DeliveryTry:
    """One row of the delivery log.

    Attributes:
        delivery_id: The delivery.
        target_id: Its target.
        event_type: The type of its event.
        number: The number of the try, from 1. A replay continues the count.
        started_at: When a worker claimed the try.
        duration_s: How long the request took. None if the try was interrupted.
        status: The HTTP status, if there was a response.
        error: Why the try failed. None for a success.
        response: The start of the response's body, for a failure.
    """

    delivery_id: UUID
    target_id: UUID
    event_type: str
    number: int
    started_at: datetime
    duration_s: float | None
    status: int | None
    error: str | None
    response: str | None


@dataclass(frozen=True, slots=True)
class Page[T]:
    """One page of a list. Iterating over it yields its items.

    Attributes:
        items: The items.
        next: The `cursor` of the next page, or None on the last one.
    """

    items: list[T]
    next: str | None

    def __iter__(self) -> Iterator[T]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)

    def __getitem__(self, index: int) -> T:
        return self.items[index]
