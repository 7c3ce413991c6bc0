"""The standard streams of a command. See `rota.io.posix.streams`."""

import asyncio
import contextlib
import errno
import io
import os
import stat
import sys
import time
from collections.abc import AsyncIterator
from typing import Any, Final, TextIO

assert sys.platform == "win32"

import msvcrt

import win32pipe

from rota.io.windows.errors import as_os_error

PEEK_EVERY_S: Final = 0.002
READ_WAIT_S: Final = 0.2
"""How long a thread waits for a pipe at a time, and so how long it can delay the exit."""


class _Redirected(io.FileIO):
    """A standard stream that is not a console."""

    def isatty(self) -> bool:
        """Returns False. Windows takes `NUL` for a terminal."""
        return False

    def write(self, data: Any, /) -> int:
        """Raises `BrokenPipeError` if the reader has gone, which Windows reports as an invalid argument."""
        try:
            return super().write(data)
        except OSError as error:
            if error.errno == errno.EINVAL and stat.S_ISFIFO(os.fstat(self.fileno()).st_mode):
                raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE)) from None
            raise


def normalize() -> None:
    """Replaces the standard streams that are redirected. Their lines end with `\\n`, as `$(…)` and `xargs` expect."""
    for name in ("stdin", "stdout", "stderr"):
        stream = getattr(sys, name)
        # A console has another class of raw stream.
        if (
            not isinstance(stream, io.TextIOWrapper)
            or type(getattr(stream.buffer, "raw", stream.buffer)) is not io.FileIO
        ):
            continue
        is_input = name == "stdin"
        raw = _Redirected(stream.fileno(), "r" if is_input else "w", closefd=False)
        raw.name = stream.name
        stream.flush()
        replacement = io.TextIOWrapper(
            io.BufferedReader(raw) if is_input else io.BufferedWriter(raw),
            stream.encoding,
            stream.errors,
            newline=None if is_input else "\n",
            line_buffering=bool(stream.line_buffering or stream.write_through),
        )
        setattr(sys, name, replacement)


def is_readable(descriptor: int, wait_s: float) -> bool:
    """Returns whether a pipe gets data or ends within a time. Raises `OSError` for anything but a pipe of Windows."""
    deadline = time.monotonic() + wait_s
    with contextlib.suppress(BrokenPipeError), as_os_error():
        while not win32pipe.PeekNamedPipe(msvcrt.get_osfhandle(descriptor), 0)[1]:
            if time.monotonic() >= deadline:
                return False
            time.sleep(PEEK_EVERY_S)
    return True


def read_within(descriptor: int, size: int, wait_s: float) -> bytes | None:
    """Reads up to `size` bytes, or returns None if nothing arrives in time. A console is read without a time limit."""
    with contextlib.suppress(OSError):
        if not is_readable(descriptor, wait_s):
            return None
    return os.read(descriptor, size)


async def read_pipe(pipe: TextIO, size: int) -> AsyncIterator[bytes]:
    """Yields a pipe's content in chunks. The event loop cannot wait for an anonymous pipe, so a thread does."""
    while (chunk := await asyncio.to_thread(read_within, pipe.fileno(), size, READ_WAIT_S)) != b"":
        if chunk is not None:
            yield chunk
