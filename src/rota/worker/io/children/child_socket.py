"""The worker's end of a socket to one of its child processes, or to its fork server."""

import asyncio
import contextlib
import socket
from collections import deque

from msgspec import Struct

from rota.formats.framing import encode_frame
from rota.worker.children.child_messages import READ_BYTES


class ChildSocket:
    """Sends messages without blocking, and receives bytes.

    The socket stays registered with the event loop between reads, which saves three system calls for each job. Data is
    read only for a caller that waits, so the output of an idle child cannot fill the worker's memory.

    Attributes:
        at_end: Whether the socket is closed, or a read has found that the child has closed it.
    """

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self._sock = sock
        self._loop = asyncio.get_running_loop()
        self._registered = False
        self._waiter: asyncio.Future[None] | None = None
        self._received = b""
        """Data for the next caller. It is not the waiter's result, which a cancellation would lose."""
        self._unsent: deque[bytes] = deque()
        self._writing: asyncio.Task[None] | None = None
        self.at_end = False

    def is_connected(self) -> bool:
        """Returns False if the next read would find the end."""
        try:
            return self._sock.recv(1, socket.MSG_PEEK) != b""
        except BlockingIOError:
            return True
        except OSError:
            return False

    async def receive(self) -> bytes:
        """Waits for the next bytes, and returns none at the end. Only one task may call it at a time."""
        if not self._received and not self.at_end:
            if not self._registered:
                self._loop.add_reader(self._sock.fileno(), self._read)
                self._registered = True
            self._waiter = self._loop.create_future()
            await self._waiter
        data, self._received = self._received, b""
        return data

    def _read(self) -> None:
        if self._waiter is None or self._waiter.done():
            self._unregister()
            return
        try:
            self._received = self._sock.recv(READ_BYTES)
        except BlockingIOError:
            return
        except OSError:
            self._received = b""
        self.at_end = not self._received
        self._waiter.set_result(None)

    def _unregister(self) -> None:
        if self._registered:
            self._loop.remove_reader(self._sock.fileno())
            self._registered = False

    def send(self, message: Struct) -> None:
        """Sends a message, in order. It is dropped if the child is gone."""
        data = encode_frame(message)
        if self._writing is None:
            try:
                data = data[self._sock.send(data) :]
            except BlockingIOError:
                pass
            except OSError:
                return
            if not data:
                return
            # A separate task sends the rest, so that a cancelled caller cannot leave half a frame in the socket.
            self._writing = self._loop.create_task(self._write())
        self._unsent.append(data)

    async def _write(self) -> None:
        with contextlib.suppress(OSError):
            while self._unsent:
                await self._loop.sock_sendall(self._sock, self._unsent.popleft())
        self._unsent.clear()
        self._writing = None

    async def close(self) -> None:
        """Closes the socket, and drops what has not been sent. A waiting `receive` returns. Idempotent."""
        self.at_end = True
        self._unregister()
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
        if self._writing is not None:
            self._writing.cancel()
            await asyncio.wait([self._writing])
        with contextlib.suppress(OSError):
            self._sock.close()
