"""The asyncpg connection class of Rota's own pools, whose statement timeout does not include pauses of this process."""

import functools
from collections.abc import Awaitable, Callable
from typing import Any, Final

import asyncpg

from rota.io import timeouts
from rota.io.postgres.replicated_connection import ReplicatedConnection
from rota.io.postgres.session_connection import with_settings
from rota.io.postgres.tcp_options import streaming

_NEVER_S: Final = 365 * 86_400.0
"""Turns asyncpg's timeout off for one call. `None` would select the connection's default."""


def _timed(method: Callable[..., Awaitable[Any]]) -> Callable[..., Any]:
    @functools.wraps(method)
    async def call(conn: TimedConnection, /, *args: Any, **options: Any) -> Any:
        conn.begin_statement()
        async with timeouts.timeout(options.pop("timeout", None) or conn.timeout_s):
            result = await method(conn, *args, timeout=_NEVER_S, **options)
        conn.check_replicated()
        return result

    return with_settings(call)


class TimedConnection(ReplicatedConnection):
    """Reads a result that arrived during a pause. asyncpg's own timeout would report a committed write as failed.

    Each statement ends with `check_replicated`.

    Attributes:
        timeout_s: The timeout of a statement that is given none.
    """

    timeout_s: float | None = None

    execute = _timed(asyncpg.Connection.execute)
    fetch = _timed(asyncpg.Connection.fetch)
    fetchrow = _timed(asyncpg.Connection.fetchrow)
    fetchval = _timed(asyncpg.Connection.fetchval)
    copy_to_table = streaming(ReplicatedConnection.copy_to_table)
