"""The standard streams of a command."""

import os
import select
from collections.abc import AsyncIterator
from typing import TextIO
lazy import asyncio


def normalize() -> None:
    """Makes the standard streams behave as on POSIX, which here needs nothing."""


def is_readable(descriptor: int, wait_s: float) -> bool:
    """Returns whether a pipe gets data or ends within a time. Raises `OSError` if the system cannot tell."""
    return bool(select.select([descriptor], [], [], wait_s)[0])


def read_within(descriptor: int, size: int, wait_s: float) -> bytes | None:
    """Reads up to `size` bytes, or returns None if nothing arrives in time."""
    return os.read(descriptor, size) if is_readable(descriptor, wait_s) else None


async def read_pipe(pipe: TextIO, size: int) -> AsyncIterator[bytes]:
    """Yields a pipe's content in chunks. It leaves no blocked thread behind, which would delay the exit."""
    reader = asyncio.StreamReader(limit=size)
    loop = asyncio.get_running_loop()
    transport, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), pipe)
    try:
        while chunk := await reader.read(size):
            yield chunk
    finally:
        transport.close()
