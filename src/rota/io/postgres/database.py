"""Connections to PostgreSQL: the pool, session timeouts, loading of .sql files, and translation of driver errors.

Two rules are enforced here. A connection to a server that has become read-only, as after a failover, is discarded, and
the caller gets `DatabaseAway`, which means that it should retry. And every connection sets its own timeouts, so that no
statement, lock or forgotten transaction can block a job forever.

With `pooler="transaction"` (PgBouncer) nothing depends on session state: no prepared statement outlives its
transaction, and the timeouts are set inside each transaction. `startup` does the latter by itself behind a proxy that
does not pass on startup parameters. See docs/operations/database.md.
"""

import asyncio
import contextlib
import contextvars
import functools
import importlib
import math
import re
import ssl
from collections.abc import AsyncIterator, Coroutine, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, Literal

import asyncpg

from rota.errors import DatabaseAway, DatabaseError, RotaError, SchemaError, SettingsError
from rota.formats import dsn as dsns
from rota.formats.hints import ROTA
from rota.io.cancellation import run_shielded
from rota.io.net.roots import missing_roots_hint
from rota.io.postgres import fragments, framework, shortage, startup
from rota.io.postgres.dual_errors import also_as
from rota.io.postgres.hosts import connect_to_any, declined_tls, total_timeout_s
from rota.io.postgres.parameters import defaults_for, resolve
from rota.io.postgres.pool import Lender
from rota.io.postgres.replicated_connection import ReplicatedConnection
from rota.io.postgres.session_connection import ISOLATION
from rota.io.postgres.timed_connection import TimedConnection
from rota.settings import dsn_source
lazy from rota.io.postgres.error_classes import is_at_limit, is_data_error, is_server_condition, is_unavailable

STATEMENT_TIMEOUT_MS: Final = 30_000
"""Rota's statements take milliseconds. One that takes this long should fail, so that its caller can react."""
LOCK_TIMEOUT_MS: Final = 5_000
"""A row that is locked for longer is held by a forgotten transaction, and other work needs the connection."""
IDLE_IN_TRANSACTION_TIMEOUT_MS: Final = 60_000
"""Rota's transactions wait only for the database, so an idle one belongs to a process that is frozen."""
CONNECT_TIMEOUT_S: Final = 10.0
"""The timeout for connecting, including TLS and a pooler's queue, and for getting a connection from the pool."""
COMMAND_TIMEOUT_S: Final = 40.0
"""The client-side timeout of a pooled statement. The server gives up sooner, so only a dead connection reaches it."""
STOP_S: Final = 5.0
"""How long a closing pool waits for the connections that are in use."""

READ_ONLY: Final = "The database at {place} is read-only now (a failover?)."
STANDBY: Final = (
    "The database at {place} is read-only: it is a standby now (a failover?). Point ROTA_DSN at the primary, or add "
    "target_session_attrs=read-write to it."
)
READ_ONLY_SOURCES: Final = {
    "user": "for this user (ALTER ROLE)",
    "database": "for this database (ALTER DATABASE)",
    "database user": "for this user in this database (ALTER ROLE … IN DATABASE)",
    "client": "in its address (ROTA_DSN) or in PGOPTIONS",
}
"""Where read-only mode was set, by pg_settings.source. A value from the server's files may change at any time."""
READ_ONLY_QUERY_TIMEOUT_S: Final = 2.0
"""The timeout of the query that finds out why the database is read-only."""

Pooler = Literal["none", "transaction"]
Connection = Any
"""An asyncpg connection, or the pool's proxy of one."""


def check_schema_name(schema: str) -> str:
    """Accepts only schema names that need no quoting and are safe in a channel name, or raises `SettingsError`."""
    if not re.fullmatch(r"[a-z_][a-z0-9_]{0,40}", schema) or schema.startswith("pg_"):
        raise SettingsError(
            f"Invalid schema name {schema!r}: use up to 41 lower-case letters, digits and underscores, "
            "not starting with a digit or pg_."
        )
    return schema


