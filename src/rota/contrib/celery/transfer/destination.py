"""Publishes the messages of `rota transfer`, and tells a message that is refused from a broker that has failed."""

from collections.abc import Callable
from functools import cache, lru_cache
from typing import Any, Final

from rota.contrib.celery.messages import queue_name
from rota.contrib.celery.transfer.rules import CannotMove, Entry, describe
from rota.errors import DatabaseAway, SchemaError, SettingsError

AMQP_PRIORITY_MAX: Final = 255
"""RabbitMQ stores a priority in one byte."""
ROUTE_IS_LOST: Final = (
    "Some tasks were sent to an exchange, and have moved without their routing keys. "
    "If such a task retries, it uses the routing key of its queue."
)


class Destination:
    """The broker that a transfer fills."""

    def __init__(self, celery: Any, connection: Any, warn: Callable[[str], None]) -> None:
        self._celery, self._connection, self._warn = celery, connection, warn
        self._driver = connection.transport.driver_type
        self._declare = cache(self._declare_if_missing)
        self._keeps_route = lru_cache(maxsize=1024)(self._leads_back)

    def publish(self, queue: str, entry: Entry) -> None:
        """Returns when the broker has stored a message. Raises `CannotMove` if it has not, and is still available."""
        if self._driver == "redis" and self._is_fanout(queue):
            raise CannotMove("Its queue has a fanout exchange, for which Redis stores no messages.")
        try:
            self._publish(queue, entry)
        except DatabaseAway, SchemaError, SettingsError:
            raise
        except Exception as error:
            self._check_available()
            raise CannotMove(f"The destination has refused it ({describe(error)}).") from None

    def _publish(self, queue: str, entry: Entry) -> None:
        self._declare(queue)
        channel, priority = self._connection.default_channel, entry.priority
        if self._driver == "amqp":
            priority = min(max(priority, 0), AMQP_PRIORITY_MAX)
        message = channel.prepare_message(
            entry.body, priority, entry.content_type, entry.content_encoding, entry.headers, dict(entry.properties)
        )
        if entry.route is None or entry.task_id is None:
            channel.basic_publish(message, exchange="", routing_key=queue)
        elif self._keeps_route(queue, *entry.route):
            channel.basic_publish(message, *entry.route, only_to=queue)
        else:
            self._warn(ROUTE_IS_LOST)
            channel.basic_publish(message, exchange="", routing_key=queue)

    def _leads_back(self, queue: str, exchange: str, routing_key: str) -> bool:
        """Whether a retry that follows this route is certain to reach the queue.

        RabbitMQ cannot take a route without following it. On Redis, kombu drops a retry to a topic exchange that the
        retrying connection has not declared.
        """
        if self._driver != "rota":
            return False
        bound = self._connection.transport.bindings.queues(exchange, routing_key)
        return queue_name(queue) in map(queue_name, bound)

    def _is_fanout(self, queue: str) -> bool:
        exchange = getattr(self._celery.amqp.queues.get(queue), "exchange", None)
        return exchange is not None and bool(exchange.type == "fanout")

    def _check_available(self) -> None:
        """RabbitMQ refuses a message by closing the channel or the connection."""
        self._connection.collect()
        self._connection.connect()

    def _declare_if_missing(self, queue: str) -> None:
        """RabbitMQ drops a message without a queue, and refuses to declare an existing one with other arguments."""
        try:
            with self._connection.channel() as channel:
                channel.queue_declare(queue, passive=True)
        except self._connection.channel_errors:
            queues = self._celery.amqp.queues
            definition = queues[queue] if queue in queues else queues.add(queues.new_missing(queue))
            definition(self._connection.default_channel).declare()
