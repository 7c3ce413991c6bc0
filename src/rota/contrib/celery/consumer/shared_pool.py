"""Runs the occasional statements of Celery's processes in the sidecar, so that they need no connections of their own.

It is only a shortcut. During a backlog, and after any error, the caller uses its own connection.
"""

import asyncio
import secrets
import socket
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from math import inf
from typing import Any, Final

from msgspec import DecodeError, msgpack

from rota.contrib.celery.consumer import protocol
from rota.formats.framing import encode_frame
from rota.io.postgres.statements import Statements

SHARED: Final = frozenset(
    {
        "add.sql",
        "get.sql",
        "get_one.sql",
        "set.sql",
        "take_unreported.sql",
        "prune.sql",
        "prune_bindings.sql",
        "bind.sql",
        "all_bindings.sql",
        "plain_routes.sql",
        "note_old_broker.sql",
    }
)
"""The statements for results and housekeeping. Each is safe to repeat."""
PER_SECOND_MAX: Final = 50
"""More would compete with the sidecar's claims and starts, and are worth a connection."""
RETRY_S: Final = 3.0
"""How long a process uses its own connection after a refusal."""


class PoolClient:
    """The end in Celery's worker. Forked pool processes inherit it."""

    def __init__(self, address: str, secret: bytes) -> None:
        self._address, self._secret, self._retry_at = address, secret, -inf

    def fetch(self, name: str, args: Sequence[Any]) -> list[Any] | None:
        """Returns the rows of a statement, or None if the caller must run it."""
        if name not in SHARED or time.monotonic() < self._retry_at:
            return None
        # This also keeps other threads and greenlets from opening a socket each.
        self._retry_at = time.monotonic() + RETRY_S
        with suppress(OSError, TypeError, ValueError, DecodeError), socket.socket(socket.AF_UNIX) as sock:
            if len(request := encode_frame(protocol.Fetch(self._secret, name, args))) > protocol.REQUEST_BYTES_MAX:
                return None
            sock.connect(self._address)
            sock.sendall(request)
            with sock.makefile("rb") as reply:
                rows = msgpack.decode(reply.read())
            self._retry_at = -inf
            return list(map(_Row, rows))
        return None


class PoolServer:
    """The end in the sidecar."""

    def __init__(self, sql: Statements, secret: bytes) -> None:
        self._sql, self._secret = sql, secret
        self._times = deque([-inf] * PER_SECOND_MAX, PER_SECOND_MAX)

    async def answer(self, fetch: protocol.Fetch, transport: asyncio.WriteTransport) -> None:
        """Sends the rows and closes the socket. Closing it without them is a refusal."""
        # The caller meets any error again on its own connection.
        with closing(transport), suppress(Exception):
            if secrets.compare_digest(fetch.secret, self._secret) and time.monotonic() - self._times[0] > 1:
                self._times.append(time.monotonic())
                transport.write(msgpack.encode(list(map(dict, await self._sql.fetch(fetch.name, *fetch.args)))))


class _Row(dict[str, Any]):
    """Unpacks to its values, as asyncpg's rows do."""

    def __iter__(self) -> Iterator[Any]:
        return iter(self.values())
