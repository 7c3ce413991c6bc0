"""Stores which queues are bound to each exchange, so that a message reaches the queues of all programs."""

from collections.abc import Collection
from contextlib import suppress
from typing import Final, NamedTuple
from uuid import uuid4

from kombu.transport.virtual.exchange import STANDARD_EXCHANGE_TYPES

from rota.contrib.celery.broker import Broker
from rota.contrib.celery.renewal import Renewer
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

    Attributes:
        auto_deleted: The queues whose bindings end with their consumer, or with the connection.
    """

    def __init__(self, broker: Broker) -> None:
        self._broker, self._holder, self._renewer = broker, uuid4().hex, Renewer(self._renew)
        self.auto_deleted: set[str] = set()
        self._own, self._unstored, self._temporary = set[Binding](), set[Binding](), set[Binding]()

    def add(self, binding: Binding, *, in_send: bool) -> None:
        """Stores a binding. Every send declares its queue, so such a binding waits until a send uses its exchange."""
        if in_send:
            if binding not in self._own and binding.queue not in self.auto_deleted:
                self._unstored.add(binding)
            self._own.add(binding)
        elif not self._try_to_store(binding):
            self._own.add(binding)

    def queues(self, exchange: str, routing_key: str) -> set[str]:
        """Returns the queues that this or any other program has bound for a routing key."""
        for binding in [one for one in self._unstored if one.exchange == exchange]:
            self._try_to_store(binding)
            self._unstored.discard(binding)
        stored = self._broker.fetch("bindings.sql", exchange, routing_key) if self._has_database else ()
        bindings = [*map(Binding._make, stored), *self._own]
        return {one.queue for one in bindings if one.exchange == exchange and one.matches(routing_key)}

    def remove(self, exchange: str | None = None, routing_key: str | None = None, queue: str | None = None) -> None:
        """Deletes the bindings with these values, for all programs."""
        for known in (self._own, self._unstored, self._temporary):
            known.difference_update([one for one in known if one.has(exchange, routing_key, queue)])
        if self._has_database:
            self._broker.fetch("unbind.sql", exchange, routing_key, queue)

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
        except (DatabaseAway, SchemaError):
            raise
        except DatabaseError as error:  # The grants of an earlier release still allow everything that it could do.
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
        self._broker.fetch("bind.sql", *columns, "" if for_s is None else self._holder, for_s)