@functools.cache
def statement(package: str, name: str, schema: str) -> str:
    """Returns a .sql file of a package with its fragments expanded, its parameters numbered and its schema set."""
    text, _ = _resolved(package, name)
    return fill_in(text, schema=schema)


@functools.cache
def parameter_order(package: str, name: str, *given: str) -> tuple[str, ...]:
    """Returns the named parameters of a .sql file in the order of their numbers.

    Raises:
        TypeError: They are not exactly the `given` ones. The cache makes this check free after a caller's first call.
    """
    _, names = _resolved(package, name)
    if missing := set(names).difference(given):
        raise TypeError(f"{name} needs a value for {', '.join(sorted(missing))}")
    if unknown := set(given).difference(names):
        raise TypeError(f"{name} has no parameter named {', '.join(sorted(unknown))}")
    return names


@functools.cache
def _resolved(package: str, name: str) -> tuple[str, tuple[str, ...]]:
    return fragments.number_parameters(fragments.expand(_texts(package)[name]))


@functools.cache
def _texts(package: str) -> dict[str, str]:
    """Reads all .sql files of a package and of its subject folders at once. A file's name alone identifies it.

    A statement needed at shutdown must not be read only then: the process may have run out of file descriptors, or
    another version of Rota may have been installed.
    """
    (folder,) = importlib.import_module(package).__path__
    return {file.name: file.read_text(encoding="utf-8") for file in Path(folder).rglob("*.sql")}


def fill_in(text: str, *, schema: str) -> str:
    """Replaces the psql variables for the schema and its channel in SQL text."""
    check_schema_name(schema)
    return (
        text.replace(':"schema"', f'"{schema}"')
        .replace(":'schema'", f"'{schema}'")
        .replace(":'channel'", f"'{channel(schema)}'")
    )


def channel(schema: str) -> str:
    """Returns the NOTIFY channel that wakes the workers of this schema."""
    return f"{schema}_wake"


def show_dsn(dsn: str) -> str:
    """Returns a DSN without its user, password and query, for logs and messages. The DSN may be malformed."""
    try:
        defaults = defaults_for(dsns.parse(dsn))
    except dsns.DsnError:
        defaults = {}
    return dsns.show(dsn, defaults)


@dataclass(frozen=True, slots=True)
class Target:
    """A database, the schema in it, and how to connect."""

    dsn: str = field(repr=False)
    schema: str = "rota"
    pooler: Pooler = "none"
    application: str = "rota"
    listen_dsn: str | None = field(default=None, repr=False)
    """Another address of the same database, for the LISTEN connection."""
    name: str | None = None
    """Its name in the setting `databases`, if it has one."""

    @property
    def listens(self) -> bool:
        """Whether notifications can be received. A pooler in transaction mode does not pass them on."""
        return self.pooler == "none" or self.listen_dsn is not None

    @property
    def shown(self) -> str:
        """The address without credentials, for logs and messages."""
        return show_dsn(self.dsn)

    @property
    def source(self) -> str:
        """The variable that a message asks the user to check."""
        if self.name is not None:
            return f"ROTA_{'LISTEN_' if self.dsn == self.listen_dsn else ''}DSN_{self.name.upper()}"
        return "ROTA_LISTEN_DSN" if self.dsn == self.listen_dsn else dsn_source(self.dsn)

    @property
    def migration_advice(self) -> str:
        """The sentence that says how to create or upgrade this schema."""
        if dsns.is_broker_url(self.dsn):
            return f"Run: {ROTA} migrate up --dsn URL, with this rota:// URL. To use another schema, add ?schema=NAME."
        return framework.migration_advice()


async def connect(target: Target) -> Connection:
    """Opens one connection, with Rota's session timeouts.

    Raises:
        DatabaseAway: The database is unavailable.
        DatabaseError: It rejects the connection permanently.
        SettingsError: The DSN, or a file that it names, is invalid.
    """
    try:
        return await open_connection(target, _SESSION_SETTINGS, connection_class=ReplicatedConnection)
    except Exception as error:
        raise to_rota_error(error, target) from _cause(error)


