"""The kombu channel: decides what each message is, routes it, and connects consumers to their queues."""

import re
import warnings
from collections.abc import Callable
from contextvars import ContextVar
from datetime import timedelta
from functools import partial
from types import SimpleNamespace
from typing import Any, Final, Literal

from celery import current_task
from kombu.common import Broadcast
from kombu.transport import virtual
from kombu.transport.virtual.base import queue_declare_ok_t
from kombu.utils import json as kombu_json
from kombu.utils.uuid import uuid

from rota.contrib.celery.broker import Broker, active_apps, broker_of, uses_rota
from rota.contrib.celery.messages import Envelope, is_task, job_of, plain_job_of, queue_name
from rota.contrib.celery.messaging import bus
from rota.contrib.celery.messaging.bindings import Binding
from rota.errors import EnqueueError
from rota.queue.job import NewJob
lazy from rota.contrib.celery.messaging import adoption
lazy from rota.contrib.celery.messaging.publish_batch import PublishBatch
lazy from rota.contrib.celery.messaging.receiving import QueueInbox
lazy from rota.contrib.celery.remote_control import commands, control

TAKES: Final = ContextVar[Callable[[Envelope, NewJob], bool]]("rota_celery_takes", default=lambda *_: False)
"""Returns whether the running task takes over a message, which continues it."""
MAILBOXES: Final[dict[str, Channel | None]] = {}
"""The channels on which the workers of this process receive commands, by queue. A worker adds its queue first."""
_MAILBOX: Final = ".pidbox"
_TRANSIENT: Final = 1
_RESULT_QUEUE: Final = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[35][0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}")
"""The name-based UUID of `Celery.thread_oid`, at which a caller receives the results of rpc://."""


