"""Decides what a database error is about: a job's data, the server's condition, or something unknown.

Only an error that `is_data_error` knows may fail a job or a step. `to_rota_error` turns every other one into a
`DatabaseError`, and a worker repeats the write.
"""

import re
from typing import Final

import asyncpg

from rota.errors import RotaError

_DATA_STATES: Final = ("21", "22", "23", "44", "54001", "P0001", "P0002")
"""SQLSTATE prefixes: an invalid or too deeply nested value, a violated constraint, and a trigger's RAISE."""
_SEQUENCE_EXHAUSTED: Final = "2200H"
_LIMIT_EXCEEDED: Final = "54000"
_SIZE_CHECKS: Final = ("array", "gin", "hio", "indextuple", "json", "nbt", "stringinfo")
"""The server's source files that refuse a large value. Others report transaction ID wraparound with the same code."""

_UNAVAILABLE_ERRORS: Final = (
    OSError,
    TimeoutError,
    asyncpg.PostgresConnectionError,
    asyncpg.exceptions.InterfaceError,
    asyncpg.exceptions.ReadOnlySQLTransactionError,
    asyncpg.exceptions.IdleInTransactionSessionTimeoutError,
    asyncpg.exceptions.LockNotAvailableError,
    # Whole SQLSTATE classes (40, 53, 57, 58). They describe the server's current condition, never a job's data.
    asyncpg.exceptions.TransactionRollbackError,
    asyncpg.exceptions.InsufficientResourcesError,
    asyncpg.exceptions.OperatorInterventionError,
    asyncpg.exceptions.PostgresSystemError,
    # asyncpg raises this when the session is terminated during its type introspection.
    asyncpg.exceptions.InternalClientError,
)

_AT_LIMIT: Final = re.compile(
    "too many clients|too many connections|connection slots are reserved"  # PostgreSQL, also through Neon's proxy
    "|max client connections reached|max clients reached"  # Supavisor
    "|no more connections allowed|client connections exceeded",  # PgBouncer
    re.IGNORECASE,
)


def is_data_error(error: BaseException) -> bool:
    """Whether the database rejected the values of a statement, so that repeating it cannot help."""
    if not isinstance(error, asyncpg.exceptions.PostgresError) or _ends_session(error):
        return False
    state = _field(error, "sqlstate")
    if state == _LIMIT_EXCEEDED:
        return _field(error, "server_source_filename").startswith(_SIZE_CHECKS)
    return state.startswith(_DATA_STATES) and state != _SEQUENCE_EXHAUSTED


def is_unavailable(error: BaseException) -> bool:
    """Whether a driver error may pass by itself. Poolers report most of their troubles as internal errors."""
    return isinstance(error, (*_UNAVAILABLE_ERRORS, asyncpg.InternalServerError)) or (
        isinstance(error, asyncpg.exceptions.PostgresError) and _ends_session(error)
    )


def is_server_condition(error: BaseException) -> bool:
    """Whether the class of a driver error alone shows that the database is unavailable."""
    return isinstance(error, _UNAVAILABLE_ERRORS)


def is_at_limit(error: BaseException) -> bool:
    """Whether a server or a pooler refused a connection because it is full. Only PostgreSQL has a code for that."""
    return isinstance(error, asyncpg.TooManyConnectionsError) or _AT_LIMIT.search(str(error)) is not None


def is_timeout(error: BaseException) -> bool:
    """Whether one of Rota's errors means that the server is up, but has cancelled a slow or blocked statement."""
    return isinstance(error.__cause__, asyncpg.QueryCanceledError | asyncpg.LockNotAvailableError)


def is_denied(error: BaseException) -> bool:
    """Whether one of Rota's errors means that the role lacks a privilege. The statement has then changed nothing."""
    return isinstance(error.__cause__, asyncpg.InsufficientPrivilegeError)


def is_outage(error: BaseException) -> bool:
    """Whether the error of a batch would be the same for any part of it, because the database is unavailable or busy.

    Any other error may come from one job, as a corrupt row, a missing grant or a bug does. The caller then separates
    the batch, so that this job does not hold up the others.
    """
    if not isinstance(error, RotaError):
        return isinstance(error, OSError)
    cause = error.__cause__
    if not isinstance(cause, asyncpg.exceptions.PostgresError) or isinstance(cause, _UNAVAILABLE_ERRORS):
        return True
    # PostgreSQL names a source file in each of its errors. A pooler does not.
    return _ends_session(cause) or not _field(cause, "server_source_filename")


def _ends_session(error: asyncpg.exceptions.PostgresError) -> bool:
    return (_field(error, "severity_en") or _field(error, "severity")) in ("FATAL", "PANIC")


def _field(error: Exception, name: str) -> str:
    return getattr(error, name, None) or ""