_connected_dsns: set[str] = set()
"""The DSNs with which this process has connected."""


async def open_connection(target: Target, settings: Mapping[str, str], **options: Any) -> Connection:
    """Opens a connection with these settings and asyncpg options. Faults of the DSN and of TLS are reported as such."""

    async def with_parameters(own: Mapping[str, str]) -> Connection:
        return await connect_to_any(parameters, default_timeout_s=CONNECT_TIMEOUT_S, server_settings=own, **options)

    try:
        parameters = resolve(target.dsn, pooled=target.pooler == "transaction")
        if target.pooler == "transaction":
            options["statement_cache_size"] = 0
            conn = startup.set_per_transaction(await with_parameters({}), settings)
        else:
            named = {"application_name": target.application}
            conn = await startup.open_session(lambda own: with_parameters({**named, **own}), settings, dsn=target.dsn)
    except (OSError, ValueError, SettingsError) as error:
        fault = _permanent_connect_error(error, target)
        if fault is None:
            raise
        # A DSN that has worked may work again, as after a certificate is replaced. A running worker must keep trying.
        raise (DatabaseAway(str(fault)) if target.dsn in _connected_dsns else fault) from None
    _connected_dsns.add(target.dsn)
    return conn


def _cause(error: Exception) -> BaseException | None:
    """Rota's own errors pass through `to_rota_error` unchanged, and must not become their own cause."""
    return error.__cause__ if isinstance(error, RotaError) else error


SESSION_TIMEOUTS: Final = {
    "statement_timeout": str(STATEMENT_TIMEOUT_MS),
    "lock_timeout": str(LOCK_TIMEOUT_MS),
    "idle_in_transaction_session_timeout": str(IDLE_IN_TRANSACTION_TIMEOUT_MS),
}
_SESSION_SETTINGS: Final = {
    **SESSION_TIMEOUTS,
    # The statements are short and their batches small, so JIT compilation costs more than it saves.
    "jit": "off",
    # Every statement finds its rows by an index. A plan cached while a table was almost empty would instead scan the
    # table once per row, which takes seconds for one batch when a hundred thousand jobs are queued.
    "enable_seqscan": "off",
    # The best plan therefore does not depend on the parameters, and each statement is planned only once.
    "plan_cache_mode": "force_generic_plan",
    # `ReplicatedConnection` depends on a warning, which a role's or a database's default could hide.
    "client_min_messages": "warning",
    # Rota's statements wait for a locked row or key and then continue with its new state. A stricter isolation level,
    # which the role or the database may have as its default, would make them fail instead.
    ISOLATION: "read committed",
    # The pool keeps idle connections, and the listener's connection is always idle.
    "idle_session_timeout": "0",
    startup.TRANSACTION_TIMEOUT: "0",
}


