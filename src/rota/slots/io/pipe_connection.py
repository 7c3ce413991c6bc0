"""One TCP connection of a pipe. It carries a single request and passes the body through without copying it.

Reads go into one reused buffer, and writes are sent from the caller's buffer. A slow peer applies backpressure. A
socket that is always ready would never suspend its caller, so every piece explicitly yields to the event loop.
"""

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator
from typing import Final

from rota.slots.pipe_http import (
    CHUNK_END,
    LAST_CHUNK,
    Body,
    Request,
    RequestReader,
    Response,
    ResponseReader,
    size_line,
)

READ_BYTES: Final = 512 * 1024
HEAD_READ_BYTES: Final = 4 * 1024
_RESET: Final = struct.pack("ii", 1, 0)
"""The `SO_LINGER` value that drops unsent data and resets the connection, so the peer cannot take it for EOF."""


class PipeClosed(Exception):
    """The peer closed the connection in the middle of a message."""


class PipeConnection:
    """A connected socket. Every coroutine method raises `OSError` if the connection fails."""

    def __init__(self, connected: socket.socket) -> None:
        connected.setblocking(False)
        with contextlib.suppress(OSError):  # The connection has already failed, which the first read will report.
            connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._loop = asyncio.get_running_loop()
        self._socket = connected

    @classmethod
    async def dial(cls, host: str, port: int) -> PipeConnection:
        """Connects to the first of the host's addresses that accepts.

        Raises:
            OSError: The name cannot be resolved, or the last address tried failed.
        """
        loop = asyncio.get_running_loop()
        last_error = OSError(f"{host} has no address")
        for family, kind, protocol, _, address in await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM):
            try:
                sock = socket.socket(family, kind, protocol)
            except OSError as error:
                last_error = error
                continue
            try:
                sock.setblocking(False)
                await loop.sock_connect(sock, address)
                return cls(sock)
            except OSError as error:
                sock.close()
                last_error = error
            except BaseException:
                sock.close()
                raise
        raise last_error

    async def read_request(self) -> Request:
        """Reads the head of a request.

        Raises:
            BadMessage: The request is malformed.
            PipeClosed: The peer closed the connection first.
        """
        reader = RequestReader()
        while (head := reader.feed(await self._receive())) is None:
            pass
        return head

    async def read_response(self, reader: ResponseReader) -> Response:
        """Reads the head of a response.

        Raises:
            BadMessage: The response is malformed.
            PipeClosed: The peer closed the connection first.
        """
        while (head := reader.feed(await self._receive())) is None:
            pass
        return head

    async def pieces(self, body: Body, rest: bytes) -> AsyncIterator[memoryview]:
        """Yields a message's body. Each piece is valid only until the next one is requested.

        Args:
            body: The parser for the body.
            rest: The bytes that arrived together with the head.

        Raises:
            BadMessage: The chunked encoding is malformed.
            PipeClosed: The peer closed the connection before the end of the body.
        """
        for piece in body.feed(memoryview(rest)):
            yield piece
        buffer = memoryview(bytearray(READ_BYTES))
        while not body.ended:
            await asyncio.sleep(0)
            count = await self._loop.sock_recv_into(self._socket, buffer)
            if not count:
                raise PipeClosed
            for piece in body.feed(buffer[:count]):
                yield piece

    async def wait_disconnected(self) -> None:
        """Waits until the peer closes the connection or sends data, which it has no reason to do."""
        with contextlib.suppress(OSError):
            await self._loop.sock_recv(self._socket, 1)

    async def send(self, data: bytes) -> None:
        """Sends all of `data`."""
        await self._loop.sock_sendall(self._socket, data)

    async def send_chunk(self, data: bytes | bytearray | memoryview) -> None:
        """Sends `data` as one HTTP chunk. Empty data is skipped, because an empty chunk ends the body."""
        parts = [memoryview(size_line(len(data))), memoryview(data), memoryview(CHUNK_END)] if data else []
        sent = 0
        if parts and hasattr(self._socket, "sendmsg"):
            with contextlib.suppress(BlockingIOError, InterruptedError):
                sent = self._socket.sendmsg(parts)
        for part in parts:
            if sent < len(part):
                await self._loop.sock_sendall(self._socket, part[sent:])
            sent = max(0, sent - len(part))
        await asyncio.sleep(0)

    async def send_end(self) -> None:
        """Sends the final chunk."""
        await self.send(LAST_CHUNK)

    async def finish(self, linger_s: float) -> None:
        """Waits for the peer to close before closing, because unread input would reset the connection and lose data."""
        self._socket.shutdown(socket.SHUT_WR)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(linger_s):
                while await self._loop.sock_recv(self._socket, READ_BYTES):  # noqa: ASYNC110 - yields, not a poll
                    await asyncio.sleep(0)
        self._socket.close()

    def close(self) -> None:
        """Closes the connection. Idempotent."""
        self._socket.close()

    def abort(self) -> None:
        """Resets the connection. Idempotent, and does nothing after `close`."""
        if self._socket.fileno() >= 0:
            with contextlib.suppress(OSError):
                self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
            self._socket.close()

    async def _receive(self) -> bytes:
        data = await self._loop.sock_recv(self._socket, HEAD_READ_BYTES)
        if not data:
            raise PipeClosed
        return data
