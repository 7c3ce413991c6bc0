"""ROTA_ATOMIC_ENQUEUE: an enqueue without `conn` joins Django's open transaction, or fails if it cannot.

A signal, message or wake joins it only if its job exists nowhere else. A committed job gets it at once, because the
caller may wait for the answer inside the transaction.
"""

import functools
from collections.abc import Iterator, Sequence
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.db import connections
from django.utils.asyncio import async_unsafe

from rota.contrib.django import conf
from rota.contrib.django.dsn import project_dsn
from rota.errors import EnqueueError
from rota.model.ids import JobId
from rota.queue.client.io.adapters import fetch_on_sync
from rota.queue.client.io.routing import Router
from rota.queue.client.io.transactions import is_in_transaction
from rota.queue.job import MESSAGE_KIND, Dedupe, FoundJob, NewJob
from rota.queue.recorded_calls import Enqueue, RecordedCall, Send

_IDENTITY: Final = "SELECT extract(epoch FROM pg_postmaster_start_time()) || ' ' || current_database() AS identity"
_SAME_DATABASE: Final[set[tuple[str, str]]] = set()
"""The pairs of a Django alias and a DSN that are known to lead to one database."""


class AtomicBackend:
    """The enqueue and send methods of a backend, with Django's transaction as the default `conn`."""

    def __init__(self, backend: Any) -> None:
        self._backend = backend

    def _add_sync(self, method: str, jobs: Any, *, conn: Any, **options: Any) -> Any:
        added = self._join(method, jobs, **options) if conn is None and not _is_from_celery(jobs) else None
        return added or getattr(self._backend, method)(jobs, conn=conn, **options)

    async def _add(self, method: str, jobs: Any, *, conn: Any, **options: Any) -> Any:
        # A coroutine's transaction is that of the thread which runs its ORM queries.
        added = await sync_to_async(self._join)(f"{method}_sync", jobs, **options) if conn is None else None
        return added or await getattr(self._backend, method)(jobs, conn=conn, **options)

    def _join(self, method: str, jobs: NewJob | Sequence[NewJob], **options: Any) -> Any:
        """Enqueues in this thread's transaction. Returns None if there is none."""
        connection = self._transaction_for([jobs] if isinstance(jobs, NewJob) else jobs, options.get("then"))
        return None if connection is None else getattr(self._backend, method)(jobs, conn=connection, **options)

    @async_unsafe("With ROTA_ATOMIC_ENQUEUE, a coroutine must await the enqueue, as in `await task.aenqueue(…)`.")
    def _transaction_for(self, jobs: Sequence[NewJob], then: NewJob | None) -> Any:
        """Returns the connection of this thread's transaction, or None if there is none."""
        if not (transactions := _open_transactions()):
            return None
        backend = self._backend
        if isinstance(backend, Router):
            backend = backend._batch_backend(jobs, then, None)
        for connection in transactions:
            if _is_same_database(connection, backend):
                return connection
        raise _cannot_join(transactions[0])

    enqueue = functools.partialmethod(_add, "enqueue")
    enqueue_many = functools.partialmethod(_add, "enqueue_many")
    enqueue_batch = functools.partialmethod(_add, "enqueue_batch")
    enqueue_sync = functools.partialmethod(_add_sync, "enqueue_sync")
    enqueue_many_sync = functools.partialmethod(_add_sync, "enqueue_many_sync")
    enqueue_batch_sync = functools.partialmethod(_add_sync, "enqueue_batch_sync")

    def _send_sync(self, method: str, job_id: JobId, *args: Any, conn: Any) -> Any:
        if conn is None and _open_transactions() and not self._backend.wait_for(lambda: self._is_committed(job_id)):
            return self._send_uncommitted(method, job_id, *args)
        return getattr(self._backend, method)(job_id, *args, conn=conn)

    async def _send(self, method: str, job_id: JobId, *args: Any, conn: Any) -> Any:
        if conn is None and not await self._is_committed(job_id):
            return await sync_to_async(self._send_uncommitted)(f"{method}_sync", job_id, *args)
        return await getattr(self._backend, method)(job_id, *args, conn=conn)

    async def _is_committed(self, job_id: JobId) -> bool:
        """Simply trying to send could deadlock: a repeated signal waits for the transaction that sent the first."""
        backend = await self._backend.with_job(job_id) if isinstance(self._backend, Router) else self._backend
        return bool(await (await backend._database()).fetch(backend._sql("job_exists.sql"), str(job_id)))

    def _send_uncommitted(self, method: str, job_id: JobId, *args: Any) -> Any:
        return getattr(self._backend, method)(job_id, *args, conn=self._transaction_with(job_id))

    def _transaction_with(self, job_id: JobId) -> Any:
        """Returns the connection whose transaction has this job, or None."""
        for backend, connection in self._usable_transactions():
            if fetch_on_sync(connection, backend._sql("job_exists.sql"), [str(job_id)], schema=backend._schema()):
                return connection
        return None

    signal = functools.partialmethod(_send, "signal")
    send = functools.partialmethod(_send, "send")
    end_sleeps = functools.partialmethod(_send, "end_sleeps")
    signal_sync = functools.partialmethod(_send_sync, "signal_sync")
    send_sync = functools.partialmethod(_send_sync, "send_sync")
    end_sleeps_sync = functools.partialmethod(_send_sync, "end_sleeps_sync")

    async def once(self, request: Enqueue | Send, call: RecordedCall, *, conn: Any) -> Any:
        """Makes and records a request between steps, in the transaction that the request itself would join."""
        if conn is None and (connection := await sync_to_async(self._transaction_of)(request)) is not None:
            return await sync_to_async(self._backend.once_sync)(request, call, conn=connection)
        return await self._backend.once(request, call, conn=conn)

    def once_sync(self, request: Enqueue | Send, call: RecordedCall, *, conn: Any) -> Any:
        """The synchronous version of `once`."""
        return self._backend.once_sync(request, call, conn=self._transaction_of(request) if conn is None else conn)

    def _transaction_of(self, request: Enqueue | Send) -> Any:
        if isinstance(request, Enqueue):
            return None if _is_from_celery(request.jobs) else self._transaction_for(request.jobs, request.then)
        if not _open_transactions() or self._backend.wait_for(lambda: self._is_committed(request.job_id)):
            return None
        return self._transaction_with(request.job_id)

    async def find(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """Returns the committed job that holds a key, or else one that this transaction has enqueued."""
        found = await self._backend.find(key, conn=conn)
        return await sync_to_async(self._find_uncommitted)(key) if found is None and conn is None else found

    def find_sync(self, key: Dedupe, *, conn: Any) -> FoundJob | None:
        """The synchronous version of `find`."""
        found = self._backend.find_sync(key, conn=conn)
        return self._find_uncommitted(key) if found is None and conn is None else found

    def _find_uncommitted(self, key: Dedupe) -> FoundJob | None:
        holders = {backend.find_sync(key, conn=conn) for backend, conn in self._usable_transactions()} - {None}
        return holders.pop() if len(holders) == 1 else None

    def _usable_transactions(self) -> Iterator[tuple[Any, Any]]:
        """Yields the backend and the connection of each transaction in the app's databases that has not failed."""
        backends = self._backend.backends() if isinstance(self._backend, Router) else [self._backend]
        for connection in _open_transactions():
            if is_in_transaction(connection.connection) and not connection.needs_rollback:
                yield from ((backend, connection) for backend in backends if _is_same_database(connection, backend))


def check_joins(connection: Any) -> None:
    """Raises `EnqueueError` if only other connections than this one have a transaction."""
    if (transactions := _open_transactions()) and connection not in transactions:
        raise _cannot_join(transactions[0])


def _is_from_celery(jobs: NewJob | Sequence[NewJob]) -> bool:
    """Celery has its own option, `transactional`. Only its tasks have an execution ID."""
    first = [jobs] if isinstance(jobs, NewJob) else jobs[:1]
    return any(job._execution_id is not None or job.kind == MESSAGE_KIND for job in first)


def _open_transactions() -> list[Any]:
    """Returns this thread's connections that are in a transaction, those of Rota's aliases first. It opens none."""
    own = [connections[alias] for alias in conf.aliases()]
    manual = [each for each in own if not (each.autocommit if each.connection else each.settings_dict["AUTOCOMMIT"])]
    return manual + [each for each in connections.all(initialized_only=True) if each.in_atomic_block]


def _is_same_database(connection: Any, backend: Any) -> bool:
    """If the addresses differ, it queries both, because one of them may be a pooler's."""
    target = backend._target()
    if connection.vendor != "postgresql" or (target.name in conf.several() and target.name != connection.alias):
        return False
    if (connection.alias, target.dsn) not in _SAME_DATABASE and target.dsn != project_dsn(connection.alias):
        (theirs,) = fetch_on_sync(connection, _IDENTITY, (), schema=target.schema)
        (ours,) = backend.fetch_sync(_IDENTITY, ())
        if ours["identity"] != theirs["identity"]:
            return False
    _SAME_DATABASE.add((connection.alias, target.dsn))
    return True


def _cannot_join(connection: Any) -> EnqueueError:
    return EnqueueError(
        f"ROTA_ATOMIC_ENQUEUE is set, but the job belongs in another database than the transaction on "
        f"{connection.alias!r}. Enqueue it in transaction.on_commit(…, using={connection.alias!r})."
    )
