"""Moves the queued messages of one broker to another, for `rota transfer`.

A message leaves its source only after the destination has stored it. `celery migrate` does not ensure that on Redis,
and waits for no confirmation from RabbitMQ.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import Any, Final, NamedTuple

from kombu.common import Broadcast
from kombu.utils.encoding import ensure_bytes

from rota.contrib.celery.address import ORDERS, place_of
from rota.contrib.celery.settings import default_queue
from rota.contrib.celery.transfer_sources import SOURCES, Source
from rota.errors import EnqueueError, PayloadError, RotaError, SettingsError

_PROPERTIES_OF_SOURCE: Final = (
    "application_headers", "body_encoding", "content_encoding", "content_type", "delivery_info", "priority", "user_id",
)  # fmt: skip


class Transferred(NamedTuple):
    """How many messages of each queue were moved, and a sentence for everything that the source still has."""

    moved: Counter[str]
    left: list[str]


def transfer(
    celery: Any,
    urls: tuple[str, str],
    queues: Sequence[str],
    *,
    unacknowledged: bool,
    on_progress: Callable[[str, int, int], None],
    warn: Callable[[str], None],
) -> Transferred:
    """Moves the messages that are queued now.

    Args:
        celery: The app, for its queues and its transport options.
        urls: The source and the destination.
        queues: The queues to move, or none for those of the app and all that the source can list.
        unacknowledged: Also move what Redis holds for its workers.
        on_progress: Gets the queue, and how many of how many of its messages were handled.
    """
    with _connection(celery, urls[0]) as origin, _connection(celery, urls[1]) as target:
        try:
            if _place(origin) == _place(target):
                raise SettingsError("The source and the destination are the same broker.")
            for connection in (origin, target):
                connection.connect()
            source = SOURCES[origin.transport.driver_type](origin, [*queues, *_queues_of(celery)])
            if not queues and origin.transport.driver_type == "amqp":
                warn("Only the app's queues are moved. Look for others with rabbitmqctl list_queues, and use -Q.")
            if unacknowledged:
                source.restore_unacknowledged()
            destination = _Destination(celery, target, _order(origin), cache(warn))
            return _move(source, destination, queues, on_progress)
        except RotaError:
            raise
        except _errors(origin) + _errors(target) as error:
            brokers = f"from {origin.as_uri()} to {target.as_uri()}"
            raise RotaError(f"The transfer {brokers} has stopped, and has lost no message: {error}") from None


def _move(
    source: Source, destination: "_Destination", only: Sequence[str], on_progress: Callable[[str, int, int], None]
) -> Transferred:
    done = Transferred(Counter(), [])
    for queue in (queues := list(dict.fromkeys(only or source.queues()))):
        # Messages that arrive meanwhile are left for another run, so that this one ends.
        total, done.moved[queue] = source.size(queue), 0
        for count in range(1, total + 1):
            try:
                if not source.move_next(queue, partial(destination.send, queue)):
                    break
                done.moved[queue] += 1
            except (EnqueueError, PayloadError) as error:
                done.left.append(f"A message in {queue} cannot be moved: {error}")
            on_progress(queue, count, total)
    source.restore_refused()
    done.left.extend(f"{queue} still has {size:,} queued." for queue in queues if (size := source.size(queue)))
    done.left.extend(source.elsewhere(queues, is_all=not only))
    return done


class _Destination:
    def __init__(self, celery: Any, connection: Any, source_order: str | None, warn: Callable[[str], None]) -> None:
        self._celery, self._connection, self._warn = celery, connection, warn
        self._is_reversed = _order(connection) != source_order
        self._declare = cache(self._declare_if_missing)

    def send(self, queue: str, message: Any) -> None:
        """Returns when the broker has stored a message."""
        self._declare(queue)
        channel, priority = self._connection.default_channel, message.properties.get("priority") or 0
        if priority and self._is_reversed:
            self._warn("The destination runs priorities in the opposite order. Set priority_order in the rota:// URL.")
        # kombu has decompressed the body, unless that has failed.
        headers = {name: value for name, value in message.headers.items() if name != "compression" or message.errors}
        properties = {name: value for name, value in message.properties.items() if name not in _PROPERTIES_OF_SOURCE}
        copy = channel.prepare_message(
            ensure_bytes(message.body), priority, message.content_type, message.content_encoding, headers, properties
        )
        channel.basic_publish(copy, exchange="", routing_key=queue)

    def _declare_if_missing(self, queue: str) -> None:
        """RabbitMQ drops a message without a queue, and refuses to declare an existing one with other arguments."""
        try:
            with self._connection.channel() as channel:
                channel.queue_declare(queue, passive=True)
        except self._connection.channel_errors:
            queues = self._celery.amqp.queues
            definition = queues[queue] if queue in queues else queues.add(queues.new_missing(queue))
            definition(self._connection.default_channel).declare()


def _connection(celery: Any, url: str) -> Any:
    if (scheme := url.partition("://")[0].partition("+")[0].lower()) not in ORDERS:
        raise SettingsError("The source and the destination must be URLs of Rota, Redis or RabbitMQ, such as rota://.")
    try:
        # The scheme overrides the app's broker_transport.
        connection = celery.connection_for_write(url, transport=scheme, transport_options={"confirm_publish": True})
        _ = connection.transport
    except (ImportError, KeyError) as error:
        raise SettingsError(f"kombu cannot use a {scheme}:// URL: {error}") from None
    except (TypeError, ValueError):  # The message could quote the password.
        raise SettingsError(f"Invalid {scheme}:// URL. Percent-encode characters such as / in its password.") from None
    return connection


def _errors(connection: Any) -> tuple[type[Exception], ...]:
    return (*connection.connection_errors, *connection.channel_errors)


def _place(connection: Any) -> object:
    broker = getattr(connection.transport, "broker", None)
    return connection.as_uri() if broker is None else place_of(broker.app.target)


def _order(connection: Any) -> str | None:
    broker = getattr(connection.transport, "broker", None)
    return ORDERS[connection.transport.driver_type] if broker is None else broker.options.priority_order


def _queues_of(celery: Any) -> list[str]:
    names = [*map(default_queue, list(celery.tasks.values())), *celery.amqp.queues]
    return [name for name in names if name and not isinstance(celery.amqp.queues.get(name), Broadcast)]
