"""The kombu transport: enqueues each of Celery's tasks as a job, and passes commands and events to the `bus`."""

import sys
import time
from collections.abc import Callable
from contextvars import ContextVar
from math import inf
from typing import Any, Final

from celery import _state, signals
from kombu.transport import virtual

from rota.contrib.celery import bus
from rota.contrib.celery.broker import Broker, broker_of, uses_rota
from rota.contrib.celery.messages import Envelope, job_of, queue_name
from rota.contrib.celery.node import Node
from rota.errors import DatabaseAway, EnqueueError, SettingsError
from rota.queue.job import NewJob
from rota.version import __version__

TAKES: Final = ContextVar[Callable[[Envelope, NewJob], bool]]("rota_celery_takes", default=lambda *_: False)
"""Returns whether the running task takes over a message, which continues it."""
MAILBOXES: Final[dict[str, "Channel"]] = {}
"""The channels on which the workers of this process receive commands, by queue."""
_MAILBOX: Final = ".pidbox"
_STEP: Final = f"{__package__}.consumer.step:Rota"


class Channel(virtual.Channel):
    """Routes messages with kombu's exchanges.

    Attributes:
        on_settled: Set on the channel from which a worker takes tasks. It gets the tag of each acknowledged or rejected
            message, and for the latter whether to requeue it.
    """

    from_transport_options = ()
    on_settled: Callable[[str, bool | None], None] | None = None

    @property
    def _broker(self) -> Broker:
        return broker_of(self.connection.client)

    def _apps(self) -> list[Any]:
        """Returns the Celery apps that use this broker. kombu does not tell a transport which one it serves."""
        apps = [app for app in list(_state._get_active_apps()) if app.configured and uses_rota(app)]
        return [app for app in apps if broker_of(app.connection_for_write()) is self._broker]

    def basic_publish(
        self, message: Envelope, exchange: str, routing_key: str, *, buffer: list[NewJob] | None = None, **_: Any
    ) -> None:
        """Enqueues a task in each queue of its route, or sends a command, a reply or an event."""
        if (
            "task" not in message["headers"]
            and exchange
            and (exchange.endswith(_MAILBOX) or self._has_events(exchange))
        ):
            self._inplace_augment_message(message, exchange, routing_key)
            if "ticket" in message["headers"]:
                bus.publish(self._broker, None, f"{routing_key}.{exchange}", message)
            elif exchange.endswith(_MAILBOX):
                from rota.contrib.celery import commands  # noqa: PLC0415 - slow to load

                commands.send(self._broker, exchange, message, self._apps())
            else:
                bus.publish(self._broker, exchange, routing_key, message)
            return
        # When kombu repeats a call, the properties have the tag of the first.
        first = dict(message["properties"])
        self._inplace_augment_message(message, exchange, routing_key)
        message["properties"].update(first)
        broker = self._broker
        for queue in self._queues_of(exchange, routing_key) if exchange else [routing_key]:
            job = job_of(message, queue, priority_order=broker.options.priority_order)
            if not TAKES.get()(message, job):
                broker.enqueue(job, conn=broker.transaction(), repeated="delivery_tag" in first, buffer=buffer)

    @property
    def supports_batch_publish(self) -> bool:
        """Enqueue middleware surrounds each send: it reads the caller's context, and may refuse the task."""
        return not self._broker.app._hooks.enqueue_middleware

    def create_publish_batch(self, max_size: int) -> Any:
        """Returns the buffer of a `Producer.batch()` block."""
        from rota.contrib.celery.publish_batch import PublishBatch  # noqa: PLC0415 - needs kombu 5.7

        return PublishBatch(self, self._broker, max_size)

    def _queues_of(self, exchange: str, routing_key: str) -> list[str]:
        # Another broker learns these bindings from the workers.
        for celery in self._apps():
            for queue in list(celery.amqp.queues.values()):
                queue(self).declare()
        if self.typeof(exchange).type == "fanout":
            raise EnqueueError(f"Rota cannot broadcast a task, so it refuses the fanout exchange {exchange!r}.")
        if not (queues := sorted(self._lookup(exchange, routing_key))):
            raise EnqueueError(f"No queue in task_queues has the routing key {routing_key!r} on exchange {exchange!r}.")
        return queues

    def _has_events(self, exchange: str) -> bool:
        return any(app.configured and app.conf.event_exchange == exchange for app in list(_state._get_active_apps()))

    def basic_consume(self, queue: str, no_ack: bool, *args: Any, **options: Any) -> None:
        """Subscribes to events. Only Celery's worker may consume tasks, and its sidecar keeps track of them."""
        if bindings := [one for one in self.state.queue_bindings(queue) if self._has_events(one.exchange)]:
            keys = [one.routing_key for one in bindings]
            self.connection.inboxes[queue] = bus.Subscription(self._broker, bindings[0].exchange, keys)
        elif queue in bus.REPLIES:
            self.connection.inboxes[queue] = bus.REPLIES[queue]
        elif queue.endswith(_MAILBOX):
            MAILBOXES[queue] = self
        elif self.on_settled is None:
            raise _not_consumable(queue)
        super().basic_consume(queue, True, *args, **options)

    def basic_cancel(self, consumer_tag: str) -> None:
        """Ends a subscription."""
        if consumer_tag in self._consumers and (
            inbox := self.connection.inboxes.pop(self._tag_to_queue[consumer_tag], None)
        ):
            inbox.close()
        super().basic_cancel(consumer_tag)

    @property
    def consumed(self) -> list[str]:
        """The queues that have a consumer."""
        return list(self._active_queues)

    def deliver(self, envelope: Envelope, queue: str) -> None:
        """Calls the consumer of a queue."""
        self.connection._deliver(envelope, queue)

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        """Calls `on_settled`."""
        if self.on_settled is not None:
            self.on_settled(delivery_tag, None)

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        """Calls `on_settled`."""
        if self.on_settled is not None:
            self.on_settled(delivery_tag, bool(requeue))

    def queue_declare(self, queue: str | None = None, passive: bool = False, **options: Any) -> Any:
        """Counts the queue's due jobs, except when kombu declares it before sending."""
        declared = super().queue_declare(queue, passive, **options)
        if "nowait" in options and not passive:
            return declared
        return declared._replace(message_count=self._broker.fetch("count_due.sql", queue_name(declared.queue))[0][0])

    def _get(self, queue: str, timeout: float | None = None) -> Envelope:
        raise _not_consumable(queue)

    def after_reply_message_received(self, queue: str) -> None:
        """Drops the replies beyond the caller's limit."""
        bus.REPLIES.pop(queue, None)

    def _purge(self, queue: str) -> int:
        from rota.contrib.celery import control  # noqa: PLC0415 - slow to load

        return control.purge(self._broker, queue_name(queue))


