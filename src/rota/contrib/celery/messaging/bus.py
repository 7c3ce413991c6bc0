"""Carries Celery's commands, replies and events through an unlogged table. Each arrives at most once."""

import os
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final, Protocol
from uuid import uuid4

from kombu.transport.virtual.exchange import TopicExchange
from kombu.utils import json as kombu_json

from rota.contrib.celery.broker import Broker
from rota.contrib.celery.messages import Envelope
from rota.errors import DatabaseAway, DatabaseError
from rota.io.postgres.database import channel

NOTIFICATION: Final = "!celery"
"""Tells Celery's workers that a command has arrived. Other workers ignore it."""
POLL_S: Final = 0.2
RECEIVE_MAX: Final = 1000
RENEW_S: Final = 2.0
"""How often a receiver checks its subscription, which a crash of the database deletes."""
RELAYS: Final[dict[tuple[int, Broker], Callable[[str | None, str, str], None]]] = {}
"""By process ID: a worker leaves its messages to its sidecar, so that its event loop never waits for the database."""
REPLIES: Final[dict[str, Inbox]] = {}
"""The replies to commands, by queue. Each thread has its own, and may read it through any connection."""


class Inbox(Protocol):
    """A queue that the transport polls."""

    def next(self, *, is_last: bool) -> Envelope | None:
        """Returns the next message, if there is one. The last poll is the one at the caller's timeout."""

    def pause_s(self, waited_s: float, /) -> float:
        """Returns the time until the next poll."""

    def close(self) -> None:
        """Stops receiving."""


def store(broker: Broker, exchange: str | None, key: str, envelope: Envelope) -> list[Any]:
    """Runs publish.sql for one message."""
    wake_up = channel(broker.app.settings.schema), NOTIFICATION
    return broker.fetch("publish.sql", [exchange], [key or ""], [kombu_json.dumps(envelope)], *wake_up)


def publish(broker: Broker, exchange: str | None, key: str, envelope: Envelope) -> None:
    """Sends an event or a reply. It is dropped if the database is unavailable, or the role's grants lack the bus."""
    if relay := RELAYS.get((os.getpid(), broker)):
        relay(exchange, key, kombu_json.dumps(envelope))
    else:
        with suppress(DatabaseError):
            store(broker, exchange, key, envelope)


def receive(broker: Broker, address: str) -> list[Envelope]:
    """Takes the messages of an address."""
    return [kombu_json.loads(row["envelope"]) for row in broker.fetch("receive.sql", address, RECEIVE_MAX)]


def reply_address(queue: str) -> str:
    """Returns the address of a queue's rpc:// results."""
    return f"queue:{queue}"


class Subscription:
    """Polls for the events with some routing keys. A notification for each would slow down all commits.

    With a `node`, it polls for the commands of a process that is not a worker, such as `celery beat`.
    """

    def __init__(self, broker: Broker, exchange: str, keys: Sequence[str] = (), *, node: str | None = None) -> None:
        self._broker, self._address = broker, str(uuid4())
        pattern = "|".join(map(TopicExchange(None).key_to_pattern, keys))
        self._route = exchange, pattern, node, None if node is None else list[str]()
        self._received = deque[Envelope]()
        self._renew()

    def _renew(self) -> None:
        self._broker.fetch("subscribe.sql", self._address, *self._route, None)
        self._renew_at = time.monotonic() + RENEW_S

    def next(self, **_: bool) -> Envelope | None:
        """Returns the next event, if there is one."""
        if time.monotonic() >= self._renew_at:
            self._renew()
        if not self._received:
            self._received.extend(receive(self._broker, self._address))
        return self._received.popleft() if self._received else None

    def pause_s(self, _waited_s: float) -> float:
        """Returns the time until the next poll."""
        return POLL_S

    def close(self) -> None:
        """Ends the subscription."""
        with suppress(DatabaseAway):
            self._broker.fetch("unsubscribe.sql", self._address)
