"""Keeps one LISTEN connection open, and reconnects when it breaks, so that a new job wakes an idle worker.

A notification is only a hint. Workers also poll once a second, so a lost one delays a job but never loses it.
"""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Any, Final
from uuid import uuid4

from rota.errors import SettingsError
from rota.io import timeouts
from rota.io.backoff import Backoff
from rota.io.logs.log import get_logger
from rota.io.postgres.database import CONNECT_TIMEOUT_S, Connection, Target, channel, connect

PING_EVERY_S: Final = 20.0
"""How often the connection is checked with a query."""

log = get_logger("rota.worker")


class Listener:
    """Listens on a channel until it is cancelled.

    Args:
        target: The database. The connection goes to its `listen_dsn`, if it has one.
        on_payload: Called with each notification. On the workers' channel that is a kind, an offer, or `!`
            followed by the name of a worker whose jobs were cancelled.
        connected: Called after each new connection, because notifications may have been missed before it.
        lost: Called when a connection has ended, or could not be opened.
        random: The source of jitter for the reconnect backoff.
        on: The channel. The default is the one that wakes workers.
        announces: Whether to share an advisory lock on the channel's name, for senders that notify only if it is held.
    """

    def __init__(
        self,
        target: Target,
        *,
        on_payload: Callable[[str], None],
        connected: Callable[[], None],
        lost: Callable[[], None] = lambda: None,
        random: Random,
        on: str | None = None,
        announces: bool = False,
    ) -> None:
        self._announces = announces
        self._channel = on or channel(target.schema)
        self._target = target
        self._direct = replace(target, dsn=target.listen_dsn or target.dsn, application="rota wake-up")
        self._lost = lost
        self._on_payload = on_payload
        self._connected = connected
        self._backoff = Backoff(random)

    async def run(self) -> None:
        """Listens, and reconnects with a backoff after any error."""
        logged: type[Exception] | None = None
        while True:
            try:
                await self._listen()
            except Exception as error:
                # No error is fatal: without notifications a job waits a second, and the next connection may work.
                if not self._backoff.failures or type(error) is not logged:
                    log.warning("wake-ups are off until the database answers", error=str(error) or type(error).__name__)
                logged = type(error)
            else:
                logged = None
            self._lost()
            await asyncio.sleep(self._backoff.next_s())

    async def _listen(self) -> None:
        connection = await connect(self._direct)
        closed = asyncio.Event()
        try:
            connection.add_termination_listener(lambda _connection: closed.set())
            if self._target.listen_dsn is not None:
                await self._check_delivery(connection)
            async with timeouts.timeout(CONNECT_TIMEOUT_S):
                await connection.add_listener(self._channel, self._on_notification)
                if self._announces:
                    await connection.execute("SELECT pg_advisory_lock_shared(hashtextextended($1, 0))", self._channel)
            self._backoff.reset()
            self._connected()
            while not await timeouts.is_set_within(closed, PING_EVERY_S):
                # A connection that was dropped somewhere on the way is only noticed when it is used.
                async with timeouts.timeout(CONNECT_TIMEOUT_S):
                    await connection.execute("SELECT 1")
        finally:
            with contextlib.suppress(Exception):
                await asyncio.wait_for(connection.close(), timeout=2)

    async def _check_delivery(self, connection: Connection) -> None:
        """Sends a notification through the main address. LISTEN succeeds at a pooler or another database too."""
        name, arrived = f"rota_check_{uuid4().hex}", asyncio.Event()
        sender = await connect(self._target)
        try:
            async with timeouts.timeout(CONNECT_TIMEOUT_S):
                await connection.add_listener(name, lambda *_: arrived.set())
                await sender.execute(f"NOTIFY {name}")
        finally:
            sender.terminate()
        try:
            async with timeouts.timeout(CONNECT_TIMEOUT_S):
                await arrived.wait()
        except TimeoutError:
            raise SettingsError(
                f"No notifications arrive at {self._direct.shown}. ROTA_LISTEN_DSN must name the same database as "
                "ROTA_DSN, without a pooler in transaction mode."
            ) from None

    def _on_notification(self, _connection: Any, _pid: int, _channel: str, payload: str) -> None:
        self._on_payload(payload)
