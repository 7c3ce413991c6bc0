"""The parameters and results of the webhook operations, and what each user may see of them."""

import re
from dataclasses import replace
from datetime import datetime
from typing import Annotated, Final
from uuid import UUID

import msgspec
from msgspec import Meta, Raw, Struct

from rota.console.access import Role, User
from rota.console.parameters import Clearable, ExactName, Params, Seconds
from rota.console.problems import invalid
from rota.console.stale_forms import Seen
from rota.webhooks.records import Delivery, DeliveryState, DeliveryTry, Target

PAGE_ITEMS: Final = 50

Text = Annotated[str, Meta(max_length=4000)]
"""`app.webhooks` checks the exact limits."""
Texts = Annotated[list[Text], Meta(max_length=200, description="An item may be a comma-separated list.")]
Headers = Annotated[
    Annotated[str, Meta(max_length=32_000, extra={"verbatim": True})] | dict[str, str],
    Meta(description="Request headers, as an object or as lines of `Name: value`. No response contains their values."),
]
RatePerSecond = Annotated[
    float, Meta(ge=0, description="The most requests a second, across all workers. 0 is no limit.")
]


class Paged(Params, frozen=True):
    """`cursor` is the `next` of the previous page."""

    cursor: Text | None = None
    limit: Annotated[int, Meta(ge=1, le=1000)] = PAGE_ITEMS


class WebhookRef(Params, frozen=True):
    """A target or a delivery."""

    id: UUID


class WebhookPageRef(Paged, frozen=True, kw_only=True):
    """A page of the rows of a target or a delivery."""

    id: UUID


class TargetFilter(Paged, frozen=True):
    """Selects targets."""

    tenant: ExactName | None = None


class DeliveryFilter(WebhookPageRef, frozen=True):
    """Selects a target's deliveries."""

    state: DeliveryState | None = None
    event_id: UUID | None = None
    event_type: Text | None = None


class DeliverySearch(Paged, frozen=True):
    """Selects the deliveries of an event, or of the events of one type."""

    state: DeliveryState | None = None
    event_id: UUID | None = None
    event_type: Text | None = None


class TargetToAdd(Params, frozen=True):
    """A new target. By default it receives all of the application's events, and gets a random secret."""

    url: Text
    event_types: Texts | None = None
    tenant: ExactName | None = None
    description: Text = ""
    owners: Texts | None = None
    secret: Text | None = None
    headers: Headers | None = None
    rate_per_second: RatePerSecond | None = None


class TargetChange(WebhookRef, frozen=True):
    """Changes to a target. A field that is absent keeps its value."""

    url: Text | None = None
    event_types: Annotated[list[Clearable], Meta(max_length=200)] | None = None
    description: Clearable | None = None
    owners: Annotated[list[Clearable], Meta(max_length=200)] | None = None
    headers: Headers | None = None
    remove_headers: bool | None = None
    rate_per_second: RatePerSecond | None = None
    seen: Seen | None = None

    def __post_init__(self) -> None:
        if self.remove_headers and self.headers:
            raise invalid("headers", "give new headers or remove them, not both")


class TargetToDisable(WebhookRef, frozen=True):
    """A target to turn off."""

    reason: Text | None = None


class SecretRotation(WebhookRef, frozen=True):
    """A new secret, random by default. Deliveries are also signed with the previous one for `overlap_s`."""

    secret: Text | None = None
    overlap_s: Seconds = 86_400


class BulkReplay(WebhookRef, frozen=True):
    """Selects deliveries by state and creation time. The default is all that are not delivered."""

    selects = True
    form_may_omit = ("state", "since", "until")

    state: DeliveryState | None = None
    since: datetime | None = None
    until: datetime | None = None


class EventToEmit(Params, frozen=True):
    """An event for the targets that subscribe to its type."""

    type: Text
    data: Raw = msgspec.field(default_factory=lambda: Raw(b"{}"))
    tenant: ExactName | None = None


class WebhookTargets(Struct, frozen=True):
    """A page of targets."""

    targets: list[Target]
    next: str | None


class WebhookTarget(Struct, frozen=True):
    """A target, with the numbers of its pending, failed and held deliveries. Each is counted up to 10,000."""

    target: Target
    counts: dict[str, int]


class WebhookSecret(Struct, frozen=True):
    """A target and its new secret, which no other response contains."""

    target: Target
    secret: str


class WebhookDeliveries(Struct, frozen=True):
    """A page of deliveries."""

    deliveries: list[Delivery]
    next: str | None


class WebhookTries(Struct, frozen=True):
    """A page of the delivery log."""

    tries: list[DeliveryTry]
    next: str | None


class WebhookBody(Struct, frozen=True):
    """The body of a delivery's request, exactly as it is sent."""

    body: str


class WebhookTest(Struct, frozen=True):
    """The delivery of a test event."""

    delivery_id: UUID


class WebhooksReplayed(Struct, frozen=True):
    """How many deliveries were queued."""

    replayed: int


def joined(items: list[str] | None) -> str | None:
    """Returns a list field as the comma-separated text that `app.webhooks` takes, or None if it is absent."""
    return None if items is None else ",".join(items)


def origin_of(url: str) -> str:
    """Returns a URL without its path and query, which often contain a token."""
    # Not `urlsplit`, which raises for some malformed URLs that SQL can store.
    scheme, _, rest = url.partition("://")
    host = re.split(r"[/?#\\]", rest, maxsplit=1)[0]
    return f"{scheme}://{host.rpartition('@')[2]}{'/…' if rest[len(host) :].strip('/') else ''}"


def editable_facts(target: Target) -> tuple[object, ...]:
    """Returns the values that the target's form shows and stores."""
    return (
        target.url,
        target.event_types,
        target.description,
        target.owners,
        target.header_names,
        target.rate_per_second,
    )


def target_for(user: User, target: Target) -> Target:
    """Hides the path of the URL from all but admins."""
    return target if user.has_role(Role.ADMIN) else replace(target, url=origin_of(target.url))


def try_for(user: User, one: DeliveryTry) -> DeliveryTry:
    """Hides the response, which may quote the event, from users who may not see payloads."""
    return one if user.payloads else replace(one, response=None)
