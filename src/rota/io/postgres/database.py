"""The one way to the database: connections with their limits, statements from .sql files, errors in Rota's words.

Two rules live here. A connection never outlives a role change: one that answers "read-only" (a failover) is thrown
away, and the caller sees `DatabaseAway`, which means "try again". And every connection has time limits of its own, so
that no statement, lock or forgotten transaction holds a job for ever.

With `pooler="transaction"` (pgbouncer) nothing depends on session state: no prepared statement outlives its
transaction, and the limits are set inside each one.

Spec: job queue, "The connections of the jobs".
"""

import asyncio
import contextlib
import functools
import importlib.resources
import re
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, Literal

import asyncpg

from rota import dsn as dsns
from rota.errors import DatabaseAway, DatabaseError, RotaError, SchemaError, SettingsError
from rota.io.postgres.hosts import connect_to_any, declined_tls, total_timeout_s
from rota.io.postgres.parameters import defaults_for, resolve
from rota.io.postgres.pool import Lender
from rota.settings import dsn_source

STATEMENT_TIMEOUT_MS: Final = 30_000
"""Each of Rota's statements takes milliseconds; one that takes so long holds up what should know that it failed."""
LOCK_TIMEOUT_MS: Final = 5_000
"""Whoever holds a row for longer than this forgot a transaction, and others have work to do on the same connections."""
IDLE_IN_TRANSACTION_TIMEOUT_MS: Final = 60_000
"""No transaction of Rota's waits for anything but the database: one that idles is of a process that stands still."""
CONNECT_TIMEOUT_S: Final = 10.0
"""How long a connection may take, TLS and a pooler's queue included, and how long one is waited for in the pool."""
COMMAND_TIMEOUT_S: Final = 40.0
"""How long a pool's statement waits for its answer. The server gives up sooner; only a dead line takes so long."""

READ_ONLY: Final = "The database at {place} is read-only now (a failover?)."
STANDBY: Final = (
    "The database at {place} is read-only: it is a standby now (a failover?). Let ROTA_DSN name the primary, or add "
    "target_session_attrs=read-write to it."
)
READ_ONLY_SOURCES: Final = {
    "user": "for this user (ALTER ROLE)",
    "database": "for this database (ALTER DATABASE)",
    "database user": "for this user in this database (ALTER ROLE … IN DATABASE)",
    "client": "in its address (ROTA_DSN) or in PGOPTIONS",
}
"""Who has said so, by pg_settings.source; what a file of the server says may change at any time."""
READ_ONLY_LOOK_S: Final = 2.0
"""How long it may take to ask why."""

TRANSACTION_TIMEOUT_SINCE: Final = 17
"""The version of PostgreSQL that knows of it."""
_NO_TRANSACTION_LIMIT: Final = "transaction_timeout = 0"

Pooler = Literal["none", "transaction"]
Connection = Any
"""An asyncpg connection, or the pool's proxy of one."""

_AWAY: Final = (
    OSError,
    TimeoutError,
    asyncpg.PostgresConnectionError,
    asyncpg.exceptions.InterfaceError,
    asyncpg.exceptions.ReadOnlySQLTransactionError,
    asyncpg.exceptions.IdleInTransactionSessionTimeoutError,
    asyncpg.exceptions.LockNotAvailableError,
    # Whole classes of states (40, 53, 57, 58): whatever is in them is of the server's moment, never of a job's row.
    asyncpg.exceptions.TransactionRollbackError,
    asyncpg.exceptions.InsufficientResourcesError,
    asyncpg.exceptions.OperatorInterventionError,
    asyncpg.exceptions.PostgresSystemError,
    asyncpg.exceptions.ConnectionDoesNotExistError,
    # What asyncpg says of a session that was ended while it asked for types.
    asyncpg.exceptions.InternalClientError,
)


def check_schema_name(schema: str) -> str:
    """Allows names that need no thought about quoting or about channel names.

    Raises: SettingsError.
    """
    if not re.fullmatch(r"[a-z_][a-z0-9_]{0,40}", schema) or schema.startswith("pg_"):
        raise SettingsError(
            f"The schema {schema!r} is no usable name: take lower-case letters, digits and _, at most 41, "
            "beginning with a letter, and not with pg_."
        )
    return schema