class Channel(virtual.Channel):
    """kombu keeps the declarations of one connection. This class adds those of all others.

    Attributes:
        on_settled: Set on the channel from which a worker takes tasks. It gets the tag of each acknowledged or rejected
            message, and for the latter whether to requeue it.
    """

    from_transport_options = ()
    on_settled: Callable[[str, bool | None], None] | None = None
    _declaring: Literal["for a send", "for its app"] | None = None
    """Why a send declares a queue at this moment."""

    def __init__(self, *args: Any, **options: Any) -> None:
        self._queue_of: dict[str, str] = {}
        """By consumer tag."""
        super().__init__(*args, **options)

    @property
    def _broker(self) -> Broker:
        broker: Broker = self.connection.broker
        return broker

    def _apps(self) -> list[Any]:
        """Returns the Celery apps that use this broker. kombu does not tell a transport which one it serves."""
        apps = filter(uses_rota, active_apps())
        return [app for app in apps if broker_of(app.connection_for_write()) is self._broker]

    # Sending

    def prepare_message(self, *args: Any, **options: Any) -> Any:
        """Begins a send. kombu then declares the queues of the message, and publishes it."""
        self._declaring = "for a send"
        return super().prepare_message(*args, **options)

    def basic_publish(
        self,
        message: Envelope,
        exchange: str,
        routing_key: str,
        *,
        buffer: list[NewJob] | None = None,
        only_to: str | None = None,
        **_: Any,
    ) -> None:
        """Enqueues a task or a plain message in each queue of its route, or sends a command, a reply or an event.

        A transfer passes `only_to`, the queue to which another broker has routed this copy.
        """
        self._declaring = None
        # When kombu repeats a call, the properties have the tag of the first.
        first = dict(message["properties"])
        self._inplace_augment_message(message, exchange, routing_key)
        message["properties"].update(first)
        if "task" not in message["headers"] and _is_for_bus(exchange):
            self._send_on_bus(message, exchange, routing_key)
            return
        if only_to is not None:
            queues = [only_to]
        elif exchange:
            queues = self._route(message, exchange, routing_key)
        else:
            queues = [routing_key]
        if not is_task(message):
            self._send_plain(message, queues, is_direct=not exchange)
            return
        broker = self._broker
        for queue in queues:
            job = job_of(message, queue, priority_order=broker.options.priority_order)
            if not TAKES.get()(message, job):
                conn = None if _replaces_running_task(message) else broker.transaction()
                broker.enqueue(job, conn=conn, repeated="delivery_tag" in first, buffer=buffer)

    def _send_on_bus(self, message: Envelope, exchange: str, routing_key: str) -> None:
        if "ticket" in message["headers"]:
            bus.publish(self._broker, None, f"{routing_key}.{exchange}", message)
        elif exchange.endswith(_MAILBOX):
            commands.send(self._broker, exchange, message, self._apps())
        else:
            bus.publish(self._broker, exchange, routing_key, message)

    def _send_plain(self, message: Envelope, queues: list[str], *, is_direct: bool) -> None:
        broker, properties = self._broker, message["properties"]
        if "reply_to" in properties and any(app.conf.task_protocol != 2 for app in active_apps()):
            raise EnqueueError("Rota needs Celery's default task_protocol, 2. Remove that setting.")
        for queue in queues:
            is_result = is_direct and "correlation_id" in properties and _RESULT_QUEUE.fullmatch(queue)
            if is_result and properties.get("delivery_mode") == _TRANSIENT:
                # As jobs, the results that nobody reads would look like a backlog in countless queues.
                broker.fetch("put_reply.sql", bus.reply_address(queue), kombu_json.dumps(message), _result_s(), None)
            else:
                expires_s = _result_s() if is_result else None
                job = plain_job_of(message, queue, priority_order=broker.options.priority_order, expires_s=expires_s)
                broker.enqueue(job, conn=None if is_result else broker.transaction())

    def _route(self, message: Envelope, exchange: str, routing_key: str) -> list[str]:
        """Returns the queues of a message. A task also reaches those of its app that no worker has declared yet."""
        self._declaring = "for its app"
        try:
            for celery in self._apps() if is_task(message) else ():
                for queue in list(celery.amqp.queues.values()):
                    # A sender's own `Broadcast` has a random name, which no worker serves.
                    (queue.exchange if isinstance(queue, Broadcast) else queue)(self).declare()
        finally:
            self._declaring = None
        queues = self.connection.bindings.queues(exchange, routing_key)
        if not queues and self.typeof(exchange).type != "fanout":
            text = f"No queue is bound to the exchange {exchange!r} with the routing key {routing_key!r}."
            if is_task(message):
                raise EnqueueError(f"{text} Add one to task_queues, or start the worker that has it.")
            warnings.warn(f"{text} The message is dropped.", virtual.UndeliverableWarning, stacklevel=1)
        return sorted(queues)

    @property
    def supports_batch_publish(self) -> bool:
        """Enqueue middleware surrounds each send: it reads the caller's context, and may refuse the task."""
        return not self._broker.app._hooks.enqueue_middleware

    def create_publish_batch(self, max_size: int) -> Any:
        """Returns the buffer of a `Producer.batch()` block."""
        return PublishBatch(self, self._broker, max_size)

    # Queues and bindings

    def queue_declare(self, queue: str | None = None, passive: bool = False, **options: Any) -> Any:
        """Counts the queue's due jobs, except when kombu declares it before sending or consuming."""
        queue = queue or f"amq.gen-{uuid()}"
        if options.get("auto_delete") or options.get("exclusive"):
            self.connection.bindings.auto_deleted.add(queue)
        return queue_declare_ok_t(queue, self._size(queue) if passive or "nowait" not in options else 0, 0)

    def queue_bind(self, queue: str, exchange: str | None = None, routing_key: str = "", *args: Any, **_: Any) -> None:
        """Adds a binding."""
        super().queue_bind(queue, exchange, routing_key, *args)
        if exchange and not _is_for_bus(exchange):
            binding = Binding(exchange, routing_key or "", queue, self.typeof(exchange).type)
            if self._declaring is None:
                self.connection.bindings.add(binding)
            else:
                self.connection.bindings.add_for_send(binding, is_named=self._declaring == "for a send")

    def queue_unbind(self, queue: str, exchange: str | None = None, routing_key: str = "", *_: Any, **__: Any) -> None:
        """Deletes a binding."""
        super().queue_unbind(queue, exchange, routing_key)
        self.connection.bindings.remove(exchange or "", routing_key or "", queue)

    def queue_delete(self, queue: str, if_unused: bool = False, if_empty: bool = False, **_: Any) -> None:
        """Ends a queue's bindings. If this connection has declared it, it is also purged and its senders stop."""
        if not (if_empty and self._size(queue)):
            for one in self.state.queue_bindings(queue):
                if not _is_for_bus(one.exchange):
                    self.connection.bindings.mark_deleted(one.exchange, one.routing_key or "", queue)
            self.connection.bindings.remove(queue=queue)
            super().queue_delete(queue)

    def exchange_delete(self, exchange: str, **_: Any) -> None:
        """Deletes an exchange's bindings."""
        self.connection.bindings.remove(exchange)

    @property
    def client(self) -> Any:
        """Stands in for the Redis client, from which programs read the length of a queue."""
        return SimpleNamespace(llen=self._size)

    def _size(self, queue: str) -> int:
        return int(self._broker.fetch("count_due.sql", queue_name(queue))[0][0])

    def _purge(self, queue: str) -> int:
        adoption.adopt(self._broker, [queue_name(queue)])
        return control.purge(self._broker, queue_name(queue))

    # Consuming

    def basic_consume(self, queue: str, no_ack: bool, callback: Any, consumer_tag: str, **options: Any) -> None:
        """Subscribes to events, replies or a queue. A worker's commands and tasks come from its sidecar instead."""
        bindings, is_plain = list(self.state.queue_bindings(queue)), False
        if events := [one for one in bindings if _has_events(one.exchange)]:
            keys = [one.routing_key for one in events]
            self.connection.add_inbox(queue, bus.Subscription(self._broker, events[0].exchange, keys))
        elif queue in bus.REPLIES:
            self.connection.add_inbox(queue, bus.REPLIES[queue])
        elif queue in MAILBOXES:
            MAILBOXES[queue] = self
        elif queue.endswith(_MAILBOX) and bindings:
            exchange = bindings[0].exchange
            node = queue.removesuffix(f".{exchange}")
            self.connection.add_inbox(queue, bus.Subscription(self._broker, exchange, node=node))
        else:
            # For a worker, this repeats what its grants may not have allowed before its sidecar completed them.
            for one in bindings:
                self.queue_bind(queue, one.exchange, one.routing_key)
            if is_plain := self.on_settled is None:
                self.connection.add_inbox(queue, QueueInbox(queue, partial(self._take_for_consumer, queue, no_ack)))
        super().basic_consume(queue, no_ack or not is_plain, callback, consumer_tag, **options)
        self._queue_of[consumer_tag] = queue

    def basic_cancel(self, consumer_tag: str) -> None:
        """Ends a subscription."""
        if (queue := self._queue_of.pop(consumer_tag, None)) is not None:
            self.connection.bindings.release(queue)
            if inbox := self.connection.inboxes.pop(queue, None):
                inbox.close()
        super().basic_cancel(consumer_tag)

    def basic_get(self, queue: str, no_ack: bool = False, **_: Any) -> Any:
        """Returns the next message of a queue, or None."""
        if (envelope := self._take(queue, no_ack)) is None:
            return None
        message = self.Message(envelope, channel=self)
        if not no_ack:
            self.qos.append(message, message.delivery_tag)
        return message

    def _take_for_consumer(self, queue: str, no_ack: bool) -> Envelope | None:
        return self._take(queue, no_ack) if no_ack or self.qos.can_consume() else None

    def _take(self, queue: str, no_ack: bool) -> Envelope | None:
        envelope: Envelope | None = self.connection.receiver.take(queue)
        if envelope is not None and no_ack:
            self.connection.receiver.settle(envelope["properties"]["delivery_tag"], None)
        return envelope

    @property
    def consumed(self) -> list[str]:
        """The queues that have a consumer."""
        return list(self._queue_of.values())

    def deliver(self, envelope: Envelope, queue: str) -> None:
        """Calls the consumer of a queue."""
        self.connection._deliver(envelope, queue)

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        """Ends a message's job, and with `multiple` those of the channel's earlier deliveries."""
        tags = list(self.qos._delivered) if multiple else []
        for tag in tags[: tags.index(delivery_tag)] if delivery_tag in tags else ():
            self._settle(tag, None)
        self._settle(delivery_tag, None)

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        """Requeues a message's job, or fails it."""
        self._settle(delivery_tag, bool(requeue))

    def _restore(self, message: Any) -> None:
        """kombu calls this for each unacknowledged message when the channel closes."""
        self.connection.receiver.settle(message.delivery_tag, True)

    def _settle(self, tag: str, requeue: bool | None) -> None:
        if tag in self.qos._delivered:
            self.qos.ack(tag)
            self.connection.receiver.settle(tag, requeue)
        elif self.on_settled is not None:
            self.on_settled(tag, requeue)

    def after_reply_message_received(self, queue: str) -> None:
        """Drops the replies beyond the caller's limit."""
        bus.REPLIES.pop(queue, None)


def _is_for_bus(exchange: str) -> bool:
    return bool(exchange) and (exchange.endswith(_MAILBOX) or _has_events(exchange))


def _has_events(exchange: str) -> bool:
    return any(app.conf.event_exchange == exchange for app in active_apps())


def _result_s() -> float | None:
    """Returns the longest `result_expires` of this process's apps, or None if one keeps its results for ever."""
    given = [app.conf.result_expires for app in active_apps()] or [timedelta(days=1)]
    seconds = [one.total_seconds() if isinstance(one, timedelta) else float(one or 0) for one in given]
    return max(seconds) if all(seconds) else None


def _replaces_running_task(message: Envelope) -> bool:
    """`Task.replace` ends with an exception, which rolls back the task's transaction."""
    if not (nesting := message["headers"].get("replaced_task_nesting")) or not current_task:
        return False
    return bool(nesting > current_task.request.get("replaced_task_nesting", 0))