def _permanent_connect_error(error: Exception, target: Target) -> RotaError | None:
    """Returns the error for a connection failure that waiting will not fix, or None for any other failure."""
    match error:
        case SettingsError():
            return error
        case ssl.SSLCertVerificationError():
            return DatabaseError(
                f"The certificate of the database at {target.shown} is not trusted: "
                f"{error.verify_message.rstrip('.')}{missing_roots_hint(error)}. "
                f"Check the host name and sslrootcert in {target.source}.{_verification_hint(target)}"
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
                + _verification_hint(target)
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
            return SettingsError(f"Invalid database address in {target.source}: {reason}.")
        case _:
            return None


def _verification_hint(target: Target) -> str:
    """Returns a sentence that says why the certificate is verified, if `sslmode` is not the reason."""
    proof = dsns.server_proof(resolve(target.dsn))
    if proof is None:
        return ""
    return f" Rota's driver lacks {proof}, so it implies sslmode=verify-full. Remove it to connect without that check."


def to_rota_error(error: Exception, target: Target) -> Exception:  # noqa: PLR0912 - one case for each error
    """Converts a driver error to one of Rota's errors. A data error or a bug is returned unchanged."""
    match error:
        case _ if isinstance(error, RotaError) or is_data_error(error):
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
                f"The schema {target.schema!r} in {target.shown} is missing or incomplete. {target.migration_advice}"
            )
        case asyncpg.InsufficientPrivilegeError():
            return DatabaseError(
                f"The database at {target.shown} does not allow this user to do that: {error}. "
                f"`{ROTA} migrate grants` prints the grants that each role needs."
            )
        case (
            asyncpg.UndefinedObjectError()
            | asyncpg.InvalidParameterValueError()
            | asyncpg.exceptions.CantChangeRuntimeParamError()
        ) if "parameter" in str(error):
            return SettingsError(
                f"The database at {target.shown} refuses a parameter of its address ({target.source}): {error}. "
                "Remove or correct it."
            )
        case asyncpg.PostgresSyntaxError() if re.search("command-line argument|requires a value", str(error)):
            return SettingsError(
                f"The database at {target.shown} refuses the options in {target.source} or PGOPTIONS: {error}."
            )
        case _ if startup.refuses_parameter(error):
            return SettingsError(
                f"A proxy at {target.shown} refuses a parameter in {target.source} or PGOPTIONS: "
                f"{str(error).rstrip('.')}. Remove it there, and set it with ALTER ROLE."
            )
        case asyncpg.exceptions.PostgresError() if "unsupported startup parameter" in str(error):
            return SettingsError(
                f"A connection pooler at {target.shown} refuses startup parameters. "
                "Set ROTA_POOLER=transaction, or connect directly to the database."
            )
        case asyncpg.InvalidSQLStatementNameError() | asyncpg.DuplicatePreparedStatementError():
            return SettingsError(
                f"A connection pooler at {target.shown} loses prepared statements. Set ROTA_POOLER=transaction."
            )
        case asyncpg.ObjectNotInPrerequisiteStateError() if "accepting connections" in str(error):
            return DatabaseAway(f"The database at {target.shown} does not accept connections (ALLOW_CONNECTIONS).")
        case _:
            other = _other_error(error, target)
            if other is None:
                return error
            return other if is_server_condition(error) else also_as(other, error)


def _other_error(error: Exception, target: Target) -> RotaError | None:
    """Converts an error that is not about the settings or the schema. Returns None for a bug."""
    match error:
        case asyncpg.exceptions.PostgresError() if is_at_limit(error):
            return DatabaseAway(
                f"The database at {target.shown} has no free connection: {error}. Raise max_connections, the "
                "CONNECTION LIMIT of the role or the database, or the pooler's size, or run fewer processes; each "
                "worker needs at least 3."
            )
        case asyncpg.ReadOnlySQLTransactionError():
            return DatabaseAway(READ_ONLY.format(place=target.shown))
        case asyncpg.QueryCanceledError() | asyncpg.LockNotAvailableError():
            return DatabaseAway(f"The database at {target.shown} did not finish a statement in time: {error}.")
        case _ if is_unavailable(error):
            reason = str(error).strip() or type(error).__name__
            return DatabaseAway(f"The database at {target.shown} does not answer: {reason}.")
        case asyncpg.exceptions.PostgresError():
            state = getattr(error, "sqlstate", None)
            return DatabaseError(f"The database at {target.shown} refuses a statement (SQLSTATE {state}): {error}")
        case _:
            return None


