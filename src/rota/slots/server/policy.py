"""The broker's configuration: services, waitgroups and the scheduling policy. Pure data."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Literal

from rota.slots import messages

OFFER_TIMEOUT_S: Final = 5.0
"""How long a client has to answer an offer: many round trips on a slow link, yet short compared to most commands."""
WANTS_MAX: Final = 50_000
"""The limit on calls per connection, so that one client cannot exhaust the server's memory."""


@dataclass(frozen=True, slots=True)
class Rules:
    """The broker's configuration.

    Attributes:
        instance_id: Identifies this start of this exec server.
        services: The waitgroup of each service.
        waitgroups: The number of slots in each waitgroup, at least 1.
        offer_timeout_s: How long a client has to answer an offer.
        wants_max: The limit on calls per connection.
        fair_by: Whether connections or tenants take turns. A want without a tenant counts for its connection.
        weights: The weight of each tenant, from 1 to 1,000, if tenants take turns.
        weight_max: The highest weight that a connection may request if connections take turns; 1 makes all equal.
        floor: One grant in this many goes to the priority that has waited longest; `None` makes priority strict.
        fast_reserve: Whether some slots are reserved for quick services.
        frame_bytes_max: The largest frame that this exec server accepts.
        missing: The program of each service that cannot be started on this machine.
        signatures: The `Service.signature` of each service.
    """

    instance_id: str
    services: Mapping[str, str]
    waitgroups: Mapping[str, int]
    offer_timeout_s: float = OFFER_TIMEOUT_S
    wants_max: int = WANTS_MAX
    fair_by: Literal["connection", "tenant"] = "connection"
    weights: Mapping[str, int] = field(default_factory=dict)
    weight_max: int = 1
    floor: int | None = None
    fast_reserve: bool = True
    frame_bytes_max: int = messages.FRAME_BYTES_MAX
    missing: Mapping[str, str] = field(default_factory=dict)
    signatures: Mapping[str, str] = field(default_factory=dict)