@functools.cache
def statement(package: str, name: str, schema: str) -> str:
    """One .sql file of a package with the schema filled in, as psql would with `-v schema=… -v channel=…`."""
    return fill_in(_texts(package)[name], schema=schema)


@functools.cache
def _texts(package: str) -> dict[str, str]:
    """All .sql files of a package: what a program needs when it stops is not to be read only then, when its open files
    may have run out, or another version may have been installed over it."""
    files = importlib.resources.files(package).iterdir()
    return {file.name: file.read_text(encoding="utf-8") for file in files if file.name.endswith(".sql")}


def fill_in(text: str, *, schema: str) -> str:
    """Puts the names of this schema and of its channel into SQL text."""
    check_schema_name(schema)
    return (
        text.replace(':"schema"', f'"{schema}"')
        .replace(":'schema'", f"'{schema}'")
        .replace(":'channel'", f"'{channel(schema)}'")
    )


def channel(schema: str) -> str:
    """The NOTIFY channel on which workers of this schema are woken."""
    return f"{schema}_wake"


def show_dsn(dsn: str) -> str:
    """A DSN without its user, its password and its query, fit for logs and messages; also one that is badly written."""
    try:
        defaults = defaults_for(dsns.parse(dsn))
    except dsns.DsnError:
        defaults = {}
    return dsns.show(dsn, defaults)


@dataclass(frozen=True, slots=True)
class Target:
    """Which database, and how to speak to it."""

    dsn: str = field(repr=False)
    schema: str = "rota"
    pooler: Pooler = "none"
    application: str = "rota"

    @property
    def shown(self) -> str:
        """The address as logs and messages may have it."""
        return show_dsn(self.dsn)

    @property
    def source(self) -> str:
        """The variable that a message asks the user to check."""
        return dsn_source(self.dsn)


async def connect(target: Target) -> Connection:
    """Opens one connection with its limits.

    Raises: DatabaseAway if the database does not answer; DatabaseError or SettingsError if it refuses for good.
    """
    try:
        conn = await _open_connection(target)
        try:
            await _lift_limits(conn, target)
        except BaseException:
            conn.terminate()
            raise
        return conn
    except Exception as error:
        raise translated(error, target) from _cause(error)


_reached: set[str] = set()
"""The DSNs with which this process has connected."""


async def _open_connection(target: Target, **options: Any) -> Connection:
    """Opens a connection for `connect` or for a pool, and reports faults of the DSN, its files and TLS as such."""
    try:
        parameters = resolve(target.dsn, pooled=target.pooler == "transaction")
        conn = await connect_to_any(parameters, default_timeout_s=CONNECT_TIMEOUT_S, **_options(target), **options)
    except (OSError, ValueError, SettingsError) as error:
        fault = _setup_fault(error, target)
        if fault is None:
            raise
        # What has worked may work again, as while a certificate is replaced: a running worker must keep trying.
        raise (DatabaseAway(str(fault)) if target.dsn in _reached else fault) from None
    _reached.add(target.dsn)
    return conn


def _cause(error: Exception) -> BaseException | None:
    """Rota's own errors pass through `translated` unchanged, and must not become their own cause."""
    return error.__cause__ if isinstance(error, RotaError) else error


_SESSION: Final = {
    "statement_timeout": str(STATEMENT_TIMEOUT_MS),
    "lock_timeout": str(LOCK_TIMEOUT_MS),
    "idle_in_transaction_session_timeout": str(IDLE_IN_TRANSACTION_TIMEOUT_MS),
    # Short statements over small batches: compiling them costs more than running them.
    "jit": "off",
    # Each statement reaches its rows by an index. A plan that was made, and is kept, while a table was almost empty
    # would read it whole, for each row anew: seconds for one batch once a hundred thousand jobs wait.
    "enable_seqscan": "off",
    # So each has one plan whatever its parameters are, and need not be planned again and again.
    "plan_cache_mode": "force_generic_plan",
}


