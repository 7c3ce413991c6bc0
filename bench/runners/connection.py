"""A minimal asyncio WebSocket client, small enough that thousands fit into one process.

It handles only unfragmented text frames and validates nothing; see `bench.websocket`.
"""

import asyncio
from collections.abc import Callable
from typing import cast

from bench.websocket import CLOSE, TEXT, frame, parse_frame, request


class Connection(asyncio.Protocol):
    """One WebSocket connection.

    Args:
        host: The value of the Host header.
        path: The path of the request.
        subprotocol: The subprotocol to request.
        on_open: Called when the handshake has succeeded.
        on_text: Called with each text frame.
        on_close: Called once with the close code, the HTTP status of a refused handshake, or 0.
    """

    __slots__ = ("_buffer", "_code", "_request", "_upgraded", "on_close", "on_open", "on_text", "transport")

    def __init__(
        self,
        host: str,
        path: str,
        subprotocol: str,
        *,
        on_open: Callable[[], None],
        on_text: Callable[[bytes], None],
        on_close: Callable[[int], None],
    ) -> None:
        self._request = request(host, path, subprotocol=subprotocol)
        self._buffer = b""
        self._upgraded = False
        self._code = 0
        self.on_open, self.on_text, self.on_close = on_open, on_text, on_close
        self.transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Sends the upgrade request."""
        self.transport = cast("asyncio.Transport", transport)  # uvloop's transports do not subclass it.
        self.transport.write(self._request)
        self._request = b""

    def data_received(self, data: bytes) -> None:
        """Completes the handshake, then passes on each complete text frame."""
        rest = self._buffer + data
        if not self._upgraded:
            head, separator, rest = rest.partition(b"\r\n\r\n")
            if not separator:
                self._buffer = head
                return
            status = int(head.split(b" ", 2)[1])
            if status != 101:
                self._code = status
                self.abort()
                return
            self._upgraded = True
            self.on_open()
        while (parsed := parse_frame(rest)) is not None:
            opcode, text, rest = parsed
            if opcode == TEXT:
                self.on_text(text)
            elif opcode == CLOSE:
                self._code = int.from_bytes(text[:2]) if text else 1005
                self.abort()
                return
        self._buffer = rest

    def connection_lost(self, exc: Exception | None) -> None:
        """Calls `on_close`."""
        self.transport = None
        self.on_close(self._code)

    def send(self, text: bytes) -> None:
        """Sends a text frame, unless the connection is closed."""
        if self.transport is not None:
            self.transport.write(frame(text))

    def abort(self) -> None:
        """Drops the connection without a closing handshake."""
        if self.transport is not None:
            self.transport.abort()
