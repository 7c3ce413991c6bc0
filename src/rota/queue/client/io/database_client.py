"""An app's connections to one database."""

from collections.abc import Callable

from rota.io.loop_local import LoopLocal
from rota.io.posix_only import require_posix
from rota.io.postgres import framework
from rota.io.postgres.database import Database, Target
from rota.io.postgres.shortage import StartWait
from rota.queue.client.io import joining
from rota.queue.client.io.backend import DatabaseBackend
from rota.queue.client.io.results import Decode
from rota.settings import Settings, path_of
from rota.settings.databases import EMBEDDED
lazy from rota.io.postgres.embedded.server import EmbeddedPostgres
lazy from rota.queue.client.io.callers_database import CallersDatabase
lazy from rota.queue.client.io.named_backend import NamedBackend


class DatabaseClient:
    """The address, the pools and the backend of one database. Nothing is opened before its first use.

    Args:
        name: The database's key in the setting `databases`, or None for the database of the setting `dsn`.
        settings: Returns the app's settings.
        decode: Converts a stored result.
        start_wait: Lets a job wait while the server is at its connection limit.
    """

    def __init__(
        self, name: str | None, settings: Callable[[], Settings], *, decode: Decode, start_wait: StartWait
    ) -> None:
        self._name = name
        self._settings = settings
        self._pools = LoopLocal(lambda: Database(self.target(), size=settings().pool_size, start_wait=start_wait))
        self._embedded: EmbeddedPostgres | None = None
        backend = DatabaseBackend if name is None else NamedBackend
        self.backend = backend(self.pool, target=self.target, schema=lambda: settings().schema, decode=decode)

    def target(self) -> Target:
        """Returns the database's address, and starts it if it is embedded."""
        settings, name, test_dsn = self._settings(), self._name, framework.test_dsn(self._name)
        dsn = test_dsn or (settings.require_dsn() if name is None else settings.databases[name])
        if dsn.startswith(EMBEDDED):
            if self._embedded is None:
                require_posix("An embedded: database")
                self._embedded = EmbeddedPostgres(path_of(dsn.removeprefix(EMBEDDED)))
            dsn = self._embedded.start()
        if test_dsn:
            listen_dsn = None
        elif name is None:
            listen_dsn = settings.listen_dsn
        else:
            listen_dsn = settings.listen_dsns.get(name)
        return Target(dsn, schema=settings.schema, pooler=settings.pooler, listen_dsn=listen_dsn, name=name)

    async def pool(self) -> Database:
        """Returns the pool of the running event loop, and opens it on first use.

        A call that joins a framework's transaction gets that instead.
        """
        if joining.is_joining():
            return CallersDatabase(joining.connection_to(self.backend), schema=self._settings().schema, blocking=True)
        if framework.before_use() and self._pools.get().target != self.target():
            # The pool was opened before the test database took over.
            await self._pools.stop()
        pool = self._pools.get()
        await pool.start()
        return pool

    def connect_directly(self) -> None:
        """Runs `DatabaseBackend.connect_directly`."""
        self.backend.connect_directly(self._pools.get)

    async def stop(self) -> None:
        """Closes the connections of the running event loop, and stops an embedded database."""
        await self.backend.stop()
        await self._pools.stop()
        embedded, self._embedded = self._embedded, None
        if embedded is not None:
            embedded.stop()