def _options(target: Target) -> dict[str, Any]:
    if target.pooler == "transaction":
        return {"statement_cache_size": 0}
    # Each statement waits for whoever holds a row or a key and goes on with what that left: under a stricter level,
    # which somebody may have given the role or the database, it would be refused instead.
    return {
        "server_settings": {
            "application_name": target.application,
            "default_transaction_isolation": "read committed",
            # The pool keeps connections at hand, and one only listens.
            "idle_session_timeout": "0",
            **_SESSION,
        }
    }


async def _lift_limits(conn: Connection, target: Target) -> None:
    """Takes away what somebody gave the role or the database and no start parameter can: PostgreSQL before 17 would
    refuse a parameter that it does not know."""
    if target.pooler == "none" and _limits_transactions(conn):
        await conn.execute(f"SET {_NO_TRANSACTION_LIMIT}")


def _limits_transactions(conn: Connection) -> bool:
    return bool(conn.get_server_version().major >= TRANSACTION_TIMEOUT_SINCE)


def _setup_fault(error: Exception, target: Target) -> RotaError | None:
    """Describes a failure to connect that waiting does not cure; None for any other."""
    match error:
        case SettingsError():
            return error
        case ssl.SSLCertVerificationError():
            return DatabaseError(
                f"The certificate of the database at {target.shown} is not trusted: "
                f"{error.verify_message.rstrip('.')}. Check the host name and sslrootcert in {target.source}."
            )
        case ssl.SSLError() if not isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError | ssl.SSLSyscallError):
            return DatabaseError(
                f"TLS with the database at {target.shown} failed: {error.reason}. "
                f"Check the ssl parameters in {target.source}."
            )
        case OSError() if declined_tls(error):
            return DatabaseError(
                f"The database at {target.shown} does not offer TLS, which sslmode requires. "
                f"Turn on ssl on the server, or change sslmode in {target.source} or PGSSLMODE."
            )
        case PermissionError():
            return DatabaseError(
                f"This process may not connect to {target.shown}: {error}. "
                "Check the permissions of the socket and its folder, or the firewall."
            )
        case ValueError():
            # Python's own message could quote a piece of the password.
            safe = isinstance(error, dsns.DsnError | asyncpg.exceptions.ClientConfigurationError)
            reason = str(error) if safe else "its host or another value is not valid text"
            return SettingsError(f"The database's address ({target.source}) is no good: {reason}.")
        case _:
            return None


def translated(error: Exception, target: Target) -> Exception:  # noqa: PLR0912 - one case for each error
    """An error of a connection or a statement in Rota's words; what they do not cover stays as it is."""
    match error:
        case DatabaseError() | SettingsError():
            return error
        case asyncpg.InvalidAuthorizationSpecificationError() if re.search("pg_hba|certificate|insecure", str(error)):
            return DatabaseError(
                f"The database at {target.shown} refuses the connection: {error}. Check {target.source}."
            )
        case asyncpg.InvalidPasswordError() | asyncpg.InvalidAuthorizationSpecificationError():
            return DatabaseError(
                f"The database at {target.shown} refuses this user or password. Check {target.source}."
            )
        case asyncpg.exceptions.TargetServerAttributeNotMatched():
            return DatabaseAway(f"No server at {target.shown} matches target_session_attrs.")
        case asyncpg.InvalidCatalogNameError():
            return DatabaseError(
                f"The database at {target.shown} does not exist. Create it, or correct {target.source}."
            )
        case asyncpg.UndefinedTableError() | asyncpg.UndefinedFunctionError() | asyncpg.InvalidSchemaNameError():
            return SchemaError(
                f"The schema {target.schema!r} in {target.shown} is missing or incomplete. Run: rota migrate up"
            )
        case asyncpg.InsufficientPrivilegeError():
            return DatabaseError(
                f"The database at {target.shown} does not allow this user to do that: {error}. "
                "docs/operations/database.md lists the grants that each role needs."
            )
        case (
            asyncpg.UndefinedObjectError()
            | asyncpg.InvalidParameterValueError()
            | asyncpg.exceptions.CantChangeRuntimeParamError()
        ) if "parameter" in str(error):
            return SettingsError(
                f"The database at {target.shown} refuses a parameter of its address ({target.source}): {error}. "
                "Take it out, or correct it."
            )
        case asyncpg.PostgresSyntaxError() if re.search("command-line argument|requires a value", str(error)):
            return SettingsError(
                f"The database at {target.shown} refuses the options in {target.source} or PGOPTIONS: {error}."
            )
        case asyncpg.ProtocolViolationError() if "startup parameter" in str(error):
            return SettingsError(
                f"A connection pooler at {target.shown} refuses startup parameters. "
                "Set ROTA_POOLER=transaction, or give the database's own address."
            )
        case asyncpg.InvalidSQLStatementNameError() | asyncpg.DuplicatePreparedStatementError():
            return SettingsError(
                f"A connection pooler at {target.shown} loses prepared statements. Set ROTA_POOLER=transaction."
            )
        case asyncpg.TooManyConnectionsError():
            return DatabaseAway(
                f"The database at {target.shown} has no free connection: {error}. Raise max_connections or the "
                "CONNECTION LIMIT of the role or the database, or run fewer processes; each worker needs at least 3."
            )
        case asyncpg.ReadOnlySQLTransactionError():
            return DatabaseAway(READ_ONLY.format(place=target.shown))
        case _ if isinstance(error, _AWAY):
            said = str(error).strip() or type(error).__name__
            return DatabaseAway(f"The database at {target.shown} does not answer: {said}.")
        case _:
            return error


