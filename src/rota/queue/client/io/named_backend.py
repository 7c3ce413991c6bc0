"""`NamedBackend`, the backend of one of several databases. It refuses a `conn` that leads to another one."""

from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any, Final
from weakref import WeakSet

from rota.errors import EnqueueError
from rota.io.postgres import framework
from rota.queue.client.io import adapters
from rota.queue.client.io.backend import DatabaseBackend
from rota.queue.client.io.transactions import unwrapped

SESSIONS_MAX: Final = 1000
"""The most sessions of asyncpg that a backend remembers. It then forgets them all, because most have been closed."""

# A copy of a cluster has the identifier of the original, but not its start time.
_IDENTITY: Final = """
    SELECT CAST(extract(epoch FROM pg_postmaster_start_time()) AS text) AS server,
           CAST(current_database() AS text) AS name, pg_is_in_recovery() AS is_standby"""


def _checked[Method: Callable[..., Coroutine[Any, Any, Any]]](method: Method) -> Any:
    @wraps(method, assigned=("__name__", "__doc__"))
    async def call(backend: NamedBackend, /, *args: Any, conn: Any, **options: Any) -> Any:
        if adapters.is_async(conn):
            await backend.check(conn)
        return await method(backend, *args, conn=conn, **options)

    return call


def _checked_sync(method: Callable[..., Any]) -> Any:
    @wraps(method, assigned=("__name__", "__doc__"))
    def call(backend: NamedBackend, /, *args: Any, conn: Any, **options: Any) -> Any:
        if adapters.is_sync(conn):
            backend.check_sync(conn)
        return method(backend, *args, conn=conn, **options)

    return call


class NamedBackend(DatabaseBackend):
    """A `DatabaseBackend` that checks each of the caller's sessions once, with one query.

    Addresses cannot decide, because one of them may be a pooler's. Rota's own connection is used for the first check,
    and again only if a session seems to differ, as it does after a restart of the server.
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._identity: adapters.Row | None = None
        self._sessions: WeakSet[Any] = WeakSet()
        """The results of `_session_of` that lead here. A connection that its owner drops must still be closed."""
        self._asyncpg_sessions: set[Any] = set()
        """The same for asyncpg's settings, which hold no socket and allow no weak reference."""

    async def check(self, conn: Any) -> None:
        """Raises `EnqueueError` if the connection leads to another database. With a synchronous one, it blocks."""
        if adapters.is_sync(conn):
            self.check_sync(conn)
            return
        _, owner = unwrapped(conn)
        if adapters.known_name(owner) == ("sqlalchemy", "AsyncSession"):
            owner = await owner.connection()
        if self._is_known(owner):
            return
        (theirs,) = await adapters.fetch_on(conn, _IDENTITY, (), schema=self._schema())
        if not self._is_own(theirs):
            (self._identity,) = await (await self._database()).fetch(_IDENTITY)
        self._accept(owner, theirs)

    def check_sync(self, conn: Any) -> None:
        """The synchronous version of `check`."""
        library, owner = unwrapped(conn)
        # Django opens a session for each request, but its settings usually show where that leads.
        project = framework.current.transactions if library == "django" else None
        if project is not None and project.is_same_database(owner, self):
            return
        if adapters.known_name(owner) == ("sqlalchemy", "Session"):
            owner = owner.connection()
        if self._is_known(owner):
            return
        (theirs,) = adapters.fetch_on_sync(conn, _IDENTITY, (), schema=self._schema())
        if not self._is_own(theirs):
            (self._identity,) = self.fetch_sync(_IDENTITY, ())
        self._accept(owner, theirs)

    def _is_known(self, conn: Any) -> bool:
        session = _session_of(conn)
        return session in self._sessions or session in self._asyncpg_sessions

    def _is_own(self, theirs: adapters.Row) -> bool:
        """A standby has its own start time, and refuses all changes."""
        ours = self._identity
        if ours is None or ours["name"] != theirs["name"]:
            return False
        return bool(ours["server"] == theirs["server"] or theirs["is_standby"])

    def _accept(self, conn: Any, theirs: adapters.Row) -> None:
        if not self._is_own(theirs):
            name = self._target().name
            raise EnqueueError(
                f"This call belongs to the database {name}, by its job, its tenant or by name, but its conn leads "
                f"to another database (dbname={theirs['name']}). Pass a connection to {name}. To keep a tenant's work "
                "in another database, name that one with app.on(name) or task.using(database=name)."
            )
        if adapters.is_asyncpg(conn):
            if len(self._asyncpg_sessions) >= SESSIONS_MAX:
                self._asyncpg_sessions.clear()
            self._asyncpg_sessions.add(_session_of(conn))
        elif (session := _session_of(conn)) is not None:
            self._sessions.add(session)

    enqueue = _checked(DatabaseBackend.enqueue)
    enqueue_many = _checked(DatabaseBackend.enqueue_many)
    enqueue_batch = _checked(DatabaseBackend.enqueue_batch)
    once = _checked(DatabaseBackend.once)
    end_sleeps = _checked(DatabaseBackend.end_sleeps)
    signal = _checked(DatabaseBackend.signal)
    send = _checked(DatabaseBackend.send)
    find = _checked(DatabaseBackend.find)
    schedules = _checked(DatabaseBackend.schedules)
    enqueue_sync = _checked_sync(DatabaseBackend.enqueue_sync)
    enqueue_many_sync = _checked_sync(DatabaseBackend.enqueue_many_sync)
    enqueue_batch_sync = _checked_sync(DatabaseBackend.enqueue_batch_sync)
    once_sync = _checked_sync(DatabaseBackend.once_sync)
    end_sleeps_sync = _checked_sync(DatabaseBackend.end_sleeps_sync)
    signal_sync = _checked_sync(DatabaseBackend.signal_sync)
    send_sync = _checked_sync(DatabaseBackend.send_sync)
    find_sync = _checked_sync(DatabaseBackend.find_sync)
    schedules_sync = _checked_sync(DatabaseBackend.schedules_sync)


def _session_of(conn: Any) -> Any:
    """Returns an object that lasts as long as the connection's database session, or None if there is none.

    A pool's proxy changes with each use, and a framework's connection can connect anew to another database.
    """
    match adapters.known_name(conn):
        case ("asyncpg", "Connection" | "PoolConnectionProxy"):
            return conn.get_settings()
        case ("psycopg", "Connection" | "AsyncConnection") | ("psycopg2", "connection"):
            return conn
        case ("sqlalchemy", "Connection"):
            return conn.connection.driver_connection
        case ("sqlalchemy", "AsyncConnection"):
            return _session_of(conn.sync_connection)
        case ("django", "BaseDatabaseWrapper" | "ConnectionProxy"):
            return conn.connection
        case _:
            return None
