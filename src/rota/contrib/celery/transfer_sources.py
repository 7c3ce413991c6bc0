"""How `rota transfer` takes a message from each kind of broker, so that being killed loses none."""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from kombu.utils import json as kombu_json
from kombu.utils.encoding import bytes_to_str

from rota.contrib.celery import receiving
from rota.contrib.celery.messages import is_task, queue_name
from rota.errors import PayloadError, RotaError
from rota.io.postgres.statements import Statements
from rota.model.lease import Lease
from rota.queue.arguments.metadata import REVOKED, metadata_of
from rota.queue.io.rows import finish_parameters
from rota.queue.io.statements import queue_statements

Send = Callable[[Any], None]
_AGAIN: Final = "Stop them, and run this again."


class Source:
    """RabbitMQ, which requeues an unacknowledged message when its connection closes. `known` are the app's queues."""

    def __init__(self, connection: Any, known: Sequence[str]) -> None:
        self._connection, self._channel, self._known = connection, connection.channel(), known

    def queues(self) -> Sequence[str]:
        """Returns the queues that are known or can be listed."""
        return self._known

    def size(self, queue: str) -> int:
        """Counts the messages that can be moved."""
        return self._counts(queue)[0]

    def move_next(self, queue: str, send: Send) -> bool:
        """Sends a message and then removes it. Returns False if there is none."""
        if (raw := self._channel.basic_get(queue)) is not None:
            message = self._channel.message_to_python(raw)
            send(message)
            message.ack()
        return raw is not None

    def restore_unacknowledged(self) -> None:
        """Requeues what the broker still holds for dead workers."""

    def restore_refused(self) -> None:
        """Requeues the messages for which `send` has raised an error."""
        self._channel.close()

    def elsewhere(self, queues: Sequence[str], *, is_all: bool) -> Iterator[str]:
        """Describes the messages that are outside these queues."""
        for queue in queues:
            if consumers := self._counts(queue)[1]:
                yield f"{queue} has {consumers} consumers, which may hold tasks. {_AGAIN}"
        if is_all and (count := sum(self.size(f"celery_delayed_{level}") for level in range(28))):
            yield f"{count:,} tasks wait in the queues celery_delayed_N. Run this again when they are due."

    def _counts(self, queue: str) -> tuple[int, int]:
        with suppress(*self._connection.channel_errors), self._connection.channel() as channel:
            _, messages, consumers = channel.queue_declare(queue, passive=True)
            return messages, consumers
        return 0, 0


