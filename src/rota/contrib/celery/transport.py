"""The kombu transport: holds the state of one connection, and polls for its consumers."""

import sys
import time
from collections.abc import Callable
from math import inf
from typing import Any, Final

from celery import signals
from kombu.transport import virtual

from rota.contrib.celery import address, deployments, passwords
from rota.contrib.celery.broker import Broker, active_apps, broker_of
from rota.contrib.celery.messaging import bus
from rota.contrib.celery.messaging.bindings import Bindings
from rota.contrib.celery.messaging.channel import Channel
from rota.contrib.celery.old_broker import OldBroker
from rota.contrib.celery.worker.node import Node
from rota.errors import DatabaseAway, SettingsError
from rota.formats.dsn import is_broker_url
from rota.io.posix_only import is_posix
from rota.reflection.lazy_attribute import lazy_attribute
from rota.version import __version__
lazy from rota.contrib.celery.messaging.receiving import Receiver

TURN_S: Final = 0.05
"""How long the other consumers of a worker may keep its event loop from its tasks."""
_STEP: Final = f"{__package__}.consumer.step:Rota" if is_posix() else f"{__package__}.consumer.refusal:Refusal"


class Transport(virtual.Transport):
    """Makes Rota the broker of a Celery app. kombu selects it for a `rota://` URL, or by `broker_transport`."""

    Channel = Channel
    can_parse_url = True
    driver_type = driver_name = "rota"
    connection_errors = (*virtual.Transport.connection_errors, DatabaseAway)
    implements = virtual.Transport.implements.extend(
        asynchronous=True, batch_publish=True, exchange_type=frozenset({"direct", "topic", "fanout"})
    )

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        for celery in active_apps():
            passwords.hide_in_report(celery)
        _prevent_failover(client)
        self.broker: Broker = broker_of(client)
        if report_as := self.broker.options.report_as:
            # For the whole process, because kombu's `info()` reads this table before it creates a transport.
            client.resolve_aliases["rota"] = report_as
        self.inboxes: dict[str, bus.Inbox] = {}
        self.bindings = Bindings(self.broker)
        self.old_broker = OldBroker.of(client.hostname, client.transport_options)
        self._hub: Any = None
        self._is_polling = False
        self.wait: Callable[[float], bool | None] = time.sleep
        """Passes the time between two polls. A worker delivers tasks instead, and returns True."""
        # `celery --quiet beat` loads its transport only after `beat_init`. A worker has imported both modules itself.
        if "celery.beat" in sys.modules and f"{__package__}.beat" not in sys.modules:
            from rota.contrib.celery import beat  # noqa: PLC0415 - only for a process that may be celery beat

            beat.coordinate_with_workers()

    @lazy_attribute
    def receiver(self) -> Any:
        """The `Receiver` of the consumers that are not workers."""
        return Receiver(self.broker)

    @property
    def default_connection_params(self) -> dict[str, Any]:
        """None, or kombu would warn about a missing host name."""
        return {}

    def establish_connection(self) -> Any:
        """Fails during an outage. kombu applies the intervals of a retry policy only to attempts to connect."""
        self.check_settings()
        self.broker.check_available()
        deployments.admit(self.broker, self.old_broker)
        return super().establish_connection()

    def check_settings(self) -> None:
        """Raises `SettingsError` if ignoring a setting of the connection would expose its messages."""
        deployments.check_separation(self.client, self.broker)
        if self.client.ssl and self.broker.has_database and not address.requires_tls(self.broker.app.target):
            raise SettingsError(
                "broker_use_ssl does not apply to Rota's connections. Add sslmode=verify-full or sslmode=require to "
                "the database's URL, or remove that setting."
            )

    def close_connection(self, connection: Any) -> None:
        """Requeues the unacknowledged messages, and ends the bindings of auto-delete queues."""
        super().close_connection(connection)
        self.bindings.release()
        if "receiver" in vars(self):
            self.receiver.close()

    def as_uri(self, uri: str | None, include_password: bool = False, mask: str = "**") -> str:
        """Returns the broker's URL for banners and logs."""
        return address.shown(uri, with_password=include_password)

    def driver_version(self) -> str:
        """Returns Rota's version."""
        return __version__

    def add_inbox(self, queue: str, inbox: bus.Inbox) -> None:
        """Begins to poll for a consumer."""
        self.inboxes[queue] = inbox
        if self._hub is not None and not self._is_polling:
            self._is_polling = True
            self._hub.call_later(0, self._poll)

    def register_with_event_loop(self, _connection: Any, hub: Any) -> None:
        """A worker with an event loop never calls `drain_events`, so a timer serves its other consumers."""
        self._hub = hub
        for queue, inbox in list(self.inboxes.items()):
            self.add_inbox(queue, inbox)

    def _poll(self) -> None:
        ends_at, has_more = time.monotonic() + TURN_S, True
        try:
            while has_more and time.monotonic() < ends_at:
                has_more = self._deliver_next(is_last=False)
        finally:
            self._is_polling = bool(self.inboxes)
            if self._is_polling:
                self._hub.call_later(TURN_S / 10 if has_more else self._pause_s(inf), self._poll)

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        """Delivers a message, or a worker's tasks. Raises `TimeoutError` if none arrives in time."""
        began = time.monotonic()
        while True:
            waited_s = time.monotonic() - began
            left_s = inf if timeout is None else timeout - waited_s
            if self._deliver_next(is_last=left_s <= 0):
                self.wait(0)  # A backlog of messages must not keep a worker from its tasks.
                return
            if left_s <= 0:
                raise TimeoutError
            if self.wait(min(left_s, self._pause_s(waited_s))):
                return

    def _deliver_next(self, *, is_last: bool) -> bool:
        for queue, inbox in list(self.inboxes.items()):
            if (envelope := inbox.next(is_last=is_last)) is not None:
                self.inboxes[queue] = self.inboxes.pop(queue)  # The queues take turns.
                self._deliver(envelope, queue)
                return True
        return False

    def _pause_s(self, waited_s: float) -> float:
        return min([1.0, *(inbox.pause_s(waited_s) for inbox in self.inboxes.values())])


def _prevent_failover(client: Any) -> None:
    """After an error, kombu would switch to the next URL of a list, and to the transport of its scheme."""
    if len(set(client.alt)) > 1 and any(is_broker_url(str(url)) for url in client.alt):
        raise SettingsError(
            "A rota:// URL cannot be one of several broker URLs. For a failover, name the servers in one URL: "
            "rota://user@db1,db2/shop?target_session_attrs=read-write. In a password, write a semicolon as %3B."
        )
    client.alt, client.cycle = [], None


def _add_bootstep() -> None:
    from celery.worker.consumer import Consumer  # noqa: PLC0415 - only for Celery's worker

    if _STEP not in Consumer.Blueprint.default_steps:
        Consumer.Blueprint.default_steps.append(_STEP)


def _on_worker_init(sender: Any, **_: Any) -> None:
    if not isinstance(sender, Node):
        _add_bootstep()


# Celery's worker imports its transport before it creates its consumer, but perhaps after this signal.
signals.worker_init.connect(_on_worker_init)
if "celery.apps.worker" in sys.modules or "celery.worker.components" in sys.modules:
    _add_bootstep()