async def why_read_only(conn: Connection, target: Target) -> str:
    """Returns a message that explains a rejected write. It queries the connection, which is about to be discarded."""
    try:
        standby, name, source = await conn.fetchrow(
            "SELECT pg_is_in_recovery(), current_user, source FROM pg_settings "
            "WHERE name = 'default_transaction_read_only'",
            timeout=READ_ONLY_QUERY_TIMEOUT_S,
        )
    except Exception:
        # The connection broke with the write, or is inside an aborted transaction.
        return READ_ONLY.format(place=target.shown)
    if standby:
        return STANDBY.format(place=target.shown)
    if source in READ_ONLY_SOURCES:
        return (
            f"The database at {target.shown} is read-only for the user {name!r}: default_transaction_read_only is on "
            f"{READ_ONLY_SOURCES[source]}. Turn it off there, or connect as another user."
        )
    return READ_ONLY.format(place=target.shown)


async def _is_standby(conn: Connection) -> bool:
    """Whether the server is a standby. The connection has just had an error; if it cannot answer, this is False."""
    try:
        return bool(await conn.fetchval("SELECT pg_is_in_recovery()", timeout=READ_ONLY_QUERY_TIMEOUT_S))
    except Exception:
        return False


class _Process:
    closes_idle = False


def keep_no_idle_connection() -> None:
    """Lets the pools of all apps close their last connection, in a process that exists for a worker or a supervisor."""
    _Process.closes_idle = True


