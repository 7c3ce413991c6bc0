"""Answers the repeated queries of one wait on one connection, because psql and a new backend cost 35 ms each time."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

import psycopg

PLAIN_QUERY = re.compile(r"\s*SELECT (?!.*(pg_|set_config|;)).* FROM rota\.\w", re.DOTALL)
"""A query of Rota's tables, which neither changes its session nor sees other connections."""

_connections: ContextVar[dict[str, psycopg.Connection] | None] = ContextVar("connections", default=None)


@contextmanager
def polling() -> Iterator[None]:
    """Marks a wait. Its connections are closed at the end."""
    token = _connections.set({})
    try:
        yield
    finally:
        _disconnect()
        _connections.reset(token)


def polled(dsn: str, command: str) -> str | None:
    """Returns the rows as psql prints them, or None if the command is left to psql, which also reports any error."""
    if (connections := _connections.get()) is None:
        return None
    if PLAIN_QUERY.match(command):
        try:
            if dsn not in connections:
                connections[dsn] = psycopg.connect(dsn, autocommit=True, prepare_threshold=None, connect_timeout=60)
            result = connections[dsn].execute(command).pgresult
        except psycopg.Error:
            pass
        else:
            columns = range(result.nfields)
            rows = [b"|".join(result.get_value(row, one) or b"" for one in columns) for row in range(result.ntuples)]
            return b"\n".join(rows).decode().rstrip("\n")
    _disconnect()
    return None


def _disconnect() -> None:
    while connections := _connections.get():
        connections.popitem()[1].close()
