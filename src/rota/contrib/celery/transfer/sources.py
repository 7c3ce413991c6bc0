"""What `rota transfer` needs of the broker that it empties, and how RabbitMQ provides it."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, Protocol

from rota.contrib.celery.transfer.rules import CannotMove, Entry, refusing

AGAIN: Final = "Stop them, and run this again."
INVALID: Final = "It is not in kombu's format"


class Send(Protocol):
    """Returns when the destination has stored a message, or raises `CannotMove`."""

    def __call__(self, queue: str, entry: Entry, *, is_revoked: bool = False) -> None:
        """`is_revoked` is what the source itself has recorded."""


@dataclass(frozen=True, slots=True)
class Request:
    """What a transfer asks of its source.

    Attributes:
        only: The queues that the user has named. None of them means all.
        known: The app's queues.
        accept: The content types that the app accepts.
        orders: The order of priorities in the source and in the destination.
    """

    only: Sequence[str]
    known: Sequence[str]
    accept: frozenset[str]
    orders: tuple[str | None, str | None]
    warn: Callable[[str], None]


class Source:
    """RabbitMQ, which requeues an unacknowledged message when its channel closes. Subclasses read the other brokers."""

    def __init__(self, connection: Any, request: Request) -> None:
        self._connection, self._request = connection, request

    def queues(self) -> Sequence[str]:
        """Returns the queues that are known or can be listed."""
        self._request.warn("Only the app's queues are moved. Look for others with rabbitmqctl list_queues, and use -Q.")
        return self._request.known

    def size(self, queue: str) -> int:
        """Counts the messages that `move` will examine."""
        return self._counts(queue)[0]

    def move(self, queue: str, send: Send) -> Iterator[str | None]:
        """Sends each message and then removes it. Yields None for it, or else why it stays.

        Messages that arrive meanwhile are left for another run, so that this one ends.
        """
        with self._connection.channel() as channel:
            for _ in range(self.size(queue)):
                if (raw := channel.basic_get(queue)) is None:
                    return
                try:
                    with refusing(INVALID):
                        entry = Entry.of(channel.message_to_python(raw))
                    send(queue, entry)
                except CannotMove as error:
                    yield f"A message in {queue} cannot be moved: {error}"
                else:
                    channel.basic_ack(raw.delivery_tag)
                    yield None

    def restore_unacknowledged(self) -> None:
        """Requeues what the broker still holds for dead workers."""

    def left(self, queues: Sequence[str]) -> Iterator[str]:
        """Describes what the source still has, after these queues were moved."""
        for queue in queues:
            messages, consumers = self._counts(queue)
            if messages:
                yield still_queued(queue, messages)
            if consumers:
                yield f"{queue} has {consumers} consumers, which may hold tasks. {AGAIN}"
        if not self._request.only and (count := sum(self.size(f"celery_delayed_{level}") for level in range(28))):
            yield f"{count:,} tasks wait in the queues celery_delayed_N. Run this again when they are due."

    def _counts(self, queue: str) -> tuple[int, int]:
        with suppress(*self._connection.channel_errors), self._connection.channel() as channel:
            _, messages, consumers = channel.queue_declare(queue, passive=True)
            return messages, consumers
        return 0, 0


def still_queued(queue: str, count: int) -> str:
    """Returns the sentence for the messages that were refused, or have arrived during the transfer."""
    return f"{queue} still has {count:,} queued."