async def why_read_only(conn: Connection, target: Target) -> str:
    """Words for a refused write, from a connection that is not needed any more."""
    try:
        standby, name, source = await conn.fetchrow(
            "SELECT pg_is_in_recovery(), current_user, source FROM pg_settings "
            "WHERE name = 'default_transaction_read_only'",
            timeout=READ_ONLY_LOOK_S,
        )
    except Exception:
        # It went down together with the write, or stands in somebody's broken transaction.
        return READ_ONLY.format(place=target.shown)
    if standby:
        return STANDBY.format(place=target.shown)
    if source in READ_ONLY_SOURCES:
        return (
            f"The database at {target.shown} is read-only for the user {name!r}: default_transaction_read_only is on "
            f"{READ_ONLY_SOURCES[source]}. Turn it off there, or take another user."
        )
    return READ_ONLY.format(place=target.shown)


async def _is_standby(conn: Connection) -> bool:
    """Asked on a connection that had an error; one that cannot say so is none."""
    try:
        return bool(await conn.fetchval("SELECT pg_is_in_recovery()", timeout=READ_ONLY_LOOK_S))
    except Exception:
        return False


class Database:
    """A pool of connections to one database. `start` and `stop` may be called twice and in any order.

    Args:
        target: where and how.
        size: connections at most.
    """

    def __init__(self, target: Target, *, size: int = 4) -> None:
        self.target = target
        self._size = size
        self._pool: Any | None = None
        self._starting = asyncio.Lock()
        self._lender: Lender | None = None

    async def start(self) -> None:
        """Opens the pool and one connection.

        Raises: DatabaseAway, DatabaseError, SettingsError.
        """
        if self._pool is None:
            await self._open()

    async def _open(self) -> None:
        async with self._starting:
            if self._pool is not None:
                return
            try:
                self._pool = await asyncpg.create_pool(
                    connect=lambda *_, **options: _open_connection(self.target, **options),
                    min_size=1,
                    max_size=self._size,
                    command_timeout=COMMAND_TIMEOUT_S,
                    # Rota sets no session state, so there is nothing to reset, and a round trip to save.
                    reset=_leave_as_it_is,
                    init=functools.partial(_lift_limits, target=self.target),
                )
                # The pool's wait includes opening a connection, which may have to try every host.
                parameters = resolve(self.target.dsn)
                timeout_s = total_timeout_s(parameters, default_s=CONNECT_TIMEOUT_S)
            except Exception as error:
                raise translated(error, self.target) from _cause(error)
            self._lender = Lender(self._pool, size=self._size, timeout_s=timeout_s)

    async def stop(self) -> None:
        """Closes the pool; connections that do not end in time are cut."""
        async with self._starting:
            pool, self._pool = self._pool, None
            lender, self._lender = self._lender, None
        if pool is None or lender is None:
            return
        try:
            await asyncio.wait_for(lender.close(), timeout=5)
        except (TimeoutError, *_AWAY):
            pool.terminate()

    async def fetch(self, text: str, *args: Any, conn: Connection | None = None) -> list[Any]:
        """Runs one statement and returns its rows.

        Args:
            text: the statement.
            args: its parameters.
            conn: the connection to use; else one of the pool's.

        Raises: DatabaseAway if the same call may go through later; other DatabaseErrors if not.
        """
        if conn is not None:
            return await self._fetch_on(conn, text, args)
        # Written out, and not by `acquire`: a context manager would be a tenth of what a short statement costs here.
        try:
            lender, own = await self._lend()
            try:
                rows = await self._fetch_on(own, text, args)
            except BaseException as error:
                await self._dismiss(lender, own, error)
                raise
            await lender.take_back(own)
        except Exception as error:
            raise translated(error, self.target) from error
        return rows

    @contextlib.asynccontextmanager
    async def acquire(self) -> AsyncIterator[Connection]:
        """Lends a connection of the pool; one whose server turned read-only, or that broke, is thrown away.

        Raises: as `fetch`, also for what happens on the connection.
        """
        try:
            lender, conn = await self._lend()
            try:
                yield conn
            except BaseException as error:
                await self._dismiss(lender, conn, error)
                raise
            await lender.take_back(conn)
        except RotaError:
            raise
        except Exception as error:
            raise translated(error, self.target) from error

    async def _lend(self) -> tuple[Lender, Connection]:
        if self._pool is None:
            await self._open()
        lender = self._lender
        if lender is None:
            raise DatabaseAway("The program is stopping.")
        try:
            return lender, await lender.lend()
        except Exception as error:
            raise translated(error, self.target) from error

    async def _dismiss(self, lender: Lender, conn: Connection, error: BaseException) -> None:
        """Gives back a connection on which an error came.

        Raises: DatabaseAway in place of what a standby refuses, with the words for it.
        """
        try:
            match error:
                case asyncpg.ReadOnlySQLTransactionError():
                    why = await why_read_only(conn, self.target)
                    conn.terminate()
                    raise DatabaseAway(why) from error
                case asyncpg.FeatureNotSupportedError() if await _is_standby(conn):
                    # Its unlogged tables, such as that of the servers, cannot even be read there.
                    conn.terminate()
                    raise DatabaseAway(STANDBY.format(place=self.target.shown)) from error
                case asyncpg.exceptions.InternalClientError() | TimeoutError():
                    # After a statement without an answer the pool would wait for one to its cancellation, too.
                    conn.terminate()
        finally:
            # After an error the pool looks at it first.
            await lender.release(conn)

    @contextlib.asynccontextmanager
    async def transaction(self, *, lock_timeout_ms: int = LOCK_TIMEOUT_MS) -> AsyncIterator[Connection]:
        """Lends a connection with a transaction, committed at the end and rolled back by an error.

        Args:
            lock_timeout_ms: how long its statements wait for somebody else's transaction, milliseconds over 0.

        Raises: as `fetch`.
        """
        settings = {} if self.target.pooler == "none" else _SESSION
        if lock_timeout_ms != LOCK_TIMEOUT_MS:
            settings = {**settings, "lock_timeout": str(lock_timeout_ms)}
        async with self.acquire() as conn, conn.transaction(isolation="read_committed"):
            if settings:
                await conn.execute(_set_local(settings, conn))
            yield conn

    async def _fetch_on(self, conn: Connection, text: str, args: Sequence[Any]) -> list[Any]:
        if self.target.pooler == "none" or conn.is_in_transaction():
            rows: list[Any] = await conn.fetch(text, *args)
            return rows
        # Here no setting of the session keeps a stricter level of the role away.
        async with conn.transaction(isolation="read_committed"):
            await conn.execute(_set_local(_SESSION, conn))
            return list(await conn.fetch(text, *args))


def _set_local(settings: Mapping[str, str], conn: Connection) -> str:
    lines = [f"{name} = {value}" for name, value in settings.items()]
    if _limits_transactions(conn):
        lines.append(_NO_TRANSACTION_LIMIT)
    return ";".join(f"SET LOCAL {line}" for line in lines)


async def _leave_as_it_is(_connection: Connection) -> None:
    return None
