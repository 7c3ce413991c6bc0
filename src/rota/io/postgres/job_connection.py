"""The asyncpg connection class of the job pool (`job_pool`)."""

# asyncpg's methods have no annotations, and here they are called on a subclass.
# mypy: allow-untyped-calls

import functools
from typing import Any

import asyncpg

from rota.io.postgres.session_connection import Method, SessionConnection
from rota.io.postgres.tcp_options import streaming


def _customizing(method: Method) -> Method:
    @functools.wraps(method)
    def call(conn: JobConnection, /, *args: Any, **options: Any) -> Any:
        conn.customized = True
        return method(conn, *args, **options)

    return call


class JobConnection(SessionConnection):
    """A connection that records changes to its client-side state, which no SQL statement can reset.

    Attributes:
        customized: Whether a handler has made such a change, so that the connection must not be reused.
    """

    customized = False

    set_type_codec = _customizing(asyncpg.Connection.set_type_codec)
    set_builtin_type_codec = _customizing(asyncpg.Connection.set_builtin_type_codec)
    add_query_logger = _customizing(asyncpg.Connection.add_query_logger)
    add_termination_listener = _customizing(asyncpg.Connection.add_termination_listener)

    executemany = streaming(SessionConnection.executemany)
    fetchmany = streaming(SessionConnection.fetchmany)
    copy_records_to_table = streaming(SessionConnection.copy_records_to_table)
    copy_to_table = streaming(SessionConnection.copy_to_table)