class Transport(virtual.Transport):
    """Makes Rota the broker of a Celery app. Name it in the Celery setting `broker_transport`."""

    Channel = Channel
    can_parse_url = True
    driver_type = driver_name = "rota"
    connection_errors = (*virtual.Transport.connection_errors, DatabaseAway)
    implements = virtual.Transport.implements.extend(
        asynchronous=True, batch_publish=True, exchange_type=frozenset({"direct", "topic", "fanout"})
    )

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        self.inboxes: dict[str, bus.Inbox] = {}
        self.wait: Callable[[float], bool | None] = time.sleep
        """Passes the time between two polls. A worker delivers tasks instead, and returns True."""
        if "celery.beat" in sys.modules:
            from rota.contrib.celery import beat  # noqa: PLC0415 - only for a process that may be celery beat

            beat.coordinate_with_workers()

    @property
    def default_connection_params(self) -> dict[str, Any]:
        """None, or kombu would warn about a missing host name."""
        return {}

    def establish_connection(self) -> Any:
        """Fails during an outage. kombu applies the intervals of a retry policy only to attempts to connect."""
        broker_of(self.client).check_available()
        return super().establish_connection()

    def as_uri(self, *_: Any, **__: Any) -> str:
        """Returns the broker's name for banners and logs."""
        return "rota://"

    def driver_version(self) -> str:
        """Returns Rota's version."""
        return __version__

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        """Delivers a reply, an event or a worker's tasks. Raises `TimeoutError` if none arrives in time."""
        began = time.monotonic()
        while True:
            waited_s = time.monotonic() - began
            left_s = inf if timeout is None else timeout - waited_s
            for queue, inbox in list(self.inboxes.items()):
                if (envelope := inbox.next(is_last=left_s <= 0)) is not None:
                    self._deliver(envelope, queue)
                    return
            if left_s <= 0:
                raise TimeoutError
            if self.wait(min([left_s, 1.0, *(inbox.pause_s(waited_s) for inbox in self.inboxes.values())])):
                return


def _not_consumable(queue: str) -> SettingsError:
    return SettingsError(
        f"Celery cannot consume the queue {queue!r} from Rota, which delivers only tasks to workers, commands and "
        "events. The result_backend rpc:// and a ConsumerStep with its own queue need another broker."
    )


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