class Database:
    """A pool of connections to one database. `start` and `stop` may be called repeatedly and in any order.

    Args:
        target: The database.
        size: The maximum number of connections.
        start_wait: For a pool that handlers use, as they do the app's. They wait if the server is at its limit.

    Attributes:
        proxied: Whether each statement runs in a transaction, for its timeouts. The latest connection decides.
        is_callers: Whether the statements run in the caller's transaction, which may keep their locks for long.
    """

    is_callers = False

    def __init__(self, target: Target, *, size: int = 4, start_wait: shortage.StartWait | None = None) -> None:
        self.target = target
        self.size = size
        self.proxied = target.pooler != "none"
        self._start_wait = start_wait
        self._lender: Lender | None = None
        self._keep_alive: asyncio.TimerHandle | None = None
        """Set from the first connection until `stop`."""

    @property
    def is_open(self) -> bool:
        """Whether the pool has connected since it was created or stopped."""
        return self._keep_alive is not None

    async def start(self) -> None:
        """Opens the pool with one connection. It raises the same errors as `connect`."""
        if self._keep_alive is None:
            lender, conn = await self._lend()
            lender.take_back(conn)

    def _new_lender(self) -> Lender:
        timeout_s = CONNECT_TIMEOUT_S
        with contextlib.suppress(OSError, ValueError, SettingsError):  # Connecting reports an invalid address.
            timeout_s = total_timeout_s(resolve(self.target.dsn), default_s=CONNECT_TIMEOUT_S)
        opened_by_job = self._start_wait is not None and self._start_wait() is not None
        return Lender(
            size=self.size,
            timeout_s=timeout_s,
            keeps_one=lambda: not (self._start_wait and (_Process.closes_idle or opened_by_job)),
            start_wait=self._start_wait,
            connect=lambda *_, **options: open_connection(self.target, _SESSION_SETTINGS, **options),
            connection_class=TimedConnection,
            command_timeout=COMMAND_TIMEOUT_S,
            # Rota leaves no session state behind, so skipping the reset saves a round trip.
            reset=_skip_reset,
            init=self._set_up,
        )

    async def _set_up(self, conn: Connection) -> None:
        conn.timeout_s = COMMAND_TIMEOUT_S
        self.proxied = conn.local_settings is not None
        if self._keep_alive is None and self._lender is not None:
            # The loop keeps an open pool alive. If it were garbage-collected with its app, asyncpg would abort the
            # connections with a warning before `stop` runs.
            self._keep_alive = self._lender.loop.call_later(math.inf, lambda: self, context=contextvars.Context())

    async def stop(self) -> None:
        """Closes the pool. Connections that are not returned in time are terminated."""
        lender, self._lender = self._lender, None
        if self._keep_alive is not None:
            self._keep_alive.cancel()
            self._keep_alive = None
        if lender is not None:
            await lender.close(STOP_S)

    async def fetch(self, text: str, *args: Any, conn: Connection | None = None) -> list[Any]:
        """Runs one statement and returns its rows.

        Args:
            text: The SQL statement.
            *args: Its parameters.
            conn: The connection to use. By default one is taken from the pool.

        Raises:
            DatabaseAway: The database is unavailable, and the same call may succeed later.
            DatabaseError: The failure is permanent.
        """
        if conn is not None:
            return list(await conn.fetch(text, *args))
        # This repeats `acquire` inline, because a context manager would add a tenth to the cost of a short statement.
        try:
            lender, pooled = await self._lend()
            try:
                rows: list[Any] = await pooled.fetch(text, *args)
            except BaseException as error:
                await self._release_after_error(lender, pooled, error)
                raise
            lender.take_back(pooled)
        except Exception as error:
            raise to_rota_error(error, self.target) from error
        return rows

    @contextlib.asynccontextmanager
    async def acquire(self) -> AsyncIterator[Connection]:
        """Lends a pooled connection, and discards it afterwards if it broke or its server became read-only.

        Driver errors inside the block are translated as in `fetch`.
        """
        try:
            lender, conn = await self._lend()
            try:
                yield conn
            except BaseException as error:
                await self._release_after_error(lender, conn, error)
                raise
            lender.take_back(conn)
        except RotaError:
            raise
        except Exception as error:
            raise to_rota_error(error, self.target) from error

    def reserve(self) -> contextlib.AbstractContextManager[bool]:
        """Holds an unused place in the pool for a connection that the caller opens. Yields whether there was one."""
        self._lender = self._lender or self._new_lender()
        return self._lender.reserve()

    async def _lend(self) -> tuple[Lender, Connection]:
        lender = self._lender = self._lender or self._new_lender()
        try:
            return lender, await lender.lend()
        except Exception as error:
            raise to_rota_error(error, self.target) from _cause(error)

    async def _release_after_error(self, lender: Lender, conn: Connection, error: BaseException) -> None:
        """Releases a connection after an error.

        Raises:
            DatabaseAway: The error came from a read-only server. The message explains why it is read-only.
        """
        try:
            match error:
                case asyncpg.ReadOnlySQLTransactionError():
                    why = await why_read_only(conn, self.target)
                    conn.terminate()
                    raise DatabaseAway(why) from error
                case asyncpg.FeatureNotSupportedError() if await _is_standby(conn):
                    # A standby cannot even read unlogged tables, such as `servers`.
                    conn.terminate()
                    raise DatabaseAway(STANDBY.format(place=self.target.shown)) from error
                case asyncpg.exceptions.InternalClientError() | TimeoutError():
                    # After a statement got no response, the pool would also wait in vain for its cancellation.
                    conn.terminate()
        finally:
            await asyncio.shield(lender.release(conn))

    @contextlib.asynccontextmanager
    async def transaction(self, *, lock_timeout_ms: int = LOCK_TIMEOUT_MS) -> AsyncIterator[Connection]:
        """Lends a connection inside a transaction, which commits at the end of the block or rolls back on an error.

        Driver errors inside the block are translated as in `fetch`.

        Args:
            lock_timeout_ms: How long its statements wait for a lock, in milliseconds. It must be positive.
        """
        async with self.acquire() as conn, conn.transaction(isolation="read_committed"):
            if lock_timeout_ms != LOCK_TIMEOUT_MS:
                await conn.execute(f"SET LOCAL lock_timeout = {lock_timeout_ms}")
            yield conn

    async def run_whole[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Runs statements that belong together. If the task is cancelled meanwhile, it stops only after the last."""
        result, was_cancelled = await run_shielded(work)
        if was_cancelled:
            raise asyncio.CancelledError
        return result

    async def pause(self, seconds: float) -> None:
        """Waits between two attempts at a statement."""
        await asyncio.sleep(seconds)


async def _skip_reset(_connection: Connection) -> None:
    return None