class RedisSource(Source):
    """Keeps the message in transit in a list of its own. kombu would pop it first, and record it afterwards."""

    TRANSIT: Final = ":rota-transfer"

    def __init__(self, connection: Any, known: Sequence[str]) -> None:
        import redis  # noqa: PLC0415 - only for this broker

        super().__init__(connection, known)
        # kombu's own client adds the key prefix only to some commands.
        self._redis: Any = redis.Redis(connection_pool=self._channel.pool)
        self._prefix = self._channel.global_keyprefix
        self.restore_refused()

    def _scan(self) -> None:
        """Finds the lists of each queue: one for each step of priority, whatever `priority_steps` says now."""
        self._lists: dict[str, list[str]] = {}
        for key in sorted({name.removesuffix(self.TRANSIT) for name in self._keys("", "list")}):
            name, _, step = key.rpartition(self._channel.sep)
            self._lists.setdefault(name if name and step.isdigit() else key, []).append(self._prefix + key)

    def _keys(self, start: str, kind: str) -> Iterator[str]:
        for key in self._redis.scan_iter(count=1000, _type=kind):
            if (name := key.decode(errors="replace")).startswith(self._prefix + start):
                yield name.removeprefix(self._prefix)

    def queues(self) -> Sequence[str]:
        """Returns the lists that are bound to an exchange, or are the app's queues."""
        rows = (row for key in self._keys("_kombu.binding.", "set") for row in self._redis.smembers(self._prefix + key))
        bound = {bytes_to_str(row).split(self._channel.sep, 2)[-1] for row in rows}
        return sorted(name for name in self._lists.keys() & {*bound, *self._known} if not name.endswith(".pidbox"))

    def size(self, queue: str) -> int:
        """See `Source`."""
        return sum(map(self._redis.llen, self._lists.get(queue, ())))

    def move_next(self, queue: str, send: Send) -> bool:
        """See `Source`. By its delivery tag, Rota recognizes a task that an interrupted run has sent."""
        for key in self._lists[queue]:
            if (text := self._redis.rpoplpush(key, key + self.TRANSIT)) is not None:
                try:
                    message = self._channel.Message(kombu_json.loads(text), channel=self._channel)
                except (ValueError, TypeError, KeyError):
                    raise PayloadError("It is not in kombu's format.") from None
                send(message)
                self._redis.lrem(key + self.TRANSIT, 1, text)
                return True
        return False

    def restore_unacknowledged(self) -> None:
        """See `Source`."""
        for tag in self._redis.hkeys(self._prefix + self._channel.unacked_key):
            self._channel.qos.restore_by_tag(tag)
        self._scan()

    def restore_refused(self) -> None:
        """Also requeues the message of an interrupted run."""
        self._scan()
        for key in (key for keys in self._lists.values() for key in keys):
            while self._redis.rpoplpush(key + self.TRANSIT, key) is not None:
                pass

    def elsewhere(self, queues: Sequence[str], *, is_all: bool) -> Iterator[str]:
        """See `Source`."""
        if count := self._redis.hlen(self._prefix + self._channel.unacked_key):
            yield f"Workers hold {count:,} tasks. {_AGAIN} If they were killed, add --unacknowledged."
        for name in sorted(self._lists.keys() - set(queues)) if is_all else ():
            with suppress(ValueError, TypeError, KeyError):
                if is_task(kombu_json.loads(self._redis.lindex(self._lists[name][0], 0))):
                    yield f"The list {name!r} has tasks. Name it with -Q, or name an app with its key prefix and sep."


class RotaSource(Source):
    """Ends each job in the transaction that has taken it. A lease would hold the job back after a kill."""

    def __init__(self, connection: Any, known: Sequence[str]) -> None:
        super().__init__(connection, known)
        self._broker = connection.transport.broker

    def queues(self) -> Sequence[str]:
        """Returns the queues with messages, as the app or a message spells their names."""
        rows = self._broker.fetch("message_queues.sql", None)
        routes = (kombu_json.loads(row["message"])["properties"]["delivery_info"] for row in rows if row["message"])
        spelled = {queue_name(name): name for name in (*(one["routing_key"] for one in routes), *self._known)}
        return [spelled.get(row["queue"], row["queue"]) for row in rows]

    def size(self, queue: str) -> int:
        """See `Source`."""
        return sum(row["queued"] for row in self._broker.fetch("message_queues.sql", queue_name(queue)))

    def move_next(self, queue: str, send: Send) -> bool:
        """See `Source`."""

        async def move(sql: Statements) -> bool:
            async with sql.database.transaction() as conn:
                rows = await sql.fetch("take_message.sql", queue_name(queue), "rota transfer", 60.0, True, conn=conn)
                for row in rows:
                    if REVOKED not in metadata_of(row["trace"]):
                        await asyncio.to_thread(self._send, row, queue, send)
                    args = finish_parameters([receiving.moved(Lease(row["id"], row["lease_epoch"]))], holder=None)
                    await queue_statements(sql.database).fetch("finish.sql", *args, conn=conn)
            return bool(rows)

        return bool(self._broker.run(move))

    def _send(self, row: Any, queue: str, send: Send) -> None:
        try:
            send(self._channel.Message(receiving.envelope_of(row, queue), channel=self._channel))
        except Exception as error:
            # The next call would take the same job.
            raise RotaError(f"The transfer has stopped at job {row['id']}: {error!r}. No message is lost.") from None

    def elsewhere(self, queues: Sequence[str], *, is_all: bool) -> Iterator[str]:
        """See `Source`."""
        names = set(map(queue_name, queues))
        for row in self._broker.fetch("message_queues.sql", None):
            if row["leased"] and (is_all or row["queue"] in names):
                yield f"Workers hold {row['leased']:,} tasks of {row['queue']}. {_AGAIN}"


SOURCES: Final[dict[str, type[Source]]] = {"amqp": Source, "redis": RedisSource, "rota": RotaSource}
"""By the transport's `driver_type`."""
