"""The sidecar's end of the `bus`: receives the worker's commands, and sends its replies and events."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from uuid import uuid4

from msgspec import structs

from rota.contrib.celery.broker import SQL
from rota.contrib.celery.consumer import protocol
from rota.contrib.celery.messaging import bus
from rota.errors import RotaError
from rota.io.postgres.database import Database, channel
from rota.io.postgres.statements import Statements
from rota.io.timeouts import is_set_within
from rota.worker.io.children.child_socket import ChildSocket
from rota.worker.io.worker import Worker

PUBLISH_EVERY_S: Final = 0.02
"""Events that follow within this time share a statement."""


class BusClient:
    """Carries remote control and events. It ignores database errors, which the sidecar's worker logs."""

    def __init__(self, database: Database, setup: protocol.Setup, control: ChildSocket) -> None:
        self._setup, self._control, self._address, self._target = setup, control, str(uuid4()), database.target
        self._sql = Statements(database, SQL)
        self._queues: Sequence[str] = ()
        self._holders: Sequence[str] = ()
        self._outbox: list[protocol.Publish] = []
        self._has_output, self._has_input = asyncio.Event(), asyncio.Event()

    def announce(self, queues: Sequence[str]) -> None:
        """Updates the subscription, from which senders learn of this worker."""
        if queues != self._queues:
            self._queues = queues
            self.wake()

    def wake(self) -> None:
        """Looks for commands at once."""
        self._has_input.set()

    def publish(self, message: protocol.Publish) -> None:
        """Queues a reply or an event."""
        self._outbox.append(message)
        self._has_output.set()

    async def run(self, worker: Worker) -> None:
        """Runs until it is cancelled. Events wait for the subscription, because monitors answer them with commands."""
        self._holders = [worker.holder]
        while not (await self._receive() and worker.ready.is_set()):
            await is_set_within(worker.ready, bus.POLL_S)
            await asyncio.sleep(PUBLISH_EVERY_S)
        self._control.send(protocol.Ready())
        await asyncio.gather(self._keep_receiving(), self._keep_sending())

    async def close(self) -> None:
        """Sends the last events, and ends the subscription."""
        await self._send()
        with suppress(RotaError, OSError):
            await self._sql.fetch("unsubscribe.sql", self._address)
        await self._sql.database.stop()

    async def _keep_receiving(self) -> None:
        # The listener may still be connecting.
        wait_s = bus.POLL_S
        while True:
            await is_set_within(self._has_input, wait_s)
            await self._receive()
            wait_s = bus.RENEW_S if self._target.listens else bus.POLL_S

    async def _receive(self) -> bool:
        self._has_input.clear()
        setup, holders = self._setup, self._holders
        with suppress(RotaError, OSError):
            await self._sql.fetch("subscribe.sql", self._address, setup.exchange, "", setup.node, self._queues, holders)
            for row in await self._sql.fetch("receive.sql", self._address, bus.RECEIVE_MAX):
                self._control.send(protocol.Command(row["envelope"]))
            return True
        return False

    async def _keep_sending(self) -> None:
        while await self._has_output.wait():
            self._has_output.clear()
            await self._send()
            await asyncio.sleep(PUBLISH_EVERY_S)

    async def _send(self) -> None:
        rows, self._outbox = list(map(structs.astuple, self._outbox)), []
        if rows:
            with suppress(RotaError, OSError):
                await self._sql.fetch(
                    "publish.sql", *zip(*rows, strict=True), channel(self._target.schema), bus.NOTIFICATION
                )
