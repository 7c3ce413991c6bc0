"""The methods of `App` that choose its queue: one database, one of several, or a replacement in tests."""

import inspect
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

from rota.compute_clients import ComputeClients
from rota.errors import EnqueueError, SettingsError
from rota.io import at_exit  # noqa: F401 - it must precede the program's exit hooks
from rota.model.ids import BatchId, JobId
from rota.reflection.lazy_attribute import lazy_attribute
from rota.reflection.lazy_types import lazy_type
from rota.settings import Settings

if TYPE_CHECKING:
    from rota.io.postgres.database import Database, Target
    from rota.queue.client.io.backend import Backend, DatabaseBackend, JobControl
    from rota.queue.client.io.database_client import DatabaseClient
    from rota.queue.client.io.routing import Router
    from rota.queue.io.store import Store
else:
    Backend = lazy_type("rota.queue.client.io.backend", "Backend")
    Database = lazy_type("rota.io.postgres.database", "Database")
    DatabaseBackend = lazy_type("rota.queue.client.io.backend", "DatabaseBackend")
    DatabaseClient = lazy_type("rota.queue.client.io.database_client", "DatabaseClient")
    JobControl = lazy_type("rota.queue.client.io.backend", "JobControl")
    Router = lazy_type("rota.queue.client.io.routing", "Router")
    Store = lazy_type("rota.queue.io.store", "Store")
    Target = lazy_type("rota.io.postgres.database", "Target")

Lookup = TypeVar("Lookup", bound=Callable[[str], str])


class DatabaseClients(ComputeClients):
    """An app's clients for its databases. They connect on first use."""

    def __init__(self, flags: Mapping[str, Any], settings: Settings | None) -> None:
        super().__init__(flags, settings)
        self._registry.check_tenant = self._check_follow_up
        self._replacement: Backend | None = None

    @lazy_attribute
    def _router(self) -> "Router":
        from rota.queue.client.io.routing import Router

        return Router(lambda: self.settings, decode=self._registry.decode_result)

    @lazy_attribute
    def _database_backend(self) -> "DatabaseBackend":
        return self._router.unnamed.backend

    @property
    def target(self) -> "Target":
        """The database that this app connects to. Reading this property starts an embedded database.

        Raises:
            SettingsError: No database is set, or there are several and none is selected.
            EmbeddedError: The embedded PostgreSQL cannot be started.
        """
        return self._client.target()

    async def database(self) -> "Database":
        """Returns the app's connection pool for the running event loop, and opens it on first use.

        Raises:
            DatabaseError: The database is unavailable or cannot be used.
            SettingsError: No database is set or selected, or `use_queue` has replaced it.
        """
        if self._replacement is not None:
            raise SettingsError("This app has no database while its queue is replaced by app.use_queue.")
        return await self._client.pool()

    @property
    def _client(self) -> "DatabaseClient":
        return self._router.client(self._router.name_for())

    @property
    def _backend(self) -> "Backend":
        if self._replacement is not None:
            return self._replacement
        return self._router if self.settings.databases or self._router.database_of else self._database_backend

    async def store(self) -> "Store":
        """Returns the low-level job store, for tools. Applications do not normally need it."""
        from rota.queue.io.store import Store

        return Store(await self.database())

    def use_queue(self, desk: "Backend | None") -> "Backend":
        """Replaces the queue that this app sends its jobs to, as `rota.testing.in_memory` does.

        While the queue is replaced, the app does not connect to a database.

        Args:
            desk: The backend to use. None restores the database.

        Returns:
            The previous backend.
        """
        previous = self._replacement or self._database_backend
        self._replacement = None if desk is self._database_backend else desk
        return previous

    def tenant_database(self, function: Lookup) -> Lookup:
        """Registers the function that returns the name of a tenant's database. Use it as a decorator.

        A call with `tenant` and without `conn` then goes to that database. The function is called for each such call,
        in the caller's thread, so it should not block. Registering another function replaces it.

        Raises:
            SettingsError: The argument is not a plain function.
        """
        if not callable(function) or inspect.iscoroutinefunction(function):
            raise SettingsError("app.tenant_database takes a plain (not async) function from a tenant to a name.")
        self._router.database_of = function
        return function

    async def _queue_with(self, *, job: JobId | None = None, batch: BatchId | None = None) -> "JobControl":
        """Returns the queue of the database that has this job or batch."""
        backend = self._backend
        if backend is self._router and job is not None:
            backend = await self._router.with_job(job)
        elif backend is self._router and batch is not None:
            backend = await self._router.with_batch(batch)
        return await backend.asked()

    def _check_follow_up(self, tenant: str) -> None:
        """Raises `EnqueueError` if the tenant of a job from `ctx.enqueue` lives in another database than that job."""
        if self._replacement is None and (home := self._router.home_of(tenant)) not in (None, self._router.default()):
            raise EnqueueError(
                f"ctx.enqueue adds a job in the transaction of the running job, but the tenant {tenant!r} lives in "
                f"another database ({home}). Use app.enqueue, or the task's own enqueue."
            )
