"""Finds the database connections on which a step's function may write, and reads the state of their transactions."""

import re
import sys
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from types import FunctionType, MethodType
from typing import Any, Final, NamedTuple

from rota.queue.client.io import adapters
from rota.queue.client.io.transactions import is_in_transaction, unwrapped

DEPTH_MAX: Final = 3
"""How many functions deep the search goes, as from a partial to a lambda to a method in its closure."""
TYPES_MAX: Final = 10_000
"""The most classes for which `_libraries` remembers the answer."""
VERSION_MIN: Final = 13
"""The first PostgreSQL with `pg_current_xact_id`."""

_STATE: Final = """
    SELECT CAST(extract(epoch FROM pg_postmaster_start_time()) AS text) || '/' || CAST(id AS text) AS xact,
           CASE WHEN CAST(current_setting('track_counts') AS boolean) THEN (
               SELECT sum(pg_stat_get_xact_tuples_inserted(oid) + pg_stat_get_xact_tuples_updated(oid)
                          + pg_stat_get_xact_tuples_deleted(oid))
               FROM pg_catalog.pg_class WHERE relkind = 'r' AND relpersistence <> 't') END AS changes,
           has_table_privilege('pg_catalog.pg_locks', 'SELECT')
               AND has_function_privilege('pg_catalog.pg_lock_status()', 'EXECUTE') AS sees_locks
    FROM {function}() AS id"""
_WRITE_LOCKS: Final = """
    SELECT count(*) AS locks FROM pg_catalog.pg_locks AS l LEFT JOIN pg_catalog.pg_class AS c ON c.oid = l.relation
    WHERE l.pid = pg_backend_pid() AND l.locktype = 'relation' AND l.mode NOT IN ('AccessShareLock', 'RowShareLock')
      AND (c.oid IS NULL OR c.relkind <> 'S' AND c.relpersistence <> 't')"""
_INNERMOST: Final = """
    SELECT CAST(extract(epoch FROM pg_postmaster_start_time()) AS text) || '/' || CAST(top + coalesce((
               SELECT max((CAST(CAST(transactionid AS text) AS bigint) - top) & 4294967295) FROM pg_catalog.pg_locks
               WHERE pid = pg_backend_pid() AND locktype = 'transactionid' AND mode = 'ExclusiveLock'
           ), 0) AS text) AS xact
    FROM CAST(CAST(pg_current_xact_id() AS text) AS bigint) AS top"""
"""Each open savepoint that has written holds a lock on its own ID, which has 32 bits and follows the transaction's."""
_libraries: dict[type, str | None] = {}


class TransactionState(NamedTuple):
    """What a connection's transaction has written so far.

    Attributes:
        xact: The transaction as SERVER/ID (see the SQL function `local_xact_id`), or None if it has no ID yet.
        changes: A number that grows with each changed row, or None if the server does not count them. It may
            include the connection's earlier transactions.
        unflushed: The identities of the objects that an SQLAlchemy session has yet to write.
        only_reads: Whether its locks show that it has changed no table. Locking a row also gives a transaction an ID.
    """

    xact: str | None = None
    changes: int | None = None
    unflushed: frozenset[int] = frozenset()
    only_reads: bool = False

    def has_written_since(self, before: TransactionState) -> bool:
        """Returns whether the transaction has changes that it did not have at an earlier time."""
        if self.xact is None:
            return False
        is_same = before.xact in (None, self.xact) and self.changes is not None and self.changes == before.changes
        return not ((self.only_reads or is_same) and self.unflushed <= before.unflushed)


def connections_of(function: Any, args: tuple[Any, ...], lent: Iterable[Any], *, blocking: bool) -> list[Any]:
    """Returns the connections that are in a transaction, or that would begin one with their next statement.

    Args:
        function: The step's function. Its closure, defaults and `self` are searched, and the attributes of `self`.
        args: Its arguments.
        lent: The connections that the caller has from `ctx.connection`.
        blocking: Whether the caller is synchronous. Only such code can be inside Django's `atomic`.
    """
    found = list(lent)
    _search((function, *args), found, DEPTH_MAX)
    if found:
        owners = {id(conn): (library, conn) for library, conn in map(unwrapped, found)}
        found = [
            conn
            for library, conn in owners.values()
            if not (blocking and adapters.is_async(conn))
            and (library not in ("asyncpg", "rota") or is_in_transaction(conn))
        ]
    if blocking and (db := sys.modules.get("django.db")) and sys.modules["django.conf"].settings.configured:
        opened = db.connections.all(initialized_only=True)
        found += [conn for conn in opened if conn.vendor == "postgresql" and is_in_transaction(conn)]
    return found


