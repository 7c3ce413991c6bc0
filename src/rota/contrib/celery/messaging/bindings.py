"""Stores which queues are bound to each exchange, so that a message reaches the queues of all programs."""

from collections.abc import Collection
from contextlib import suppress
from typing import Any, Final, NamedTuple
from uuid import uuid4

from kombu.transport.virtual.exchange import STANDARD_EXCHANGE_TYPES

from rota.contrib.celery.broker import Broker
from rota.contrib.celery.messaging.renewal import Renewer
from rota.errors import DatabaseAway, DatabaseError, SchemaError
from rota.io.logs.log import get_logger

TEMPORARY_S: Final = 120.0
"""How long the binding of an auto-delete queue outlasts its last renewal."""
RENEW_S: Final = 15.0

log = get_logger("rota.worker")


class Binding(NamedTuple):
    """A row of `celery_bindings`."""

    exchange: str
    routing_key: str
    queue: str
    exchange_type: str

    def matches(self, routing_key: str) -> bool:
        """Applies kombu's rule for the type of exchange."""
        rule = STANDARD_EXCHANGE_TYPES[self.exchange_type](None)
        table = [rule.prepare_bind(self.queue, self.exchange, self.routing_key, None)]
        return bool(rule.lookup(table, self.exchange, routing_key, None))

    def has(self, *values: str | None) -> bool:
        """Returns whether its first fields have these values. None stands for any."""
        return all(value in (None, own) for value, own in zip(values, self, strict=False))


class Bindings:
    """The bindings that one connection has declared.

    A message follows the stored bindings and the sender's own. Only a row that is marked as deleted ends one of the
    latter, until any program declares it again. A missing row does not, because a test may have emptied the table.

    Attributes:
        auto_deleted: The queues whose bindings end with their consumer, or with the connection.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker, self._holder, self._renewer = broker, uuid4().hex, Renewer(self._renew)
        self.auto_deleted: set[str] = set()
        self._own: set[Binding] = set()
        """Declared for a send, or impossible to store."""
        self._named: set[Binding] = set()
        """Declared by a send itself, and not only as one of its app's queues."""
        self._pending: set[Binding] = set()
        """To be stored when a send uses their exchange."""
        self._deleted: set[Binding] = set()
        """The own bindings whose queue another program has deleted."""
        self._temporary: set[Binding] = set()

    def add(self, binding: Binding) -> None:
        """Stores a binding."""
        if not self._try_to_store(binding):
            self._own.add(binding)

    def add_for_send(self, binding: Binding, *, is_named: bool) -> None:
        """Notes a binding of a send's queue, or of another queue of its app. As on Redis, repeating it does nothing."""
        known = self._named if is_named else self._own
        if binding not in known and binding.queue not in self.auto_deleted:
            self._pending.add(binding)
        known.add(binding)
        self._own.add(binding)

    def queues(self, exchange: str, routing_key: str) -> set[str]:
        """Returns the queues that this or any other program has bound for a routing key."""
        own = {one for one in self._own if one.exchange == exchange and one.matches(routing_key)}
        keys, queues = [one.routing_key for one in own], [one.queue for one in own]
        rows = self._broker.fetch("bindings.sql", exchange, routing_key, keys, queues) if self._has_database else []
        live = {_binding_of(row): row for row in rows if not row["is_deleted"]}
        self._deleted.update(_binding_of(row) for row in rows if row["is_deleted"])
        self._deleted.difference_update(live)
        for binding in [one for one in self._pending if one.exchange == exchange]:
            if not (binding in live and live[binding]["is_permanent"]):
                self._try_to_store(binding)
            self._pending.discard(binding)
            self._deleted.discard(binding)
        others = {one for one in live.keys() - own if one.matches(routing_key)}
        return {one.queue for one in others | (own - self._deleted)}

    def remove(self, exchange: str | None = None, routing_key: str | None = None, queue: str | None = None) -> None:
        """Deletes the stored bindings with these values. Other senders keep those that they have declared."""
        for known in (self._own, self._named, self._pending, self._deleted, self._temporary):
            known.difference_update([one for one in known if one.has(exchange, routing_key, queue)])
        if self._has_database:
            self._broker.fetch("unbind.sql", exchange, routing_key, queue)

    def mark_deleted(self, exchange: str, routing_key: str, queue: str) -> None:
        """Ends a binding for all programs, including the senders that have declared it."""
        if self._has_database:
            self._broker.fetch("mark_binding_deleted.sql", exchange, routing_key, queue)

    def release(self, queue: str | None = None) -> None:
        """Ends the bindings of one auto-delete queue, or of all."""
        ended = {one for one in self._temporary if queue in (None, one.queue)}
        self._temporary -= ended
        if ended and self._renewer.is_own:
            with suppress(DatabaseError):
                self._store(ended, 0.0)
            self._renewer.wake()

    @property
    def _has_database(self) -> bool:
        return self._broker.app._replacement is None

    def _try_to_store(self, binding: Binding) -> bool:
        if not self._has_database:
            return False
        is_temporary = binding.queue in self.auto_deleted
        try:
            self._store([binding], TEMPORARY_S if is_temporary else None)
        except DatabaseAway, SchemaError:
            raise
        except DatabaseError as error:  # A role without the grant on the bindings may still send.
            log.warning("other programs cannot reach a queue by its exchange", queue=binding.queue, error=str(error))
            return False
        if is_temporary:
            self._temporary.add(binding)
            self._renewer.start(RENEW_S)
        return True

    def _renew(self) -> bool:
        if bindings := self._temporary.copy():
            self._store(bindings, TEMPORARY_S)
        return bool(bindings)

    def _store(self, bindings: Collection[Binding], for_s: float | None) -> None:
        columns = map(list, zip(*sorted(bindings), strict=True))
        holder = "" if for_s is None else self._holder
        self._broker.fetch("bind.sql", *columns, holder, for_s)


def _binding_of(row: Any) -> Binding:
    return Binding(row["exchange"], row["routing_key"], row["queue"], row["exchange_type"])
