"""The kombu transport, which enqueues each of Celery's messages as a job. Only `rota worker` consumes them."""

import sys
from collections.abc import Callable
from contextvars import ContextVar
from queue import Empty
from typing import Any, Final

from celery import _state
from kombu import serialization
from kombu.transport import virtual

from rota.contrib.celery import control
from rota.contrib.celery.broker import Broker, broker_of, uses_rota
from rota.contrib.celery.messages import Envelope, job_of, queue_name
from rota.errors import DatabaseAway, EnqueueError, SettingsError
from rota.queue.job import NewJob
from rota.version import __version__

TAKES: Final = ContextVar[Callable[[Envelope, NewJob], bool]]("rota_celery_takes", default=lambda *_: False)
"""Returns whether the running task takes over a message, which continues it."""
_MAILBOX: Final = ".pidbox"
_REPLIES: Final[dict[str, list[Envelope]]] = {}
"""The replies to remote control, by queue. Each thread has its own, and may read it through any connection."""


class Channel(virtual.Channel):
    """Routes messages with kombu's exchanges."""

    from_transport_options = ()

    @property
    def _broker(self) -> Broker:
        return broker_of(self.connection.client)

    def _apps(self) -> list[Any]:
        """Returns the Celery apps that use this broker. kombu does not tell a transport which one it serves."""
        apps = [app for app in list(_state._get_active_apps()) if app.configured and uses_rota(app)]
        return [app for app in apps if broker_of(app.connection_for_write()) is self._broker]

    def basic_publish(self, message: Envelope, exchange: str, routing_key: str, **_: Any) -> None:
        """Enqueues a task in each queue of its route, or answers a remote control command."""
        if exchange and exchange.endswith(_MAILBOX):
            self._answer(message)
            return
        if "task" not in message["headers"] and any(exchange == app.conf.event_exchange for app in self._apps()):
            return  # An event, which nothing can receive.
        # When kombu repeats a call, the properties have the tag of the first.
        first = dict(message["properties"])
        self._inplace_augment_message(message, exchange, routing_key)
        message["properties"].update(first)
        broker = self._broker
        for queue in self._queues_of(exchange, routing_key) if exchange else [routing_key]:
            job = job_of(message, queue, priority_order=broker.options.priority_order)
            if not TAKES.get()(message, job):
                broker.enqueue(job, conn=broker.transaction(), repeated="delivery_tag" in first)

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

    def _answer(self, message: Envelope) -> None:
        content_type = message["content-type"]
        command = serialization.loads(message["body"], content_type, message["content-encoding"], accept=[content_type])
        replies = control.answer(self._broker, command, self._apps())
        for reply in replies if "reply_to" in command else ():
            _, encoding, body = serialization.dumps(reply, serialization.registry.type_to_name[content_type])
            envelope = self.prepare_message(body, None, content_type, encoding, {"ticket": command["ticket"]})
            self._inplace_augment_message(envelope, **command["reply_to"])
            _REPLIES.setdefault("{routing_key}.{exchange}".format(**command["reply_to"]), []).append(envelope)

    def basic_consume(self, queue: str, *args: Any, **options: Any) -> None:
        """Refuses every queue but those of remote control."""
        _require_mailbox(queue)
        super().basic_consume(queue, *args, **options)

    def queue_declare(self, queue: str | None = None, passive: bool = False, **options: Any) -> Any:
        """Counts the queue's due jobs, except when kombu declares it before sending."""
        declared = super().queue_declare(queue, passive, **options)
        if "nowait" in options and not passive:
            return declared
        return declared._replace(message_count=self._broker.fetch("count_due.sql", queue_name(declared.queue))[0][0])

    def _get(self, queue: str, timeout: float | None = None) -> Envelope:
        _require_mailbox(queue)
        if not _REPLIES.get(queue):
            raise Empty
        return _REPLIES[queue].pop(0)

    def after_reply_message_received(self, queue: str) -> None:
        """Drops the replies beyond the caller's limit."""
        _REPLIES.pop(queue, None)

    def _purge(self, queue: str) -> int:
        return control.purge(self._broker, queue_name(queue))


class Transport(virtual.Transport):
    """Sends Celery's tasks to Rota. Name it in the Celery setting `broker_transport`."""

    Channel = Channel
    can_parse_url = True
    driver_type = driver_name = "rota"
    connection_errors = (*virtual.Transport.connection_errors, DatabaseAway)
    implements = virtual.Transport.implements.extend(exchange_type=frozenset({"direct", "topic", "fanout"}))

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        if "celery.beat" in sys.modules:
            from rota.contrib.celery import beat  # noqa: PLC0415 - only for a process that may be celery beat

            beat.coordinate_with_workers()

    @property
    def default_connection_params(self) -> dict[str, Any]:
        """None, or kombu would warn about a missing host name."""
        return {}

    def as_uri(self, *_: Any, **__: Any) -> str:
        """Returns the broker's name for banners and logs."""
        return "rota://"

    def driver_version(self) -> str:
        """Returns Rota's version."""
        return __version__

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        """Delivers a reply to remote control. All of them exist when the command returns, so this does not wait."""
        super().drain_events(connection, timeout=0)


def _require_mailbox(queue: str) -> None:
    if not (queue.endswith(_MAILBOX) and ".reply." in queue):
        raise SettingsError(
            f"Celery cannot consume the queue {queue!r} from Rota. Run `rota worker` in place of `celery worker`, and "
            "`rota console` in place of Flower. Use another result_backend than rpc://."
        )
