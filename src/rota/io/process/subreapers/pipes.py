"""Reads and writes a command's pipes on the event loop, without threads, with bounded memory and backpressure."""

import asyncio
import contextlib
import fcntl
import os
from collections.abc import Callable
from typing import Final

READ_BYTES: Final = 512 * 1024
PIPE_BYTES: Final = 1024 * 1024
"""The capacity requested for a pipe that carries a stream. The kernel may grant less."""


def _enlarge(descriptor: int) -> None:
    """Enlarges a pipe to `PIPE_BYTES` if the platform allows it."""
    number = getattr(fcntl, "F_SETPIPE_SZ", None)
    if number is not None:
        with contextlib.suppress(OSError):
            fcntl.fcntl(descriptor, number, PIPE_BYTES)


class Drain:
    """Reads a pipe to its end and passes each chunk to a callback. There is no backpressure, so the callback must bound
    what it keeps.

    Attributes:
        ended: Resolves at end of file, or when `close` is called.
    """

    def __init__(self, descriptor: int, take: Callable[[bytes], object]) -> None:
        os.set_blocking(descriptor, False)
        self._loop = asyncio.get_running_loop()
        self._descriptor = descriptor
        self._on_data = take
        self.ended: asyncio.Future[None] = self._loop.create_future()
        self._loop.add_reader(descriptor, self._readable)

    def _readable(self) -> bool:
        """Reads once and returns whether there was data."""
        try:
            data = os.read(self._descriptor, READ_BYTES)
        except BlockingIOError, InterruptedError:
            return False
        except OSError:
            data = b""
        if data:
            self._on_data(data)
        else:
            self.close()
        return bool(data)

    def finish(self) -> None:
        """Reads everything that is available without waiting. After the command has exited, that is usually the
        rest.
        """
        while not self.ended.done() and self._readable():
            pass

    def close(self) -> None:
        """Stops reading and closes the pipe. Safe to repeat."""
        if not self.ended.done():
            self._loop.remove_reader(self._descriptor)
            os.close(self._descriptor)
            self.ended.set_result(None)


class Reader:
    """Reads a pipe on demand. Unread output fills the pipe, which blocks the command."""

    def __init__(self, descriptor: int) -> None:
        os.set_blocking(descriptor, False)
        _enlarge(descriptor)
        self._descriptor = descriptor
        self._buffer = memoryview(bytearray(READ_BYTES))

    async def read(self) -> memoryview:
        """Returns the next chunk, which is valid until the next call. It is empty at end of file."""
        # Yield to the event loop. A command that always has output ready would otherwise starve it, and so defeat its
        # own timeout.
        await asyncio.sleep(0)
        while True:
            try:
                return self._buffer[: os.readv(self._descriptor, [self._buffer])]
            except BlockingIOError:
                await _wait_ready(self._descriptor, writable=False)

    def close(self) -> None:
        """Closes the pipe. Safe to repeat."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)


class Writer:
    """Writes to a pipe, and waits while it is full."""

    def __init__(self, descriptor: int) -> None:
        os.set_blocking(descriptor, False)
        _enlarge(descriptor)
        self._descriptor = descriptor

    async def write(self, data: bytes | memoryview) -> None:
        """Writes all of `data`.

        Raises:
            BrokenPipeError: The reader has closed the pipe.
        """
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[os.write(self._descriptor, rest) :]
            except BlockingIOError:
                await _wait_ready(self._descriptor, writable=True)

    def close(self) -> None:
        """Closes the pipe, so that the reader sees end of file. Safe to repeat."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)


async def _wait_ready(descriptor: int, *, writable: bool) -> None:
    loop = asyncio.get_running_loop()
    ready: asyncio.Future[None] = loop.create_future()

    def done() -> None:
        if not ready.done():
            ready.set_result(None)

    (loop.add_writer if writable else loop.add_reader)(descriptor, done)
    try:
        await ready
    finally:
        (loop.remove_writer if writable else loop.remove_reader)(descriptor)
