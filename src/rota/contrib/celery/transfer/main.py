"""Moves the queued messages of one broker to another, for `rota transfer`.

A message leaves its source only after the destination has stored it. `celery migrate` does not ensure that on Redis,
and waits for no confirmation from RabbitMQ.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import cache
from typing import Any, Final, NamedTuple

from kombu.common import Broadcast
from kombu.serialization import prepare_accept_content

from rota.contrib.celery.address import ORDERS, place_of
from rota.contrib.celery.deployments import SEPARATORS
from rota.contrib.celery.settings import default_queue
from rota.contrib.celery.transfer import rules
from rota.contrib.celery.transfer.destination import Destination
from rota.contrib.celery.transfer.redis_source import RedisSource
from rota.contrib.celery.transfer.revocations import Revocations
from rota.contrib.celery.transfer.rota_source import RotaSource
from rota.contrib.celery.transfer.rules import CannotMove, Entry
from rota.contrib.celery.transfer.sources import Request, Send, Source
from rota.errors import RotaError, SettingsError
from rota.queue.payloads.codec import cut_text

SOURCES: Final[dict[str, type[Source]]] = {"amqp": Source, "redis": RedisSource, "rota": RotaSource}
"""By the transport's `driver_type`."""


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
            accept = frozenset(prepare_accept_content(celery.conf.accept_content) or ())
            request = Request(queues, _queues_of(celery), accept, (_order(origin), _order(target)), cache(warn))
            revocations = Revocations(celery, origin, target, request.warn)
            revocations.copy()
            source = SOURCES[origin.transport.driver_type](origin, request)
            if unacknowledged:
                source.restore_unacknowledged()
            return _move(source, _Sender(celery, target, request, revocations), queues, on_progress)
        except RotaError:
            raise
        except _errors(origin) + _errors(target) as error:
            brokers = f"from {origin.as_uri()} to {target.as_uri()}"
            raise RotaError(f"The transfer {brokers} has stopped, and has lost no message: {error}") from None


def _move(source: Source, send: Send, only: Sequence[str], on_progress: Callable[[str, int, int], None]) -> Transferred:
    moved, refusals = Counter[str](), list[str]()
    for queue in (queues := list(dict.fromkeys(only or source.queues()))):
        total, moved[queue] = source.size(queue), 0
        for count, refusal in enumerate(source.move(queue, send), 1):
            if refusal is None:
                moved[queue] += 1
            else:
                refusals.append(refusal)
            on_progress(queue, count, total)
    return Transferred(moved, [*source.left(queues), *refusals])


class _Sender:
    """Gives each message the form in which the destination's workers treat it as the source's would."""

    def __init__(self, celery: Any, target: Any, request: Request, revocations: Revocations) -> None:
        self._destination = Destination(celery, target, request.warn)
        self._request, self._revocations = request, revocations
        self._is_to_rota = target.transport.driver_type == "rota"

    def __call__(self, queue: str, entry: Entry, *, is_revoked: bool = False) -> None:
        """See `Send`."""
        request = self._request
        with rules.refusing("It is not a valid task of protocol 1"):
            task = rules.in_protocol_2(entry, request.accept)
        if task.task_id is not None and (is_revoked or self._revocations.includes(task)):
            entry = self._revocations.disarmed(task)
        elif self._is_to_rota:
            rules.check_for_rota(task, request.accept)
            entry = task
        if entry.priority and request.orders[0] != request.orders[1]:
            request.warn(
                "The destination runs priorities in the opposite order. Set priority_order in the rota:// URL."
            )
        try:
            self._destination.publish(queue, entry)
        except CannotMove as error:
            if task.task_id is None:
                raise
            raise CannotMove(f"{error} Its ID is {cut_text(task.task_id, bytes_max=rules.QUOTE_BYTES_MAX)}.") from None


def _connection(celery: Any, url: str) -> Any:
    if (scheme := url.partition("://")[0].partition("+")[0].lower()) not in ORDERS:
        raise SettingsError("The source and the destination must be URLs of Rota, Redis or RabbitMQ, such as rota://.")
    options: dict[str, Any] = {"transport_options": {"confirm_publish": True}}
    if scheme == "rota":
        # The app has these settings for the other broker.
        options = {"transport_options": dict.fromkeys(SEPARATORS), "virtual_host": "/", "ssl": False}
    try:
        # The scheme overrides the app's broker_transport.
        connection = celery.connection_for_write(url, transport=scheme, **options)
        _ = connection.transport
    except (ImportError, KeyError) as error:
        raise SettingsError(f"kombu cannot use a {scheme}:// URL: {error}") from None
    except TypeError, ValueError:  # The message could quote the password.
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