def _search(values: Iterable[Any], found: list[Any], depth: int) -> None:
    for value in values:
        cls = type(value)
        if cls is FunctionType:
            if depth and (value.__closure__ or value.__defaults__):
                _search(_captured(value), found, depth - 1)
        elif cls is MethodType:
            if depth:
                owner = value.__self__
                _search((owner,), found, 0)
                if _library(owner) is None and type(owner).__dictoffset__:
                    with suppress(Exception):  # A proxy may refuse, and another thread may add an attribute.
                        _search(tuple(vars(owner).values()), found, 0)
        elif cls is partial:
            if depth:
                _search((value.func, *value.args, *value.keywords.values()), found, depth - 1)
        elif cls is not int and cls is not str and (library := _library(value)) is not None and library != "django":
            found.append(value)


def _captured(function: FunctionType) -> list[Any]:
    values = list(function.__defaults__ or ())
    for cell in function.__closure__ or ():
        try:  # noqa: SIM105 - this runs for every step
            values.append(cell.cell_contents)
        except ValueError:  # The variable has no value yet.
            pass
    return values


def _library(value: Any) -> str | None:
    """Returns the library of a connection, session or cursor, and None for any other value."""
    try:
        return _libraries[type(value)]
    except KeyError:
        name = adapters.known_name(value) if adapters.is_sync(value) or adapters.is_async(value) else None
    except TypeError:  # Its metaclass is not hashable.
        return None
    if len(_libraries) >= TYPES_MAX:
        _libraries.clear()
    library = _libraries[type(value)] = None if name is None else name[0]
    return library


def is_django(conn: Any) -> bool:
    """Returns whether this is a connection of Django."""
    return _library(conn) == "django"


def is_explicit(conn: Any) -> bool:
    """Returns whether the handler has begun a connection's open transaction itself, rather than by a first query."""
    match _library(conn):
        case "asyncpg" | "rota":
            return True
        case "psycopg" | "psycopg2":
            return bool(conn.autocommit)
        case "django":
            return bool(conn.in_atomic_block and conn.commit_on_exit)
        case "sqlalchemy":
            origin = getattr(getattr(conn, "sync_session", conn).get_transaction(), "origin", None)
            return origin is not None and origin.name == "BEGIN"
    return False


def is_closed(conn: Any) -> bool:
    """Returns whether a connection of asyncpg, psycopg or Django is closed. The server may not have noticed yet."""
    with suppress(Exception):  # It has been returned to its pool.
        match _library(conn):
            case "asyncpg":
                return bool(conn.is_closed())
            case "psycopg" | "psycopg2":
                return bool(conn.closed)
            case "django":
                return conn.connection is None
    return False


async def is_supported(conn: Any) -> bool:
    """Returns whether the server has what `state_of` needs. A failed query would abort the handler's transaction."""
    version = (await _fetch(conn, "SELECT version() AS version"))["version"]
    major = re.match(r"PostgreSQL (\d+)(?![\d.]*-YB)", version)
    return major is not None and int(major[1]) >= VERSION_MIN


async def state_of(conn: Any) -> TransactionState:
    """Queries a connection that is in a transaction. A synchronous one blocks."""
    is_session = _library(conn) == "sqlalchemy" and hasattr(conn, "dirty")
    unflushed = unflushed_in(conn) if is_session else frozenset()
    function = "pg_current_xact_id" if unflushed else "pg_current_xact_id_if_assigned"
    row = await _fetch(conn, _STATE.format(function=function))
    only_reads = bool(row["xact"] and row["sees_locks"]) and not (await _fetch(conn, _WRITE_LOCKS))["locks"]
    return TransactionState(row["xact"], row["changes"], unflushed, only_reads)


async def state_if_known(conn: Any, *, may_be_unsupported: bool) -> TransactionState | None:
    """Like `state_of`, but returns None if the connection has no transaction or cannot be queried."""
    with suppress(Exception):
        if is_in_transaction(conn) and (not may_be_unsupported or await is_supported(conn)):
            return await state_of(conn)
    return None


async def innermost_transaction(conn: Any) -> str | None:
    """Returns the open transaction or savepoint of a connection as SERVER/ID, or None for another kind of database."""
    with suppress(Exception):
        if await is_supported(conn):
            return str((await _fetch(conn, _INNERMOST))["xact"])
    return None


def unflushed_in(session: Any) -> frozenset[int]:
    """Returns the identities of the objects that an SQLAlchemy session has yet to write."""
    return frozenset(map(id, (*session.new, *session.dirty, *session.deleted)))


async def _fetch(conn: Any, text: str) -> adapters.Row:
    if adapters.is_async(conn):
        return (await adapters.fetch_on(conn, text, (), schema="rota"))[0]
    # Django would count this query as one of the application's.
    return adapters.fetch_on_sync(conn.connection if is_django(conn) else conn, text, (), schema="rota")[0]
