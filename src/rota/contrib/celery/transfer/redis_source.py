"""Takes messages from Redis for `rota transfer`, so that being killed loses none."""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from kombu.utils import json as kombu_json
lazy import redis

from rota.contrib.celery.transfer import rules
from rota.contrib.celery.transfer.rules import CannotMove, Entry, refusing
from rota.contrib.celery.transfer.sources import AGAIN, INVALID, Request, Send, Source, still_queued

TRANSIT: Final = ":rota-transfer"
BINDINGS: Final = "_kombu.binding."
PAGE_ENTRIES: Final = 100
"""How many entries of a list are read at once. Of a list that is not a known queue, only so many are examined."""


class RedisSource(Source):
    """Keeps the message in transit in a list of its own. kombu would pop it first, and record it afterwards."""

    def __init__(self, connection: Any, request: Request) -> None:
        super().__init__(connection, request)
        self._channel = connection.channel()
        # kombu's own client adds the key prefix only to some commands.
        self._redis: Any = redis.Redis(connection_pool=self._channel.pool)
        self._prefix = self._channel.global_keyprefix
        self._bindings = {key.removeprefix(BINDINGS): self._members(key) for key in self._keys(BINDINGS, "set")}
        self._scan()
        for key in self._lists:
            self._restore(key)  # An interrupted run may have left messages in transit.

    def _scan(self) -> None:
        """Finds each list with the queues to which it can belong. With sep=":", shop:3 can be a part of shop."""
        keys = sorted({name.removesuffix(TRANSIT) for name in self._keys("", "list")})
        self._lists = {key: rules.queues_of_list(key, self._channel.sep, self._channel.priority_steps) for key in keys}
        names = {name for names in self._lists.values() for name in names}
        self._bound = {exchange: self._bound_among(names, rows) for exchange, rows in self._bindings.items()}
        self._declared = names.intersection(self._request.known).union(*self._bound.values())

    def _keys(self, start: str, kind: str) -> Iterator[str]:
        for key in self._redis.scan_iter(count=1000, _type=kind):
            if (name := key.decode(errors="replace")).startswith(self._prefix + start):
                yield name.removeprefix(self._prefix)

    def _members(self, key: str) -> list[str]:
        return [row.decode(errors="replace") for row in self._redis.smembers(self._prefix + key)]

    def _bound_among(self, names: set[str], rows: list[str]) -> set[str]:
        """A row has a routing key, a pattern and a queue. Each of them can contain the separator."""
        sep = self._channel.sep
        splits = [row.split(sep) for row in rows]
        return names & {sep.join(parts[start:]) for parts in splits for start in range(2, len(parts))}

    def queues(self) -> Sequence[str]:
        """Returns the queues that are bound to an exchange, or are the app's."""
        return sorted(name for name in self._declared if not name.endswith(".pidbox"))

    def _lists_of(self, queue: str) -> list[str]:
        return [key for key, names in self._lists.items() if queue in names]

    def size(self, queue: str) -> int:
        """See `Source`."""
        return sum(self._redis.llen(self._prefix + key) for key in self._lists_of(queue))

    def move(self, queue: str, send: Send) -> Iterator[str | None]:
        """See `Source`. By its delivery tag, Rota recognizes a task that an interrupted run has sent."""
        for key in self._lists_of(queue):
            yield from self._move_list(key, queue, send)
            self._restore(key)

    def _move_list(self, key: str, queue: str, send: Send) -> Iterator[str | None]:
        name = self._prefix + key
        for _ in range(self._redis.llen(name)):
            if (text := self._redis.rpoplpush(name, name + TRANSIT)) is None:
                return
            try:
                entry, candidates = self._read(key, text)
                if queue not in candidates:
                    continue
                send(rules.only_queue(candidates), entry)
            except CannotMove as error:
                yield f"A message in the list {name!r} cannot be moved: {error}"
            else:
                self._redis.lrem(name + TRANSIT, 1, text)
                yield None

    def _read(self, key: str, text: bytes) -> tuple[Entry, list[str]]:
        """Returns a message, and the queues to which it can belong."""
        with refusing(INVALID):
            envelope = kombu_json.loads(text)
            entry = Entry.of(self._channel.Message(envelope, channel=self._channel))
            exchange, addressed = rules.route_of(envelope)
        without_step = [] if entry.priority else [key]
        evidence = (addressed, self._bound.get(exchange, ()), self._declared, without_step, self._request.only)
        return entry, rules.narrowed(self._lists[key], *evidence)

    def _restore(self, key: str) -> None:
        while self._redis.rpoplpush(self._prefix + key + TRANSIT, self._prefix + key) is not None:
            pass

    def restore_unacknowledged(self) -> None:
        """See `Source`. kombu would drop a message for which it finds no queue, so such a one stays."""
        for tag, text in self._redis.hscan_iter(self._prefix + self._channel.unacked_key):
            with suppress(CannotMove):
                with refusing(INVALID):
                    envelope, exchange, routing_key = kombu_json.loads(text)
                    self._channel.Message(envelope, channel=self._channel)
                    has_queue = not exchange or self._is_routable(exchange, routing_key)
                if has_queue:
                    self._channel.qos.restore_by_tag(tag)
        self._scan()

    def _is_routable(self, exchange: str, routing_key: str) -> bool:
        """Also tells kombu the type of the exchange, which Redis does not store. Only a topic's rows have patterns."""
        table = self._channel.get_table(exchange)
        self._channel.exchange_declare(exchange, "topic" if any(row[1] for row in table) else "direct")
        return bool(self._channel.typeof(exchange).lookup(table, exchange, routing_key, None))

    def left(self, queues: Sequence[str]) -> Iterator[str]:
        """See `Source`."""
        self._scan()
        queued = Counter[str]()
        for key, names in self._lists.items():
            if chosen := [name for name in names if name in queues]:
                queued.update(self._queues_in(key, chosen[0]))
            else:
                yield from self._describe_unknown(key, queues)
        for queue, count in queued.items():
            if queue in queues or not self._request.only:
                yield still_queued(queue, count)
        if count := self._redis.hlen(self._prefix + self._channel.unacked_key):
            yield f"Workers hold {count:,} tasks. {AGAIN} If they were killed, add --unacknowledged."

    def _queues_in(self, key: str, default: str) -> Iterator[str]:
        """Yields the queue of each entry of a list."""
        for start in range(0, self._redis.llen(self._prefix + key), PAGE_ENTRIES):
            for text in self._redis.lrange(self._prefix + key, start, start + PAGE_ENTRIES - 1):
                try:
                    yield rules.only_queue(self._read(key, text)[1])
                except CannotMove:
                    yield default

    def _describe_unknown(self, key: str, queues: Sequence[str]) -> Iterator[str]:
        """Names a list with tasks, unless the user has asked only for other queues."""
        if (addressed := self._first_task_in(key)) is None:
            return
        if self._request.only and not set(addressed).intersection(queues):
            return
        if names := set(addressed).intersection(self._lists[key]):
            yield f"The list {key!r} has tasks. Add -Q {names.pop()}."
        else:
            yield f"The list {key!r} has tasks. Use --app with an app that has its queue, key prefix and sep."

    def _first_task_in(self, key: str) -> list[str] | None:
        """Returns the queue to which a task of a list was sent, as `route_of` does, or None if there is no task."""
        for text in self._redis.lrange(self._prefix + key, 0, PAGE_ENTRIES - 1):
            with suppress(CannotMove), refusing(INVALID):
                if rules.in_protocol_2(self._read(key, text)[0], ()).task_id is not None:
                    return rules.route_of(kombu_json.loads(text))[1]
        return None
