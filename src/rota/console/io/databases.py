"""What a console keeps for each of its databases in one event loop: the cache, the replica and the availability."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any, Final

from rota.app import App
from rota.console.accounts.io.known_logins import KnownLogins
from rota.console.database_names import accounts_name, replica_dsn, shown_names
from rota.console.io.state import LoopState
from rota.console.problems import Problem, timed_out, unavailable
from rota.console.replica.io.reader import Replica
from rota.errors import DatabaseAway, RotaError, SettingsError
from rota.io import timeouts
from rota.io.logs.log import get_logger
from rota.io.postgres import framework
from rota.io.postgres.database import Database
from rota.io.postgres.error_classes import is_timeout

CHECK_S: Final = 1.0
"""The interval at which the availability of each of several databases is checked."""

Background = Callable[[App], Coroutine[Any, Any, None]]
log = get_logger("rota.console")


class DatabaseState(LoopState):
    """The cache and the tasks of one database.

    Args:
        app: The program on this database.
        name: The name of one of several databases, or None for the only one.
        tasks: The coroutines to start once the database has been reached.

    Attributes:
        replica: The replica, if there is one and the database has been reached.
        problem: Why one of several databases failed its last check. Requests then fail at once.
        used_pages: The paths of the optional menu items that this database has been seen to need.
    """

    def __init__(self, app: App, name: str | None, tasks: Sequence[Background]) -> None:
        super().__init__()
        self.app = app
        self.name = name
        self.replica: Replica | None = None
        self.problem: Problem | None = None
        self.used_pages: set[str] = set()
        self._background = tasks
        self._started = False
        self._first_check: asyncio.Event | None = None
        self._probe_pool: Database | None = None

    async def start(self) -> None:
        """Checks the schema and starts the background tasks, unless that has been done."""
        if not self._started:
            await self.app.start()
        if self._started:  # Concurrent requests check the schema together, and the first one starts the tasks.
            return
        self._started = True
        for task in self._background:
            self.spawn(task(self.app))
        if (dsn := replica_dsn(self.app.settings)) and not framework.test_dsn():
            self.replica = Replica(self.app, dsn, self)
            self.spawn(self.replica.watch())

    def watch(self) -> asyncio.Event:
        """Starts the checks of one of several databases. The event is set once `problem` is known."""
        if self._first_check is None:
            self._first_check = asyncio.Event()
            self.spawn(self._keep_checking(self._first_check))
        return self._first_check

    async def open(self) -> Database:
        """Returns the connection pool. Raises a `Problem` at once if the database is known to be unavailable."""
        if self.name is None:
            await self.start()
        else:
            await self.watch().wait()
            if self.problem is not None:
                raise Problem(self.problem.status, str(self.problem))
        return await self.app._database()

    async def ask[T](self, query: Callable[[Database], Awaitable[T]]) -> T:
        """Runs a query on one of several databases, and raises a `Problem` with status 503 if it fails or is slow."""

        async def run() -> T:
            return await query(await self.open())

        try:
            return await self.within(self.app.settings.console_database_timeout_s, run())
        except Problem:
            raise
        except Exception as error:
            log.warning("database is left out", database=self.name, error=_reason(error), exc_info=_is_bug(error))
            if is_timeout(error):
                raise timed_out(self.name) from None
            raise unavailable(str(self.name), error) from None

    async def stop(self) -> None:
        """Cancels the tasks, and closes the connections that are not the app's."""
        await super().stop()
        await asyncio.gather(*(pool.stop() for pool in (self.replica, self._probe_pool) if pool is not None))

    async def _keep_checking(self, checked: asyncio.Event) -> None:
        while True:
            # A slow probe is not cancelled, because a distant database may need longer for its first connections.
            probe = self._start(self._probe())
            if not await timeouts.wait_any({probe}, self.app.settings.console_database_timeout_s):
                self._report(TimeoutError())
                checked.set()
            try:
                await probe
            except Exception as error:
                self._report(error)
            else:
                self._report(None)
            checked.set()
            await asyncio.sleep(CHECK_S)

    async def _probe(self) -> None:
        await self.start()
        # With a connection of its own, slow pages do not make the database look unavailable.
        self._probe_pool = self._probe_pool or Database(self.app.target, size=1)
        async with self._probe_pool.acquire() as conn:
            await conn.execute("SELECT 1", timeout=self.app.settings.console_database_timeout_s)

    def _report(self, error: Exception | None) -> None:
        if error is not None and self.problem is None:
            log.warning(
                "database is unavailable", database=self.name, error=_reason(error), exc_info=_is_bug(error) and error
            )
        elif error is None and self.problem is not None:
            log.info("database is available", database=self.name)
        self.problem = None if error is None else unavailable(str(self.name), error)


class Databases:
    """The databases of a console.

    Args:
        app: The console's app.
        tasks: The coroutines to run on each database.
        own_login: Whether the console has accounts of its own.

    Attributes:
        named: The databases by name, in alphabetical order. It is empty if the console shows only one.
        main: The only database, or the one that has the accounts and the audit log.
        logins: The logins that stay valid while `main` is unavailable, if there are several databases.
        error: What is wrong with the app's settings.
    """

    def __init__(self, app: App, tasks: Sequence[Background], *, own_login: bool) -> None:
        self.named: dict[str, DatabaseState] = {}
        self.main = DatabaseState(app, None, tasks)
        self.logins: KnownLogins | None = None
        self.error: str | None = None
        self._watching = False
        try:
            settings = app.settings
            if (accounts := accounts_name(settings)) is not None:
                self.named = {name: DatabaseState(app.on(name), name, tasks) for name in shown_names(settings)}
                self.main = self.named[accounts]
                if own_login and settings.console_accounts_grace_s:
                    self.logins = KnownLogins(self.main.ask, grace_s=settings.console_accounts_grace_s)
        except SettingsError as error:
            self.error = str(error)

    def watch(self) -> None:
        """Starts the checks of several databases, unless they run.

        Raises:
            SettingsError: The app's settings are invalid.
        """
        if self.error is not None:
            raise SettingsError(self.error)
        if not self._watching:
            self._watching = True
            for state in self.named.values():
                state.watch()
            if self.logins is not None:
                self.main.spawn(self.logins.keep_current())

    async def start(self) -> None:
        """Starts the only database, or waits until one of several is available.

        Raises:
            DatabaseError: No database is available.
        """
        self.watch()
        if not self.named:
            await self.main.start()
            return
        for state in self.named.values():
            await state.watch().wait()
            if state.problem is None:
                return
        raise DatabaseAway(f"None of the databases is available ({', '.join(self.named)}).")

    async def stop(self) -> None:
        """Stops the tasks of all databases."""
        await asyncio.gather(*(state.stop() for state in self.named.values() or [self.main]))

    def home_of(self, tenant: str | None) -> str | None:
        """Returns the database of a tenant, or None if there is only one or `@app.tenant_database` gives none."""
        try:
            return self.main.app._router.home_of(tenant) if self.named else None
        except Exception as error:
            # An account may belong to a tenant that the application does not know.
            log.warning("tenant has no database", tenant=tenant, error=repr(error))
            return None


def _is_bug(error: Exception) -> bool:
    return not isinstance(error, RotaError | TimeoutError)


def _reason(error: Exception) -> str:
    return str(error) or "It does not answer in time."
