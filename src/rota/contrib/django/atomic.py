"""Finds Django's open transactions, which the calls without `conn` join. See `rota.queue.client.io.joining`."""

import threading
from collections.abc import Callable
from typing import Any, Final
from weakref import WeakKeyDictionary

from asgiref.sync import AsyncToSync, SyncToAsync, sync_to_async
from django.conf import settings
from django.core.exceptions import SynchronousOnlyOperation
from django.db import connections
from django.db.backends.signals import connection_created

from rota.contrib.django import conf
from rota.contrib.django.dsn import project_dsn
from rota.contrib.django.isolation import DATABASES
from rota.io.loop_local import in_event_loop
from rota.worker.io.execution.current import CURRENT
lazy from rota.queue.client.io.adapters import fetch_on_sync

_IDENTITY: Final = "SELECT extract(epoch FROM pg_postmaster_start_time()) || ' ' || current_database() AS identity"
_MUST_AWAIT: Final = (
    "This coroutine runs inside a Django transaction, which a blocking call cannot join. Await the call, as in "
    "`await task.aenqueue(…)`."
)
_OTHER_THREAD: Final = (
    "This event loop was started inside a Django transaction, which its calls cannot join. Start the coroutine with "
    "asgiref's async_to_sync instead of asyncio.run, or use app.sync."
)


class DjangoTransactions:
    """Implements `rota.io.postgres.framework.Transactions`."""

    def __init__(self) -> None:
        self._threads: WeakKeyDictionary[Any, int] = WeakKeyDictionary()
        """Each connection of the process, with the thread that has opened it."""
        self._knows_all = False
        self._same_database: set[tuple[str, str, str]] = set()
        """An alias, the name of its database and a DSN that leads there too."""
        connection_created.connect(self._record)

    def _record(self, connection: Any, **_: Any) -> None:
        self._threads[connection] = threading.get_ident()

    def watch_from_start(self) -> None:
        """Is called while Django is set up, when no other thread has a connection yet."""
        for connection in connections.all(initialized_only=True):
            self._record(connection)
        self._knows_all = all(each["AUTOCOMMIT"] for each in connections.settings.values())

    def may_be_open(self) -> bool:
        """Saves a coroutine the switch to the ORM's thread while no thread has a transaction."""
        if _shares_orm_thread() and not self.around_loop():
            return False
        if not self._knows_all:
            return bool(settings.configured)
        known = (reference() for reference in self._threads.keyrefs())
        return any(each is not None and _has_transaction(each) for each in known)

    def open(self, *, is_write: bool) -> list[Any]:
        """See `Transactions.open`."""
        opened = _open_transactions()
        if opened:
            conf.check_atomic_enqueue()
        elif is_write and in_event_loop():
            self._check_loop_thread()
            if _is_called_in_transaction():
                raise SynchronousOnlyOperation(_MUST_AWAIT)
        return opened

    async def in_thread[T](self, function: Callable[[], T], *, is_write: bool) -> T:
        """A coroutine's transaction is that of the thread which runs its ORM queries."""
        if is_write:
            self._check_loop_thread()
        return await sync_to_async(function)()

    def around_loop(self) -> list[Any]:
        """Returns the connections whose transactions surround the event loop of this thread."""
        here = threading.get_ident()
        return [each for each, thread in self._threads.copy().items() if thread == here and each.in_atomic_block]

    def _check_loop_thread(self) -> None:
        # An async test under pytest runs inside a transaction that neither the ORM nor the program uses.
        if self.around_loop() and not DATABASES.is_testing():
            raise SynchronousOnlyOperation(_OTHER_THREAD)

    def is_same_database(self, connection: Any, backend: Any) -> bool:
        """If the addresses differ, it queries both, because one of them may be a pooler's."""
        target = backend._target()
        if connection.vendor != "postgresql" or (target.name in conf.several() and target.name != connection.alias):
            return False
        pair = connection.alias, connection.settings_dict["NAME"], target.dsn
        if pair not in self._same_database and target.dsn != project_dsn(connection.alias):
            (theirs,) = fetch_on_sync(connection, _IDENTITY, (), schema=target.schema)
            (ours,) = backend.fetch_sync(_IDENTITY, ())
            if ours["identity"] != theirs["identity"]:
                return False
        self._same_database.add(pair)
        return True


TRANSACTIONS: Final = DjangoTransactions()


def _shares_orm_thread() -> bool:
    """Returns whether the caller is a job's coroutine, whose queries run in one thread with those of all others.

    A transaction in that thread is another job's, and so is a query that blocks it.
    """
    return (
        CURRENT.get() is not None
        and in_event_loop()
        and getattr(AsyncToSync.executors, "current", None) is None
        and SyncToAsync.thread_sensitive_context.get(None) is None
    )


def _has_transaction(connection: Any) -> bool:
    return bool(connection.in_atomic_block or (connection.connection is not None and not connection.autocommit))


def _open_transactions() -> list[Any]:
    """Returns this thread's connections that are in a transaction, those of Rota's aliases first. It opens none."""
    own = [connections[alias] for alias in conf.aliases() if alias in connections]
    first = [
        each for each in own if _has_transaction(each) or not (each.connection or each.settings_dict["AUTOCOMMIT"])
    ]
    return first + [each for each in connections.all(initialized_only=True) if each.in_atomic_block and each not in own]


def _is_called_in_transaction() -> bool:
    """Only `async_to_sync` puts a coroutine inside a transaction. Its thread is free while the coroutine runs."""
    caller = getattr(AsyncToSync.executors, "current", None)
    try:
        return caller is not None and bool(caller.submit(_open_transactions).result())
    except RuntimeError:  # The coroutine has outlived its caller.
        return False
