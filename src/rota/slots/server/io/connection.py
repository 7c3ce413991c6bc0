"""The exec server's side of one client's WebSocket. It passes messages between the socket and the broker driver.

With the fast path of `DirectWebSocket`, an incoming frame and its replies are handled in a single
callback. The reader and writer tasks handle the frames that cannot take that path, and detect the disconnect.
"""

import asyncio
import contextlib
import re
from typing import Final

from starlette.types import Receive, Send
from starlette.websockets import WebSocket, WebSocketDisconnect

from rota.errors import ProtocolError
from rota.io.logs.log import get_logger
from rota.io.net.send_queue import SendQueue
from rota.io.net.server import DIRECT_WEBSOCKET, FRAMES_IN_A_ROW
from rota.slots.messages import Error, Offer, Queued, ServerMessage, encode, from_client
from rota.slots.server.io.driver import BrokerDriver
lazy from rota.io.net.websocket_server import DirectWebSocket

QUEUED_S: Final = 0.02
"""How long a QUEUED is held back, in case an OFFER makes it unnecessary."""
INTERNAL_ERROR: Final = 1011  # The WebSocket close code.

log = get_logger("rota.execserver")


class ClientConnection:
    """One client's WebSocket. Incoming messages go to the driver, and outgoing ones through a send queue."""

    def __init__(
        self, websocket: WebSocket, receive: Receive, send: Send, driver: BrokerDriver, outbox_bytes_max: int
    ) -> None:
        self._websocket = websocket
        self._receive = receive
        self._send = send
        self._driver = driver
        loop = asyncio.get_running_loop()
        self._direct: DirectWebSocket | None = websocket.scope.get("extensions", {}).get(DIRECT_WEBSOCKET)
        try_write = None if self._direct is None else self._direct.try_write
        self._outbox = SendQueue(self._write, bytes_max=outbox_bytes_max, try_write=try_write)
        self._closing: tuple[int, str] | None = None
        self._failed: asyncio.Future[None] = loop.create_future()
        self._queued: dict[str, Queued] = {}  # QUEUED messages that are being held back.
        self._timer: asyncio.TimerHandle | None = None

    def deliver(self, message: ServerMessage) -> None:
        """Sends a message to the client; see `rota.slots.server.io.driver.Connection`."""
        if isinstance(message, Queued):
            # The client does not act on QUEUED, and most waits are short, so the OFFER may come first.
            self._queued[message.job_id] = message
            if self._timer is None:
                self._timer = asyncio.get_running_loop().call_later(QUEUED_S, self._flush_queued)
            return
        if isinstance(message, Offer) and self._queued:
            self._queued.pop(message.job_id, None)
        self._outbox.put(encode(message).decode())

    def _flush_queued(self) -> None:
        self._timer = None
        queued, self._queued = self._queued, {}
        for message in queued.values():
            self._outbox.put(encode(message).decode())

    async def _write(self, frame: str) -> None:
        await self._send({"type": "websocket.send", "text": frame})

    def close(self, code: int, reason: str) -> None:
        """Closes the connection once the queued frames have been sent."""
        if self._closing is None:
            self._closing = code, reason
            self._outbox.close()

    async def run(self) -> None:
        """Serves the client until it disconnects or is disconnected."""
        number = self._driver.join(self, weight=_weight(self._websocket))
        log.info("client connected", client=number, peer=peer_of(self._websocket))
        reader = asyncio.create_task(self._read(number))
        writer = asyncio.create_task(self._outbox.run())
        if self._direct is not None:
            self._direct.on_text = lambda frame: self._handle_direct(number, frame)
        try:
            await asyncio.wait({reader, writer, self._failed}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            if self._direct is not None:
                self._direct.on_text = None
            if self._timer is not None:
                self._timer.cancel()
            # However the connection ends, its wants and offers must be released.
            self._driver.leave(number)
            for task in (reader, writer):
                task.cancel()
            await asyncio.wait({reader, writer})
        why = "closed"
        if self._outbox.overflowed:
            why = "too slow to take its frames"
            if self._direct is not None:
                self._direct.abort()
        error = self._failed.exception() if self._failed.done() else None
        if error is None and not reader.cancelled():
            error = reader.exception()
        if error is not None:
            why = "its session failed"
            self._closing = self._closing or (INTERNAL_ERROR, why)
            log.error("a client's session failed", client=number, exc_info=error)
        if not writer.cancelled():
            writer.exception()  # Retrieve the error of a write to a closed socket. The reader sees the same close.
        log.info("client disconnected", client=number, why=why)
        if self._closing is not None:
            with contextlib.suppress(WebSocketDisconnect, RuntimeError):  # It may already be closed.
                await self._websocket.close(*self._closing)

    async def _read(self, number: int) -> None:
        receive = self._receive
        in_a_row = 0
        while True:
            event = await receive()
            if event["type"] == "websocket.disconnect":
                return
            frame = event.get("text")
            self._handle(number, event["bytes"] if frame is None else frame)
            in_a_row += 1
            if in_a_row == FRAMES_IN_A_ROW:
                in_a_row = 0
                await asyncio.sleep(0)

    def _handle_direct(self, number: int, frame: bytes) -> None:
        try:
            self._handle(number, frame)
        except Exception as error:
            if not self._failed.done():
                self._failed.set_exception(error)

    def _handle(self, number: int, frame: str | bytes) -> None:
        if self._closing is not None:
            return
        try:
            message = from_client(frame)
        except ProtocolError as error:
            self._driver.receive_invalid(number, Error(error.code, str(error), error.job_id))
        else:
            if message is not None:
                self._driver.receive(number, message)


def _weight(websocket: WebSocket) -> int:
    requested = websocket.query_params.get("weight", "1")
    # Only ASCII digits: `str.isdigit` accepts characters that `int` rejects.
    return int(requested) if re.fullmatch("[0-9]{1,5}", requested) and int(requested) else 1


def peer_of(websocket: WebSocket) -> str:
    """Returns the client's address, for the log."""
    client = websocket.client
    return "" if client is None else f"{client.host}:{client.port}"
