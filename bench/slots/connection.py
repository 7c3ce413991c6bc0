"""A minimal blocking WebSocket client. It answers all frames from one read with a single write."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from bench.report import NotMeasured
from bench.websocket import TEXT, frame, parse_frame, request

READ_BYTES: Final = 64 * 1024
TIMEOUT_S: Final = 60.0


class Connection:
    """A blocking WebSocket connection to an exec server."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._outgoing: list[bytes] = []
        self._buffer = b""

    def send(self, text: bytes) -> None:
        """Buffers a text frame, which the next `exchange()` sends."""
        self._outgoing.append(frame(text))

    def exchange(self) -> list[bytes]:
        """Sends the buffered frames, waits for data, and returns the complete text frames received."""
        if self._outgoing:
            self._socket.sendall(b"".join(self._outgoing))
            self._outgoing.clear()
        self._buffer += self._receive()
        received = []
        while (parsed := parse_frame(self._buffer)) is not None:
            opcode, text, self._buffer = parsed
            if opcode == TEXT:
                received.append(text)
        return received

    def open(self, host: str) -> None:
        """Performs the WebSocket handshake."""
        self._socket.sendall(request(host, "/broker"))
        head, separator = b"", b""
        while not separator:
            head, separator, self._buffer = (head + self._receive()).partition(b"\r\n\r\n")
        if head.split(b" ", 2)[1] != b"101":
            raise NotMeasured(f"the exec server refused the WebSocket handshake: {head[:80]!r}")

    def _receive(self) -> bytes:
        data = self._socket.recv(READ_BYTES)
        if not data:
            raise NotMeasured("the exec server has closed the connection")
        return data


@contextmanager
def open_connection(host: str, port: int) -> Iterator[Connection]:
    """Opens a WebSocket connection to an exec server."""
    with socket.create_connection((host, port), TIMEOUT_S) as sock:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection = Connection(sock)
        connection.open(f"{host}:{port}")
        yield connection
